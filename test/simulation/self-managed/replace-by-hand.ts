import type { MemberRecord } from '../../../src/kv/members.js';
import type { ChangeOfOne } from '../../support/change-of-one.js';
import { request } from './clients.js';
import type { BootstrappedCluster } from './clusters.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

/**
 * The operator of a static cluster, after all faults. As the runbook says, it removes each member
 * that has lost its data, adds each machine that is not a member as a learner, and promotes it.
 *
 * It never stops a member. So the members of a former timeline must end by themselves.
 */
export async function replaceByHand(
  world: World,
  latest: () => BootstrappedCluster,
): Promise<void> {
  const random = world.random.fork('replacements');
  for (; world.phase !== 'ending'; await world.sleep(100)) {
    const leader = world.replicas.find(
      ({ process, serving }) => process?.cluster === latest() && serving?.isLeader,
    );
    if (world.phase === 'faults' || !leader?.serving) continue;
    const members = leader.serving.members();
    const change = nextChange(world, members, latest(), BigInt(1 + random.below(2 ** 48 - 1)));
    if (change) await request(world, leader, ({ membership }) => membership.change(change));
  }
}

function nextChange(
  { addresses, replicas }: World,
  members: readonly MemberRecord[],
  cluster: BootstrappedCluster,
  newId: bigint,
): ChangeOfOne | null {
  const replicaOf = ({ peerURLs: [url = ''] }: MemberRecord) => addresses.at(url) as Replica;
  for (const member of members) {
    const { id, name, isLearner } = member;
    const replica = replicaOf(member);
    const { process } = replica;
    if (process?.id === id && process.cluster === cluster && !process.isDamaged) {
      if (isLearner) return replica.serving ? { kind: 'promote', id } : null;
    } else if (name !== '') {
      return { kind: 'remove', id };
    } else {
      const listed = members.map((listedMember) => ({
        ...listedMember,
        name: replicaOf(listedMember).name,
      }));
      replica.startAsAdded(listed);
      return null;
    }
  }
  const ended = replicas.find(
    (replica) =>
      replica.status === 'down' && !members.some((member) => replicaOf(member) === replica),
  );
  if (ended === undefined) return null;
  ended.isHeldDown = true;
  return { kind: 'add', id: newId, peerURLs: [ended.url], isLearner: true };
}
