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

/** Writes at a new leader, and then reads everywhere: others may still follow the former one. */
export async function writeAfterElection(world: World, leader: Replica): Promise<void> {
  if (!(await write(world, leader))) return;
  for (const replica of world.replicas) void read(world, replica);
}

/** Resolves to whether both have succeeded. */
export async function writeAndRead(world: World, replica: Replica): Promise<boolean> {
  const isServed = (await write(world, replica)) && (await read(world, replica));
  if (isServed) world.count('answered: write and read');
  return isServed;
}

function write(world: World, replica: Replica): Promise<boolean> {
  const put = { key: `k${world.random.below(4)}` };
  return request(world, replica, (member, oracle) => oracle.put(member, put));
}

/** The oracle checks that the read shows every write that was acknowledged. */
function read(world: World, replica: Replica): Promise<boolean> {
  const range = { key: '\0', rangeEnd: '\0' };
  return request(world, replica, (member, oracle) => oracle.read(member, range));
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
