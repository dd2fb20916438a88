import assert from 'node:assert/strict';
import { test } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import {
  CallError,
  callOnce,
  Cluster,
  electionTimeoutMs,
  type MemberProcess,
  TEST_TIMEOUT_MS,
} from './harness.js';

const KEYS_PER_TXN = 1000;
const HEAP = '--max-old-space-size=32';
const NO_SPACE = 'etcdserver: mvcc: database space exceeded';

test(
  'refuses more keys before they exhaust the heap, and recovers',
  { timeout: TEST_TIMEOUT_MS },
  async (t) => {
    const extraArgs = [`--max-txn-ops=${KEYS_PER_TXN}`];
    const cluster = await Cluster.prepare({
      program: 'raftkv',
      members: 1,
      electionTimeoutMs,
      extraArgs,
    });
    t.after(() => cluster.destroy());
    const [member] = cluster.members as [MemberProcess];
    const call = (method: Parameters<typeof callOnce>[1], fields: Parameters<typeof callOnce>[2]) =>
      callOnce(member.clientPort, method, fields, 60_000);
    const errorOf = (result: Promise<unknown>) =>
      result.then(
        () => null,
        (error: unknown) =>
          error instanceof CallError ? error.message : Promise.reject(error as Error),
      );
    const fill = (from: number) =>
      errorOf(
        call(methods.txn, {
          success: Array.from({ length: KEYS_PER_TXN }, (_, index) => ({
            request_put: { key: `key${from + index}`, value: 'v' },
          })),
        }),
      );
    member.start([], ['env', `NODE_OPTIONS=${HEAP}`]);
    await cluster.ready();

    let error: string | null = null;
    for (let from = 0; error === null; from += KEYS_PER_TXN) error = await fill(from);
    assert.equal(error, NO_SPACE);
    const { errors } = await call(methods.status, {});
    assert.match((errors as string[]).join(), /alarm:NOSPACE.*memory almost full/);
    await member.logs(/"reason":"memory".*raised alarm NOSPACE/);

    // The same data fit into the memory after a restart, and the deletion of all of them, too. The
    // young generation does not change the limit.
    await member.terminate();
    member.start([], ['env', `NODE_OPTIONS=--max-semi-space-size=8 ${HEAP}`]);
    await cluster.ready();
    assert.equal(await fill(0), NO_SPACE);
    const { header } = await call(methods.deleteRange, { key: 'key', range_end: 'kez' });
    await call(methods.compact, { revision: (header as { revision: bigint }).revision });
    await member.until('accepts keys again', async () => (await fill(0)) === null);
  },
);
