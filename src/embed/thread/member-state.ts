import type { Clock } from '../../lib/clock.js';
import { formatPaddedId } from '../../lib/ids.js';
import type { Member } from '../../member/member.js';
import type { Server } from '../../server/server.js';
import type { MemberState } from '../protocol.js';
import type { NodeStatus } from '../status.js';

/**
 * Returns a function that describes a running member for its nodes. Call it on every leader change,
 * because it records when the leader was lost.
 */
export function stateReader(server: Server, name: string, clock: Clock): () => MemberState {
  let leaderlessSince: number | null = null;
  let isReady = false;
  void server.ready.then(() => (isReady = true));
  return () => {
    const status = readStatus(server.member, name);
    const now = clock.now();
    leaderlessSince = status.leader === null ? (leaderlessSince ?? now) : null;
    return {
      status,
      clientUrls: server.clientUrls,
      isReady: isReady && !status.isStopped,
      whyNoLeader:
        leaderlessSince === null
          ? null
          : explainNoLeader(server, status.term, now - leaderlessSince),
    };
  };
}

/**
 * For example `none known for 3.1 s, in term 4; http://b:2380 answers; http://c:2380 does not
 * answer`.
 */
function explainNoLeader({ member, reaches }: Server, term: number, forMs: number): string {
  const peers = member
    .members()
    .filter(({ id }) => id !== member.memberId)
    .map(({ id, peerURLs }) => `${peerURLs.join()} ${reaches(id) ? 'answers' : 'does not answer'}`);
  const why = peers.join('; ') || 'this member is alone, and will lead after its election timeout';
  return `none known for ${(forMs / 1000).toFixed(1)} s, in term ${term}; ${why}`;
}

function readStatus(member: Member, name: string): NodeStatus {
  const {
    memberId,
    clusterId,
    leaderId,
    role,
    term,
    revision,
    commitIndex,
    lastApplied,
    dbSizeBytes,
  } = member.status();
  return {
    id: formatPaddedId(memberId),
    name,
    clusterId: formatPaddedId(clusterId),
    role,
    term,
    isStopped: member.isStopped,
    leader: leaderId === null ? null : formatPaddedId(leaderId),
    revision,
    commitIndex,
    appliedIndex: lastApplied,
    dbSizeBytes,
    members: member.members().map(({ id, name, isLearner, peerURLs, clientURLs }) => ({
      id: formatPaddedId(id),
      name,
      isLearner,
      peerUrls: peerURLs,
      clientUrls: clientURLs,
    })),
  };
}
