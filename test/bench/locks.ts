import { Etcd3 } from 'etcd3';
import { connect } from '../../src/client.js';
import { call, Cluster, type Program } from '../cluster/harness.js';
import { methods, recipes } from '../wire/etcd-messages.js';
import { GrpcConnection } from '../wire/grpc-connection.js';
import { rateOf, runLoad, type Window } from './load.js';
import { workloads } from './workloads.js';

const MEMBERS = 3;
const TTL_SECONDS = 3600;
/** A load before the measurement, in ms. V8 then has compiled the program. */
const WARM_UP_MS = 5_000;
/** A contender waits for all earlier ones. */
const WAIT_MS = 60_000;

/**
 * How often a lock changes its holder per second: with `contenders` clients of the Lock service,
 * and with one application that uses the coordinator.
 */
export async function measureLocks(
  program: Program,
  contenders: number,
  window: Window,
  warmUpMs = WARM_UP_MS,
): Promise<string[]> {
  const cluster = await Cluster.start({ program, members: MEMBERS });
  try {
    const { clientPort: port } = await cluster.leader();
    const load = { port, connections: 10, inFlight: 10, warmUpMs: 0, windowMs: warmUpMs };
    await runLoad(workloads.put, load, () => undefined);
    const handOvers = await contend(cluster, contenders, window);
    const rows = [
      `${program}: ${handOvers.toFixed(0)} hand-overs/s of one lock among ${contenders} contenders`,
    ];
    const byEtcd3 = await withEtcd3(cluster, window);
    rows.push(
      `${program}: ${byEtcd3.toFixed(0)} locks/s taken and released by npm etcd3, one after another`,
    );
    const byOurs = await withCoordinator(cluster, window);
    rows.push(
      `${program}: ${byOurs.toFixed(0)} locks/s taken and released by raftkv/client, one after another`,
    );
    return rows;
  } finally {
    await cluster.destroy();
  }
}

/**
 * Hand-overs per second. Each contender has a lease and releases the lock as soon as it holds it.
 */
export async function contend(
  cluster: Cluster,
  contenders: number,
  window: Window,
): Promise<number> {
  const { clientPort } = await cluster.leader();
  const connection = await GrpcConnection.open('127.0.0.1', clientPort);
  const leases: bigint[] = [];
  try {
    for (let i = 0; i < contenders; i++) {
      const { ID } = await call(connection, methods.leaseGrant, { TTL: TTL_SECONDS });
      leases.push(ID as bigint);
    }
    const { perSecond } = await rateOf(
      contenders,
      async (place) => {
        const lease = leases[place] as bigint;
        const { key } = await call(connection, recipes.lock, { name: 'bench', lease }, WAIT_MS);
        await call(connection, recipes.unlock, { key: key });
      },
      window,
    );
    return perSecond;
  } finally {
    connection.close();
  }
}

async function withEtcd3(cluster: Cluster, window: Window): Promise<number> {
  const client = new Etcd3({ hosts: cluster.endpoints });
  try {
    const takeAndRelease = async () => {
      const lock = await client.lock('etcd3').acquire();
      await lock.release();
    };
    return (await rateOf(1, takeAndRelease, window)).perSecond;
  } finally {
    client.close();
  }
}

async function withCoordinator(cluster: Cluster, window: Window): Promise<number> {
  const coordinator = await connect({ endpoints: cluster.endpoints });
  try {
    const takeAndRelease = () => coordinator.withLock('ours', () => Promise.resolve());
    return (await rateOf(1, takeAndRelease, window)).perSecond;
  } finally {
    await coordinator.close();
  }
}
