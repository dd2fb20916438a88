import { call, type Cluster } from '../cluster/harness.js';
import { methods, recipes } from '../wire/etcd-messages.js';
import { GrpcConnection } from '../wire/grpc-connection.js';
import { rateOf, type Window } from './load.js';

const TTL_SECONDS = 3600;
/** A contender waits for all earlier ones. */
const WAIT_MS = 60_000;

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
