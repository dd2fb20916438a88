import assert from 'node:assert/strict';
import { decodeArgs, decodeReply, type Rpcs } from '../../../../src/transport/messages.js';
import type { RaftCluster } from './cluster.js';
import type { Member } from './member.js';
import type { Message } from './network.js';

const KINDS = /^(vote|prevote|append|heartbeat|snapshot|timeoutNow|forward|readIndex)$/;

/** The name of a message kind in scripts. */
export function kindOf({ rpc, call: { args } }: Message): string {
  if ('preVote' in args) return args.preVote ? 'prevote' : 'vote';
  if ('entries' in args) return (args.entries as unknown[]).length > 0 ? 'append' : 'heartbeat';
  if (rpc === 'installSnapshot') return 'snapshot';
  return rpc === 'forwardProposals' ? 'forward' : rpc;
}

/** A test for messages, from words such as `n1->n2 append reply`, `*->n3` or `vote prevote`. */
export function selector(cluster: RaftCluster, words: string[]): (message: Message) => boolean {
  const kinds = words.filter((word) => KINDS.test(word));
  const conditions = words.map((word): ((message: Message) => boolean) => {
    if (kinds.includes(word)) return (message) => kinds.includes(kindOf(message));
    if (/^(reply|request)$/.test(word)) return ({ isReply }) => isReply === (word === 'reply');
    const [sender, receiver] = word.split('->').map((name) => name !== '*' && cluster.member(name));
    return ({ from, to }) => from === (sender || from) && to === (receiver || to);
  });
  return (message) => conditions.every((holds) => holds(message));
}

/**
 * The matching messages in transit, or one of them if the words end with `first`, `last` or `#2`.
 */
export function select(cluster: RaftCluster, words: string[]): Message[] {
  const position = { first: 0, '#2': 1, last: -1 }[words.at(-1) ?? ''];
  if (position === undefined) return cluster.network.messages.filter(selector(cluster, words));
  return select(cluster, words.slice(0, -1)).splice(position, 1);
}

/** A position in a log. */
type Position = Record<'index' | 'term', number>;

const formatPosition = ({ index, term }: Position) => `${index}@${term}`;

/** The words that describe each kind of request or reply. Words that are false are left out. */
type Words<Part extends 'args' | 'reply'> = {
  [Name in keyof Rpcs]?: (content: Rpcs[Name][Part]) => (string | false)[];
};

const REQUESTS: Words<'args'> = {
  requestVote: (args) => [
    `last=${args.lastLogIndex}@${args.lastLogTerm}`,
    args.leadershipTransfer && 'transfer',
  ],
  appendEntries: ({
    prevLogIndex,
    prevLogTerm,
    entries,
    leaderCommit,
    leaderSavedIndex,
    round,
  }) => [
    `prev=${prevLogIndex}@${prevLogTerm}`,
    entries.length > 0 && `entries=${entries.map(formatPosition).join()}`,
    `commit=${leaderCommit}`,
    leaderSavedIndex > leaderCommit && `saved=${leaderSavedIndex}`,
    round > 0 && `round=${round}`,
  ],
  installSnapshot: ({ snapshot, offset, data, done }) => [
    `through=${formatPosition(snapshot)} bytes=${offset}+${data.length}`,
    done && 'done',
  ],
  forwardProposals: ({ proposals }) => proposals.map(String),
};

const REPLIES: Words<'reply'> = {
  requestVote: ({ voteGranted }) => [voteGranted ? 'granted' : 'refused'],
  appendEntries({ success, hintIndex, hintTerm, needsSnapshot }) {
    if (needsSnapshot) return [success && 'success,', 'needs a snapshot'];
    return [success ? 'success' : `mismatch hint=${hintIndex}@${hintTerm}`];
  },
  installSnapshot: ({ installed, nextOffset }) => [installed ? 'installed' : `next=${nextOffset}`],
  forwardProposals: ({ firstIndex, notLeader }) => [
    `index=${firstIndex}`,
    notLeader && 'notLeader',
  ],
  readIndex: ({ readIndex }) => [`index=${readIndex}`],
};

/** Describes a message in one line: link, kind and content. */
export function describeMessage(message: Message): string {
  const { from, to, rpc, isReply, bytes } = message;
  const content = (isReply ? decodeReply : decodeArgs)(rpc, Buffer.from(bytes));
  const words = (isReply ? REPLIES : REQUESTS)[rpc]?.(content as never) ?? [];
  const head = [`${from.name}->${to.name}`, kindOf(message), isReply && 'reply'];
  return [...head, `term=${content.term}`, ...words].filter(Boolean).join(' ');
}

/** Describes a member, such as `n1: leader term=5 commit=6`, with these fields in their order. */
export function describeMember(
  cluster: RaftCluster,
  { name, raft, clock }: Member,
  fields: string[],
) {
  if (!raft) return `${name}: down`;
  if (raft.stopped) return `${name}: stopped`;
  const { log, commitIndex } = raft;
  const { voters, learners, outgoingVoters } = raft.configuration;
  const names = (ids: readonly bigint[]) => ids.map((id) => cluster.formatId(id));
  const outgoing = outgoingVoters ? `${names(outgoingVoters).join()}>` : '';
  const members = [names(voters).join() || 'unknown', ...names(learners)].join('+');
  const values: Record<string, string | number> = {
    term: raft.currentTerm,
    vote: cluster.formatId(raft.votedFor),
    leader: cluster.formatId(raft.leaderId),
    commit: commitIndex,
    applied: raft.lastApplied,
    saved: raft.disk.savedIndex,
    last: `${log.lastIndex}@${log.lastTerm}`,
    uncommitted: log.bytesBetween(commitIndex, log.lastIndex),
    timeout: raft.randomizedElectionTimeoutMs,
    members: outgoing + members + (log.configurationIndex > commitIndex ? '?' : ''),
    silence: clock.now() - raft.lastHeardFromLeader,
  };
  const shown = fields.map((field) =>
    field === 'role' ? raft.role : `${field}=${values[field] ?? assert.fail(`no field ${field}`)}`,
  );
  return `${name}: ${shown.join(' ')}`;
}

/** Shows a log as the paper does: one term per index. A snapshot comes first, as `[index@term]`. */
export function describeLog(marker: Position, entries: readonly Position[]): string {
  const snapshot = marker.index > 0 ? [`[${formatPosition(marker)}]`] : [];
  return [...snapshot, ...entries.map(({ term }) => term)].join(' ') || 'empty';
}
