import type {
  AppendEntriesArgs,
  ForwardProposalsArgs,
  ForwardProposalsReply,
  InstallSnapshotArgs,
  InstallSnapshotReply,
  LogEntry,
  RequestVoteArgs,
} from '../../../src/raft/messages.js';
import type {
  AppendEntriesReply,
  ReadIndexReply,
  RequestVoteReply,
} from '../../../src/raft/messages.js';
import { RaftNode } from '../../../src/raft/node.js';
import { decodeArgs, decodeReply } from '../../../src/transport/messages.js';
import type { Cluster } from './cluster.js';
import type { Member } from './member.js';
import type { Message } from './network.js';

export type Kind =
  | 'vote'
  | 'prevote'
  | 'append'
  | 'heartbeat'
  | 'snapshot'
  | 'timeoutNow'
  | 'forward'
  | 'readIndex'
  | 'forwardRequest';

/** The name of a message kind in scripts. */
export function kindOf({ rpc, call }: Message): Kind {
  const args: unknown = call.args;
  if (rpc === 'requestVote') return (args as RequestVoteArgs).preVote ? 'prevote' : 'vote';
  if (rpc === 'appendEntries') {
    return (args as AppendEntriesArgs).entries.length > 0 ? 'append' : 'heartbeat';
  }
  if (rpc === 'installSnapshot') return 'snapshot';
  if (rpc === 'forwardProposals') return 'forward';
  return rpc;
}

/** Describes a message in one line: link, kind and content. `index@term` is a position in a log. */
export function describeMessage(message: Message): string {
  const { from, to, rpc, isReply, bytes } = message;
  const content = isReply
    ? decodeReply(rpc, Buffer.from(bytes))
    : decodeArgs(rpc, Buffer.from(bytes));
  const words = isReply ? wordsOfReply(rpc, content as never) : wordsOfArgs(rpc, content as never);
  const link = `${(from as Member).name}->${(to as Member).name}`;
  return `${link} ${kindOf(message)}${isReply ? ' reply' : ''} term=${(content as { term: number }).term}${words}`;
}

function wordsOfArgs(rpc: Message['rpc'], args: never): string {
  if (rpc === 'requestVote') {
    const { lastLogIndex, lastLogTerm, leadershipTransfer } = args as RequestVoteArgs;
    return ` last=${lastLogIndex}@${lastLogTerm}${leadershipTransfer ? ' transfer' : ''}`;
  }
  if (rpc === 'appendEntries') {
    const { prevLogIndex, prevLogTerm, entries, leaderCommit, leaderSavedIndex, round } =
      args as AppendEntriesArgs;
    const saved = leaderSavedIndex > leaderCommit ? ` saved=${leaderSavedIndex}` : '';
    const carried = entries.length > 0 ? ` entries=${positions(entries)}` : '';
    return ` prev=${prevLogIndex}@${prevLogTerm}${carried} commit=${leaderCommit}${saved}${round > 0 ? ` round=${round}` : ''}`;
  }
  if (rpc === 'installSnapshot') {
    const { snapshot, offset, data, done } = args as InstallSnapshotArgs;
    return ` through=${snapshot.index}@${snapshot.term} bytes=${offset}+${data.length}${done ? ' done' : ''}`;
  }
  if (rpc === 'forwardProposals') {
    const { proposals } = args as ForwardProposalsArgs;
    return ` ${proposals.join(' ')}`;
  }
  return '';
}

