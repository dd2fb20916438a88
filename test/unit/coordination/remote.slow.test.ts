import { RemoteClient } from '../../../src/client/remote-client.js';
import { createCoordinator } from '../../../src/coordination/coordinator.js';
import { contract } from '../../support/contracts/contract.js';
import { loadBalancer } from '../../support/relay.js';
import { cannotCompare, Cluster, isInstalled, type Program } from '../../system/cluster/harness.js';
import { freePort } from '../../system/cluster/ports.js';
import { Running } from '../cli/processes.js';

/*
 * Coordinators over the network: with real etcd, which is the reference, and with our own daemons.
 */

/** Returns the endpoints through which clients reach the cluster. */
type Route = (cluster: Cluster) => Promise<string[]>;

const directly: Route = async ({ endpoints }) => endpoints;

const throughOneAddress: Route = async (cluster) => {
  const balancer = await loadBalancer(cluster.endpoints);
  cluster.onDestroy(async () => balancer.close());
  return [balancer.endpoint];
};

const throughProxy: Route = async (cluster) => {
  const endpoint = `127.0.0.1:${await freePort()}`;
  const flags = [`--endpoints=${cluster.endpoints.join()}`, `--listen-addr=${endpoint}`];
  const proxy = new Running(flags, {}, { program: ['etcd', 'grpc-proxy', 'start'] });
  cluster.onDestroy(() => proxy.kill());
  await proxy.said(/started gRPC proxy/);
  return [endpoint];
};

function open(program: Program, members: number, route: Route) {
  return async () => {
    const cluster = await Cluster.start({ program, members });
    const endpoints = await route(cluster);
    const client = () => new RemoteClient({ endpoints });
    return {
      client,
      isProxy: route === throughProxy,
      coordinator: (wishes = {}) =>
        createCoordinator({ client: client(), ownsClient: true, ...wishes }),
      dispose: () => cluster.destroy(),
    };
  };
}

const missing = (program: Program) => !isInstalled(program) && `${program} is not installed`;

contract('with one member of etcd', open('etcd', 1, directly), missing('etcd'));
contract('with three members', open('raftkv', 3, directly), missing('raftkv'));
contract(
  'with one address for three members',
  open('raftkv', 3, throughOneAddress),
  missing('raftkv'),
);
contract(
  "through etcd's gRPC proxy",
  open('raftkv', 3, throughProxy),
  missing('raftkv') || cannotCompare(),
);
