import type { Clock } from '../lib/clock.js';
import type { Logger } from '../lib/logger.js';
import type { Random } from '../lib/random.js';
import type { PeerRequest, PeerResponse } from '../rpc/generated/raftkv.raft.js';
import type {
  AppendEntriesArgs,
  AppendEntriesReply,
  Configuration,
  ForwardedRequest,
  ForwardedResponse,
  ForwardProposalsArgs,
  ForwardProposalsReply,
  HardState,
  InstallSnapshotArgs,
  InstallSnapshotReply,
  LogEntry,
  LogIndex,
  MemberId,
  ReadIndexArgs,
  ReadIndexReply,
  RequestVoteArgs,
  RequestVoteReply,
  SnapshotMarker,
  TimeoutNowArgs,
  TimeoutNowReply,
} from './messages.js';

/** Everything a RaftStore holds. */
export interface Loaded {
  readonly hardState: HardState;
  /** Where the log begins. Index 0, term 0 before the first compaction. */
  readonly snapshot: SnapshotMarker;
  /** All entries after `snapshot.index`, without a gap. */
  readonly entries: readonly LogEntry[];
}

/** Written atomically. */
export interface Change {
  readonly hardState?: HardState;
  /** Consecutive. Whatever the log held from the first of these indexes on is replaced. */
  readonly entries?: readonly LogEntry[];
}

/**
 * Stores log, term and vote (§5.1, thesis 3.8). Calls take effect in order, and may share one
 * synced write.
 */
export interface RaftStore {
  /** Called once, at the start. Rejects when the data are damaged. */
  load(): Promise<Loaded>;
  /** Resolves once `change` is on disk. Rejects with StorageError: the member must then stop. */
  save(change: Change): Promise<void>;
  /**
   * Deletes the entries through `marker.index`, which the state machine has durably applied.
   * Resolves when that is on disk.
   */
  compact(marker: SnapshotMarker): Promise<void>;
  /**
   * Switches to the snapshot that was received last, in one write: after a restart the state
   * machine has its data, and the log starts at `marker`. With `keepFollowing` the entries after it
   * are kept, otherwise the log is empty.
   */
  install(marker: SnapshotMarker, keepFollowing: boolean): Promise<void>;
  close(): Promise<void>;
}

/** A consistent copy of the state machine that is sent to a follower. */
export interface OutgoingSnapshot {
  readonly marker: SnapshotMarker;
  /** The next chunk of about 1 MiB at most, or null after the last one. */
  nextChunk(): Promise<Buffer | null>;
  close(): Promise<void>;
}

/** A snapshot that is being received. It has no effect before RaftStore.install. */
export interface IncomingSnapshot {
  write(data: Buffer): Promise<void>;
  /**
   * Called after the last chunk. Verifies the checksum and syncs. Rejects when the snapshot is
   * damaged.
   */
  finish(): Promise<void>;
  /** Discards the chunks received so far. */
  abandon(): Promise<void>;
}

/** The replicated state machine. Only the applier calls apply and installSnapshot. */
export interface StateMachine {
  /** The last applied index when the member starts. */
  readonly lastApplied: LogIndex;
  /** Clients wait for the changes of any entry, so this member must learn of commits at once. */
  readonly isWatched: boolean;
  /**
   * Applies consecutive committed entries. Consensus continues meanwhile. If it rejects, the member
   * stops.
   */
  apply(entries: readonly LogEntry[]): void | Promise<void>;
  /**
   * Checks a proposal of the member `origin`. Returns what is appended, which may have fewer
   * permissions.
   * @throws MalformedMessageError when it cannot be decoded, or `origin` may not propose it
   */
  admitProposal(payload: Buffer, origin: MemberId): Buffer;
  /**
   * Checks an entry of the leader before it is appended. @param before the configuration before it
   * @throws MalformedMessageError when it could not be applied
   */
  checkEntry(entry: LogEntry, before: Configuration): void;
  /** Makes all applied entries durable. Resolves to the last of them. */
  persist(): Promise<{ readonly index: LogIndex; readonly term: number }>;
  /** @param configurationAt the configuration as of an index, for the snapshot's marker */
  openSnapshot(configurationAt: (index: LogIndex) => Configuration): Promise<OutgoingSnapshot>;
  receiveSnapshot(marker: SnapshotMarker): Promise<IncomingSnapshot>;
  /** Continues with the data of the snapshot. Called after RaftStore.install. */
  installSnapshot(marker: SnapshotMarker, incoming: IncomingSnapshot): Promise<void>;
}