function wordsOfReply(rpc: Message['rpc'], reply: never): string {
  if (rpc === 'requestVote') {
    return (reply as RequestVoteReply).voteGranted ? ' granted' : ' refused';
  }
  if (rpc === 'appendEntries') {
    const { success, hintIndex, hintTerm, needsSnapshot } = reply as AppendEntriesReply;
    if (needsSnapshot) return success ? ' success, needs a snapshot' : ' needs a snapshot';
    if (success) return ' success';
    return ` mismatch hint=${hintIndex}@${hintTerm}`;
  }
  if (rpc === 'installSnapshot') {
    const { installed, nextOffset } = reply as InstallSnapshotReply;
    return installed ? ' installed' : ` next=${nextOffset}`;
  }
  if (rpc === 'forwardProposals') {
    const { firstIndex, notLeader } = reply as ForwardProposalsReply;
    return ` index=${firstIndex}${notLeader ? ' notLeader' : ''}`;
  }
  if (rpc === 'readIndex') return ` index=${(reply as ReadIndexReply).readIndex}`;
  return '';
}

function positions(entries: readonly LogEntry[]): string {
  return entries.map(({ index, term }) => `${index}@${term}`).join(',');
}

/**
 * Describes a member, such as `n1: leader term=5 commit=6`, with the requested fields in their
 * order.
 */
export function describeMember(cluster: Cluster, member: Member, words: readonly string[]): string {
  const { raft } = member;
  if (!raft) return `${member.name}: down`;
  if (raft.stopped) return `${member.name}: stopped`;
  const asked = words.length > 0 ? words : ['role', 'term', 'commit', 'applied'];
  const shown = asked.map((word) => {
    switch (word) {
      case 'role':
        return raft.role;
      case 'term':
        return `term=${raft.currentTerm}`;
      case 'vote':
        return `vote=${cluster.nameOf(raft.votedFor)}`;
      case 'leader':
        return `leader=${cluster.nameOf(raft.leaderId)}`;
      case 'commit':
        return `commit=${raft.commitIndex}`;
      case 'applied':
        return `applied=${raft.lastApplied}`;
      case 'saved':
        return `saved=${raft.disk.savedIndex}`;
      case 'last':
        return `last=${raft.log.lastIndex}@${raft.log.lastTerm}`;
      case 'uncommitted':
        return `uncommitted=${raft.log.bytesBetween(raft.commitIndex, raft.log.lastIndex)}`;
      case 'timeout':
        return `timeout=${raft.randomizedElectionTimeoutMs}`;
      case 'members': {
        const { voters, learners, outgoingVoters = [] } = raft.configuration;
        const namesOf = (ids: readonly bigint[]) => ids.map((id) => cluster.nameOf(id));
        const outgoing = outgoingVoters.length > 0 ? `${namesOf(outgoingVoters).join()}>` : '';
        const names = [namesOf(voters).join() || 'unknown', ...namesOf(learners)].join('+');
        const isCommitted = raft.log.configurationIndex <= raft.commitIndex;
        return `members=${outgoing}${names}${isCommitted ? '' : '?'}`;
      }
      case 'silence':
        return `silence=${raft.ports.clock.now() - raft.lastHeardFromLeader}`;
      default:
        throw new Error(`'${word}' is nothing that show knows`);
    }
  });
  return `${member.name}: ${shown.join(' ')}`;
}

/** Shows a log as the paper does: one term per index. A snapshot comes first, as `[index@term]`. */
export function drawLog(log: {
  marker: { index: number; term: number };
  terms: readonly number[];
}): string {
  const { marker, terms } = log;
  const drawn = marker.index > 0 ? [`[${marker.index}@${marker.term}]`, ...terms] : [...terms];
  return drawn.join(' ') || 'empty';
}

/** Describes the peers of a leader, one per line: `n2 probe match=0 next=4 inflight=1`. */
export function describeProgress(cluster: Cluster, member: Member): string[] {
  return [...RaftNode.inspect(member.up).progress].map(
    ([peer, { mode, matchIndex, nextIndex, inflight, leftAt }]) => {
      const numbers = `match=${matchIndex} next=${nextIndex} inflight=${inflight}`;
      return `${member.name} of ${cluster.nameOf(peer)}: ${mode} ${numbers}${leftAt === null ? '' : ' left'}`;
    },
  );
}
