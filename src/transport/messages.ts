import { asError } from '../lib/errors.js';
import { decodeRecords, detachedRecords, recordViews } from '../raft/entry-codec.js';
import type * as raft from '../raft/messages.js';
import { configurationFrom, isWellFormed, MAX_TERM_HISTORY } from '../raft/messages.js';
import {
  AppendEntriesArgs,
  type InstallSnapshotArgs,
  PeerMessage,
  type PeerRequest,
  type PeerResponse,
} from '../rpc/generated/raftkv.raft.js';
import { MalformedMessageError, WireReader, WireWriter } from '../rpc/wire.js';

/*
 * The messages of proto/raft.proto, as consensus uses them. Their codecs are generated, except that
 * AppendEntries copies the encoded log entries straight into the message, which can be several
 * megabytes long. Arguments are validated when they arrive.
 */

/**
 * Limits the items in a message, because an empty item takes two bytes on the wire but a hundred
 * when decoded. The largest real message, with the times of 50,000 leases, needs a quarter of this
 * limit.
 */
const MAX_MESSAGE_ITEMS = 1_000_000;
/**
 * At a million entries per second, a log takes a hundred years to reach this index. A snapshot with
 * a higher index would leave the log too little room to grow.
 */
const MAX_SNAPSHOT_INDEX = 2 ** 52;

/**
 * Arguments and reply of each RPC, by the name of its method in Transport, PeerHandler and
 * PeerClient.
 */
export interface Rpcs {
  requestVote: { args: raft.RequestVoteArgs; reply: raft.RequestVoteReply };
  appendEntries: { args: raft.AppendEntriesArgs; reply: raft.AppendEntriesReply };
  installSnapshot: { args: raft.InstallSnapshotArgs; reply: raft.InstallSnapshotReply };
  timeoutNow: { args: raft.TimeoutNowArgs; reply: raft.TimeoutNowReply };
  forwardProposals: { args: raft.ForwardProposalsArgs; reply: raft.ForwardProposalsReply };
  readIndex: { args: raft.ReadIndexArgs; reply: raft.ReadIndexReply };
  forwardRequest: { args: raft.ForwardedRequest; reply: raft.ForwardedResponse };
  callPeer: { args: PeerRequest; reply: PeerResponse };
}

export type RpcName = keyof Rpcs;

interface Rpc<N extends RpcName> {
  /**
   * The name of the response field. It is a constant because concatenating strings for each message
   * is much slower.
   */
  readonly reply: `${N}Reply`;
  /** The member that the arguments name as their sender. */
  senderOf(args: Rpcs[N]['args']): raft.MemberId;
  /** @throws MalformedMessageError if no correct member would send these arguments */
  check?(args: Rpcs[N]['args']): void;
}

export const rpcs: { readonly [N in RpcName]: Rpc<N> } = {
  requestVote: {
    reply: 'requestVoteReply',
    senderOf: (args) => args.candidateId,
    check: checkVote,
  },
  appendEntries: {
    reply: 'appendEntriesReply',
    senderOf: (args) => args.leaderId,
    check: checkEntries,
  },
  installSnapshot: {
    reply: 'installSnapshotReply',
    senderOf: (args) => args.leaderId,
    check: checkSnapshot,
  },
  timeoutNow: { reply: 'timeoutNowReply', senderOf: (args) => args.leaderId },
  forwardProposals: { reply: 'forwardProposalsReply', senderOf: (args) => args.originId },
  readIndex: { reply: 'readIndexReply', senderOf: (args) => args.originId },
  forwardRequest: { reply: 'forwardRequestReply', senderOf: (args) => args.originId },
  callPeer: { reply: 'callPeerReply', senderOf: (args) => args.originId },
};

/** Encodes a request as a PeerMessage. */
export function encodeArgs<N extends RpcName>(name: N, args: Rpcs[N]['args'], number = 0): Buffer {
  if (name === 'appendEntries') {
    const parts = encodeAppendEntries(args as raft.AppendEntriesArgs);
    return new WireWriter().fixed53(1, number).bytes(2, parts).finish();
  }
  const request = { case: name, value: args } as PeerMessage['request'];
  return PeerMessage.encode({ number, request });
}

export function responseOf<N extends RpcName>(
  name: N,
  reply: Rpcs[N]['reply'],
): PeerMessage['response'] {
  return { case: rpcs[name].reply, value: reply } as PeerMessage['response'];
}

/** Encodes a response as a PeerMessage. */
export function encodeReply<N extends RpcName>(name: N, reply: Rpcs[N]['reply']): Buffer {
  return PeerMessage.encode({ response: responseOf(name, reply) });
}

/** Buffers in the result are views into `bytes`. @throws MalformedMessageError */
export function decodeMessage(bytes: Uint8Array): PeerMessage {
  return PeerMessage.read(new WireReader(bytes, MAX_MESSAGE_ITEMS));
}

/** Buffers in the result are views into `bytes`. @throws MalformedMessageError */
export function decodeArgs<N extends RpcName>(name: N, bytes: Uint8Array): Rpcs[N]['args'] {
  const { request } = decodeMessage(bytes);
  if (request?.case !== name) throw malformed(`expected a request ${name}`);
  return receivedArgs(name, request.value);
}

