import { RemoteClient } from '../../src/client/remote-client.js';
import { createCoordinator } from '../../src/coordination/coordinator.js';
import { Cluster, isInstalled, type Program } from '../cluster/harness.js';
import { contract } from '../contracts/contract.js';

/*
 * Coordinators over the network: with real etcd, which is the reference, and with our own daemons.
 */

function overTheNetwork(program: Program, members: number): void {
  const skip = isInstalled(program) ? false : `${program} is not installed`;
  const open = async () => {
    const cluster = await Cluster.start({ program, members });
    const { endpoints } = cluster;
    const client = () => new RemoteClient({ endpoints });
    return {
      client,
      coordinator: (wishes = {}) =>
        createCoordinator({ client: client(), ownsClient: true, ...wishes }),
      dispose: () => cluster.destroy(),
    };
  };
  contract(`with ${members} member(s) of ${program}`, open, skip);
}

overTheNetwork('etcd', 1);
overTheNetwork('raftkv', 3);
