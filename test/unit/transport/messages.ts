import fc from 'fast-check';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import { ClusterDescription } from '../../../src/rpc/generated/raftkv.raft.js';
import type { RpcName, Rpcs } from '../../../src/transport/messages.js';

/** Terms, indexes, counters: up to 2^53 - 1. */
const uint53 = fc.maxSafeNat();

/**
 * A leader's message: entries that continue prevLogIndex, in terms that never fall nor pass the
 * leader's.
 */
export const appendEntriesArgs = fc
  .record({
    leaderId: fc.bigInt(1n, 2n ** 64n - 1n),
    prevLogIndex: fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER - 10 }),
    prevLogTerm: fc.integer({ min: 1, max: 1_000_000 }),
    leaderCommit: uint53,
    round: uint53,
    replicatedIndex: uint53,
    leaderSavedIndex: uint53,
    prevLogChecksum: fc.integer(),
    payloads: fc.array(fc.uint8Array({ maxLength: 300 }), { maxLength: 5 }),
  })
  .map(({ payloads, ...rest }) => ({
    ...rest,
    term: rest.prevLogTerm + payloads.length,
    logSummary: { lastIndex: 9, termHistory: [{ index: 2, term: 1, checksum: -5 }] },
    entries: payloads.map((payload, position) =>
      makeEntry(
        rest.prevLogIndex + 1 + position,
        rest.prevLogTerm + position,
        Buffer.from(payload),
        // The third entry changes the membership.
        position === 2 ? { voters: [1n, 2n ** 64n - 1n], learners: [7n] } : null,
      ),
    ),
  }));

/** One message of each kind, as a peer with id `from` would send it. */
export function sampleArgs(from: bigint): { [N in RpcName]: Rpcs[N]['args'] } {
  return {
    requestVote: {
      term: 7,
      candidateId: from,
      lastLogIndex: 41,
      lastLogTerm: 6,
      preVote: true,
      leadershipTransfer: false,
      logSummary: undefined,
    },
    appendEntries: {
      term: 7,
      leaderId: from,
      prevLogIndex: 41,
      prevLogTerm: 6,
      entries: [makeEntry(42, 6, Buffer.from('a')), makeEntry(43, 7, Buffer.alloc(0))],
      leaderCommit: 41,
      round: 9,
      replicatedIndex: 40,
      leaderSavedIndex: 43,
      prevLogChecksum: 0,
      logSummary: undefined,
    },
    installSnapshot: {
      term: 7,
      leaderId: from,
      snapshot: {
        index: 30,
        term: 5,
        configuration: { voters: [1n, 2n, 2n ** 64n - 1n], learners: [] },
        termHistory: [{ index: 29, term: 5, checksum: -7 }],
        checksum: 11,
      },
      attemptId: 3,
      offset: 1 << 20,
      data: Buffer.from('a piece'),
      done: true,
    },
    timeoutNow: { term: 7, leaderId: from },
    forwardProposals: {
      term: 7,
      originId: from,
      proposals: [Buffer.from('x'), Buffer.alloc(0)],
    },
    readIndex: { term: 7, originId: from },
    forwardRequest: {
      term: 7,
      originId: from,
      request: {
        case: 'leaseTimes',
        value: { leases: [{ id: 7n, isRenewal: true, authVersion: 3 }] },
      },
    },
    callPeer: { originId: from, request: { case: 'hash', value: { revision: 5 } } },
  };
}

/** A description whose fields are all unset. */
export const NO_CLUSTER = ClusterDescription.decode(Buffer.alloc(0));

/** The id of the peer that sends the sample replies. */
export const PEER = 0xfd42_2379_fda5_0e48n;

export const sampleReplies: { [N in RpcName]: Rpcs[N]['reply'] } = {
  requestVote: { term: 7, voteGranted: true },
  appendEntries: {
    term: 7,
    success: false,
    hintIndex: 17,
    hintTerm: 3,
    needsSnapshot: true,
    isWatched: true,
    hasDiverged: false,
    commitIndex: 0,
  },
  installSnapshot: { term: 7, nextOffset: 2 ** 52, installed: true },
  timeoutNow: { term: 8 },
  forwardProposals: { term: 7, firstIndex: 44, notLeader: true },
  readIndex: { term: 7, readIndex: 43 },
  forwardRequest: { term: 7, response: undefined },
  callPeer: { memberId: PEER, response: { case: 'diskSpace', value: { hasSpace: true } } },
};

export const RPC_NAMES = Object.keys(sampleReplies) as readonly RpcName[];