/** @throws MalformedMessageError */
export function decodeReply<N extends RpcName>(name: N, bytes: Uint8Array): Rpcs[N]['reply'] {
  return receivedReply(name, decodeMessage(bytes).response);
}

/**
 * Encodes AppendEntriesArgs as a list of parts, with the entries as the last field, so that the
 * entries are copied only once.
 */
function encodeAppendEntries(args: raft.AppendEntriesArgs): Uint8Array[] {
  const records = recordViews(args.entries);
  const recordsBytes = records.reduce((sum, { length }) => sum + length, 0);
  const writer = new WireWriter();
  AppendEntriesArgs.write(writer, args);
  return [writer.delimited(7, recordsBytes).finish(), ...records];
}

/**
 * @param message the decoded arguments
 * @throws MalformedMessageError if no correct member would send them
 */
export function receivedArgs<N extends RpcName>(name: N, message: unknown): Rpcs[N]['args'] {
  let args = message as Rpcs[N]['args'];
  if (name === 'appendEntries') args = withEntries(message as AppendEntriesArgs);
  if (name === 'installSnapshot') args = withConfiguration(message as InstallSnapshotArgs);
  // Terms begin at 1: no member sends a request in term 0.
  if ('term' in args && args.term === 0) {
    throw malformed('request from a peer has term 0, expected 1 or more');
  }
  rpcs[name].check?.(args);
  return args;
}

/** @throws MalformedMessageError if the response belongs to a different kind of request */
export function receivedReply<N extends RpcName>(
  name: N,
  response: PeerMessage['response'],
): Rpcs[N]['reply'] {
  if (response?.case !== rpcs[name].reply) {
    throw malformed(`the response to ${name} is ${response?.case}`);
  }
  return response.value;
}

function withEntries(message: AppendEntriesArgs): raft.AppendEntriesArgs {
  return {
    term: message.term,
    leaderId: message.leaderId,
    prevLogIndex: message.prevLogIndex,
    prevLogTerm: message.prevLogTerm,
    prevLogChecksum: message.prevLogChecksum,
    logSummary: message.logSummary,
    entries: decodeEntries(message.records),
    leaderCommit: message.leaderCommit,
    round: message.round,
    replicatedIndex: message.replicatedIndex,
    leaderSavedIndex: message.leaderSavedIndex,
  };
}

function decodeEntries(records: Buffer): raft.LogEntry[] {
  try {
    return decodeRecords(detachedRecords(records));
  } catch (error) {
    throw malformed(`entries from a peer: ${asError(error).message}`);
  }
}

function checkTermHistory({ length }: readonly raft.EntryId[] = []): void {
  if (length <= MAX_TERM_HISTORY) return;
  throw malformed(`the term history has ${length} entries, expected at most ${MAX_TERM_HISTORY}`);
}

function checkVote({ term, lastLogTerm, logSummary }: raft.RequestVoteArgs): void {
  checkTermHistory(logSummary?.termHistory);
  if (lastLogTerm > term) throw malformed(`last log term ${lastLogTerm} is above term ${term}`);
}

/**
 * The entries must start right after prevLogIndex. Terms never decrease along a log, and never
 * exceed the leader's own term (§5.3, §5.4).
 */
function checkEntries(args: raft.AppendEntriesArgs): void {
  checkTermHistory(args.logSummary?.termHistory);
  const [first] = args.entries;
  if (first && first.index !== args.prevLogIndex + 1) {
    throw malformed(`entries begin at index ${first.index}, expected ${args.prevLogIndex + 1}`);
  }
  let term = args.prevLogTerm;
  for (const entry of args.entries) {
    if (entry.term < term) {
      throw malformed(`entry ${entry.index} has term ${entry.term}, expected at least ${term}`);
    }
    term = entry.term;
  }
  if (term > args.term) {
    throw malformed(`an entry has term ${term}, above the leader's ${args.term}`);
  }
}

function withConfiguration({ snapshot, ...args }: InstallSnapshotArgs): raft.InstallSnapshotArgs {
  if (!snapshot?.configuration) throw malformed('snapshot has no configuration');
  const configuration = configurationFrom(snapshot.configuration);
  return { ...args, snapshot: { ...snapshot, configuration } };
}

function checkSnapshot({ term, snapshot }: raft.InstallSnapshotArgs): void {
  checkTermHistory(snapshot.termHistory);
  if (snapshot.term > term) {
    throw malformed(`snapshot has term ${snapshot.term}, above the leader's ${term}`);
  }
  if (snapshot.index > MAX_SNAPSHOT_INDEX) {
    throw malformed(`snapshot has index ${snapshot.index}, expected at most ${MAX_SNAPSHOT_INDEX}`);
  }
  if (!isWellFormed(snapshot.configuration)) {
    throw malformed('snapshot has no voters, or lists of members that are unsorted or disagree');
  }
}

function malformed(problem: string): MalformedMessageError {
  return new MalformedMessageError(problem);
}
