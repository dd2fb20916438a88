import fc from 'fast-check';
import { makeEntry } from '../../src/raft/entry-codec.js';
import type { LogEntry } from '../../src/raft/messages.js';
import { ClusterDescription } from '../../src/rpc/generated/raftkv.raft.js';
import type { RpcName, Rpcs } from '../../src/transport/messages.js';

/** Records as a decoder makes them. */
function record<T extends object>(model: { [K in keyof T]: fc.Arbitrary<T[K]> }): fc.Arbitrary<T> {
  return fc.record(model, { noNullPrototype: true }) as fc.Arbitrary<T>;
}

/** Terms, indexes, counters: up to 2^53 - 1. */
const uint53 = fc.maxSafeNat();
const id = fc.bigInt({ min: 1n, max: 2n ** 64n - 1n });
const content = fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes));

const LEASE_REQUEST = {
  case: 'leaseTimes',
  value: { leases: [{ id: 7n, isRenewal: true }] },
} as const;
const HASH_REQUEST = { case: 'hash', value: { revision: 5 } } as const;

/**
 * A leader's message: entries that continue prevLogIndex, in terms that never fall nor pass the
 * leader's.
 */
export const appendEntriesArgs: fc.Arbitrary<Rpcs['appendEntries']['args']> = record({
  leaderId: id,
  prevLogIndex: fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER - 10 }),
  leaderCommit: uint53,
  round: uint53,
  replicatedIndex: uint53,
  leaderSavedIndex: uint53,
  prevLogChecksum: fc.integer(),
  logSummary: fc.constant({ lastIndex: 9, termHistory: [{ index: 2, term: 1, checksum: -5 }] }),
  payloads: fc.array(content, { maxLength: 5 }),
  terms: fc.array(fc.integer({ min: 1, max: 1_000_000 }), { minLength: 7, maxLength: 7 }),
}).map(({ payloads, terms, ...rest }) => {
  terms.sort((a, b) => a - b);
  const entries: LogEntry[] = payloads.map((payload, position) =>
    // Every third changes who belongs.
    makeEntry(
      rest.prevLogIndex + 1 + position,
      terms[position + 1] as number,
      payload,
      position % 3 === 2 ? { voters: [1n, 2n ** 64n - 1n], learners: [7n] } : null,
    ),
  );
  return { ...rest, prevLogTerm: terms[0] as number, term: terms[6] as number, entries };
});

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
      transferId: 3,
      offset: 1 << 20,
      data: Buffer.from('a piece'),
      done: true,
    },
    timeoutNow: { term: 7, leaderId: from },
    forwardProposals: {
      term: 7,
      originId: from,
      proposals: [Buffer.from('x'), Buffer.alloc(0)],
      usesReserve: false,
    },
    readIndex: { term: 7, originId: from },
    forwardRequest: { term: 7, originId: from, request: LEASE_REQUEST },
    callPeer: { originId: from, request: HASH_REQUEST },
  };
}

/** A description whose fields are all unset. */
export const NO_CLUSTER = ClusterDescription.decode(Buffer.alloc(0));

/** Who gives the sample replies. */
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
    hasFollowerCommit: true,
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