/**
 * Sends RPCs to a peer. Each method resolves to the reply, however late it arrives, or to null when
 * there will be none: the connection has ended, or the peer does not reply. Messages may arrive
 * late or out of order. A request arrives at most once: forwarded proposals rely on this. Never
 * rejects.
 */
export interface Transport {
  requestVote(peer: MemberId, args: RequestVoteArgs): Promise<RequestVoteReply | null>;
  appendEntries(peer: MemberId, args: AppendEntriesArgs): Promise<AppendEntriesReply | null>;
  installSnapshot(peer: MemberId, args: InstallSnapshotArgs): Promise<InstallSnapshotReply | null>;
  timeoutNow(peer: MemberId, args: TimeoutNowArgs): Promise<TimeoutNowReply | null>;
  forwardProposals(
    peer: MemberId,
    args: ForwardProposalsArgs,
  ): Promise<ForwardProposalsReply | null>;
  readIndex(peer: MemberId, args: ReadIndexArgs): Promise<ReadIndexReply | null>;
  forwardRequest(peer: MemberId, args: ForwardedRequest): Promise<ForwardedResponse | null>;
  /**
   * Whether the process of `peer` has ended: its machine responds, but nothing listens at its peer
   * URLs.
   */
  isDown(peer: MemberId): Promise<boolean>;
}

/**
 * Handles the RPCs of peers. Resolves to null for no reply. Rejects with MalformedMessageError when
 * no member would send the message.
 */
export interface PeerHandler {
  requestVote(args: RequestVoteArgs): Promise<RequestVoteReply | null>;
  appendEntries(args: AppendEntriesArgs): Promise<AppendEntriesReply | null>;
  installSnapshot(args: InstallSnapshotArgs): Promise<InstallSnapshotReply | null>;
  timeoutNow(args: TimeoutNowArgs): Promise<TimeoutNowReply | null>;
  forwardProposals(args: ForwardProposalsArgs): Promise<ForwardProposalsReply | null>;
  readIndex(args: ReadIndexArgs): Promise<ReadIndexReply | null>;
  forwardRequest(args: ForwardedRequest): Promise<ForwardedResponse | null>;
}

/** Everything that consensus uses from outside. */
export interface RaftPorts {
  readonly clock: Clock;
  readonly random: Random;
  readonly store: RaftStore;
  readonly transport: Transport;
  readonly stateMachine: StateMachine;
  /**
   * Answers requests that other members forward, while this member is leader. Resolves to undefined
   * when it cannot answer now.
   */
  readonly onForwardedRequest?: (
    request: ForwardedRequest['request'],
  ) => Promise<ForwardedResponse['response']>;
  readonly logger: Logger;
  /** Called whenever this member has a leader, and learns that the log of `peer` has diverged. */
  readonly onDivergence?: (peer: MemberId) => void;
  /** Called whenever another configuration is in force. */
  readonly onConfiguration?: () => void;
  /**
   * Called once, when the disk has failed or an invariant does not hold. The member has stopped.
   */
  readonly onFailure: (error: Error) => void;
}

/**
 * Calls a peer for purposes other than consensus. Resolves to null when there is no response. Never
 * rejects.
 */
export interface PeerClient {
  callPeer(peer: MemberId, request: PeerRequest, timeoutMs: number): Promise<PeerResponse | null>;
}

/** Handles the calls of PeerClient. Resolves to null for no response. */
export interface PeerCallHandler {
  callPeer(request: PeerRequest): Promise<PeerResponse | null>;
}

export type { Clock, Logger, Random };

/** Where a member listens for its peers. */
export interface PeerAddress {
  readonly id: MemberId;
  readonly peerURLs: readonly string[];
}
