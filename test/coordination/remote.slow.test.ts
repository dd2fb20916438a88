import { RemoteClient } from '../../src/client/remote-client.js';
import { createCoordinator } from '../../src/coordination/coordinator.js';
import { Cluster, isInstalled, type Program } from '../cluster/harness.js';
import { coordinatorContract } from '../contracts/coordinator.contract.js';

/*
 * Coordinators over the network: with real etcd, which says what is right, and with our own
 * daemons.
 */

function overTheNetwork(program: Program, members: number): void {
  const skip = isInstalled(program) ? false : `${program} is not installed`;
  const open = async () => {
    const cluster = await Cluster.start({ program, members });
    const { endpoints } = cluster;
    const rawClient = new RemoteClient({ endpoints });
    return {
      rawClient,
      coordinator: (wishes = {}) =>
        Promise.resolve(
          createCoordinator({
            client: new RemoteClient({ endpoints }),
            ownsClient: true,
            ...wishes,
          }),
        ),
      async dispose() {
        rawClient.close();
        await cluster.destroy();
      },
    };
  };
  coordinatorContract(`with ${members} member(s) of ${program}`, open, {
    skip,
    hasHastyMarks: program === 'etcd',
  });
}

overTheNetwork('etcd', 1);
overTheNetwork('raftkv', 3);
