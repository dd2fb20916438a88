import { KvError } from '../../../src/kv/errors.js';
import { MemberError } from '../../../src/member/errors.js';
import type { Member } from '../../../src/member/member.js';
import type { Oracle } from '../oracle.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

/** Writes and reads at any replica, until the first phase ends. */
export async function runClient(world: World): Promise<void> {
  const random = world.random.fork('client');
  while (world.phase === 'faults') {
    if (world.replicas.length > 0) void writeAndRead(world, random.pick(world.replicas));
    await world.sleep(random.exponential(200));
  }
}

/**
 * Writes at `writer`, and then reads at `readers`. The oracle checks that each read shows every
 * write that was acknowledged. Resolves to whether all have succeeded.
 */
export async function writeAndRead(world: World, writer: Replica, readers = () => [writer]) {
  const put = { key: `k${world.random.below(4)}` };
  if (!(await request(world, writer, (member, oracle) => oracle.put(member, put)))) return false;
  const range = { key: '\0', rangeEnd: '\0' };
  const reads = readers().map((reader) =>
    request(world, reader, (member, oracle) => oracle.read(member, range)),
  );
  const isServed = (await Promise.all(reads)).every(Boolean);
  if (isServed) world.count('answered: write and read');
  return isServed;
}

/** Resolves to whether the request has succeeded, and never if the member ends first. */
export function request(
  { scheduler }: World,
  { process, serving }: Replica,
  send: (member: Member, oracle: Oracle) => Promise<unknown>,
): Promise<boolean> {
  return new Promise((resolve) => {
    if (!process || !serving) return resolve(false);
    scheduler.afterOn(process, process.boot, 0.5, 'client request', () => {
      send(serving, process.cluster.oracle).then(
        () => resolve(true),
        (error: Error) => {
          const isRefused = error instanceof MemberError || error instanceof KvError;
          return isRefused ? resolve(false) : scheduler.fail(error);
        },
      );
    });
  });
}
