import type { AppendEntriesArgs, RequestVoteArgs } from '../../../../src/raft/messages.js';
import { defaultRaftOptions } from '../../../../src/raft/options.js';
import { RaftCluster } from './cluster.js';
import { paperEntry } from './member.js';

// What the tests of the paper's rules share: members with drawn logs, and messages with defaults.

/** The shortest election timeout, in ms. */
export const T = defaultRaftOptions.electionTimeoutMs;

/** Members with logs drawn as in the paper, one term per index. */
export async function clusterWith(logs: Record<string, number[]>, options = {}) {
  const cluster = new RaftCluster(Object.keys(logs), { preVote: false, ...options });
  for (const [name, terms] of Object.entries(logs)) cluster.member(name).drawLog(terms);
  await cluster.start();
  return cluster;
}

export function vote(args: Partial<RequestVoteArgs>): RequestVoteArgs {
  return {
    term: 1,
    candidateId: 2n,
    lastLogIndex: 0,
    lastLogTerm: 0,
    preVote: false,
    leadershipTransfer: false,
    logSummary: undefined,
    ...args,
  };
}

/** From member 2, the leader of term 1, to a follower with an empty log. */
export const heartbeat: AppendEntriesArgs = {
  term: 1,
  leaderId: 2n,
  prevLogIndex: 0,
  prevLogTerm: 0,
  entries: [],
  leaderCommit: 0,
  round: 0,
  replicatedIndex: 0,
  leaderSavedIndex: 0,
  prevLogChecksum: 0,
  logSummary: undefined,
};

/** Each entry is given as its index and term. */
export function append({
  entries = [],
  ...args
}: Partial<Omit<AppendEntriesArgs, 'entries'>> & { entries?: readonly [number, number][] }) {
  return { ...heartbeat, ...args, entries: entries.map((entry) => paperEntry(...entry)) };
}
