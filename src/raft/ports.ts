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
  /** Where the log begins. Before the first compaction, the marker's index and term are both 0. */
  readonly snapshot: SnapshotMarker;
  /** All entries after `snapshot.index`, without a gap. */
  readonly entries: readonly LogEntry[];
}

/** A change to a RaftStore. All of its parts are written atomically. */
export interface Change {
  readonly hardState?: HardState;
  /** Consecutive entries. They replace whatever the log held from the first entry's index on. */
  readonly entries?: readonly LogEntry[];
}

/**
 * Stores the log, the term and the vote (§5.1, thesis 3.8). Calls take effect in order. Several
 * calls may be combined into one synced disk write.
 */
export interface RaftStore {
  /** Called once, at startup. Rejects if the data is damaged. */
  load(): Promise<Loaded>;
  /** Resolves once `change` is on disk. If it rejects with StorageError, the member must stop. */
  save(change: Change): Promise<void>;
  /**
   * Deletes the entries through `marker.index`. The state machine must already have applied them
   * durably. Resolves when the deletion is on disk.
   */
  compact(marker: SnapshotMarker): Promise<void>;
  /**
   * Atomically switches to the most recently received snapshot. If the member restarts after this
   * call, the state machine has the snapshot's data and the log starts at `marker`. If
   * `keepFollowing` is set, the entries after the marker are kept. Otherwise the log is empty.
   */
  install(marker: SnapshotMarker, keepFollowing: boolean): Promise<void>;
  close(): Promise<void>;
}

/** A consistent copy of the state machine's data, to be sent to a follower. */
export interface OutgoingSnapshot {
  readonly marker: SnapshotMarker;
  /** Resolves to the next chunk, which is at most about 1 MiB, or to null after the last one. */
  nextChunk(): Promise<Buffer | null>;
  close(): Promise<void>;
}

/** A snapshot that is being received. It has no effect until RaftStore.install is called. */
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
  /** The index of the last entry that had already been applied when the member started. */
  readonly lastApplied: LogIndex;
  /**
   * Whether clients are watching for changes. If so, this member must learn of each commit at once,
   * because any entry may affect a watch.
   */
  readonly isWatched: boolean;
  /**
   * Applies consecutive committed entries. Consensus keeps running while they are applied. If the
   * returned promise rejects, the member stops.
   */
  apply(entries: readonly LogEntry[]): void | Promise<void>;
  /**
   * Checks a proposal from the member `origin`. Returns the payload to append. The command in that
   * payload may run with fewer permissions than the proposal claimed.
   * @throws MalformedMessageError if the payload cannot be decoded, or `origin` may not propose it
   */
  admitProposal(payload: Buffer, origin: MemberId): Buffer;
  /**
   * Checks an entry from the leader before it is appended.
   * @param before the configuration before the entry
   * @throws MalformedMessageError if applying the entry would fail
   */
  checkEntry(entry: LogEntry, before: Configuration): void;
  /** Makes all applied entries durable. Resolves to the index and term of the last one. */
  persist(): Promise<{ readonly index: LogIndex; readonly term: number }>;
  /**
   * Opens a snapshot to send to a follower.
   *
   * @param configurationAt returns the configuration that is in effect at a given index. It is used
   *   to build the snapshot's marker.
   */
  openSnapshot(configurationAt: (index: LogIndex) => Configuration): Promise<OutgoingSnapshot>;
  receiveSnapshot(marker: SnapshotMarker): Promise<IncomingSnapshot>;
  /** Switches the state machine to the snapshot's data. Called after RaftStore.install. */
  installSnapshot(marker: SnapshotMarker, incoming: IncomingSnapshot): Promise<void>;
}

/**
 * Sends RPCs to a peer. Each method resolves to the reply, however late it arrives, or to null if
 * no reply will come because the connection has closed or the peer does not respond. The methods
 * never reject. Messages may arrive late or out of order, but a request must arrive at most once,
 * because a duplicate could append a forwarded proposal twice.
 */
export interface Transport extends PeerSender {
  /**
   * Whether the process of `peer` has exited. This is assumed if the peer's machine responds, but
   * nothing listens at the peer's URLs.
   */
  isDown(peer: MemberId): Promise<boolean>;
}

/**
 * Handles RPCs from peers. A method resolves to null to send no reply. It rejects with
 * MalformedMessageError if no correct member would send the message.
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

/** The methods of PeerHandler, each with an extra first parameter: the peer to send the RPC to. */
type PeerSender = {
  [Rpc in keyof PeerHandler]: (
    peer: MemberId,
    args: Parameters<PeerHandler[Rpc]>[0],
  ) => ReturnType<PeerHandler[Rpc]>;
};

/** Everything that consensus needs from the rest of the program. */
export interface RaftPorts {
  readonly clock: Clock;
  readonly random: Random;
  readonly store: RaftStore;
  readonly transport: Transport;
  readonly stateMachine: StateMachine;
  /**
   * Called on the leader to answer a request that another member has forwarded. Resolves to
   * undefined if the request cannot be answered now.
   */
  readonly onForwardedRequest?: (
    request: ForwardedRequest['request'],
  ) => Promise<ForwardedResponse['response']>;
  readonly logger: Logger;
  /**
   * Called whenever this member learns that its log and the log of `peer` have diverged. It is
   * called only while this member is the leader or follows a leader.
   */
  readonly onDivergence?: (peer: MemberId) => void;
  /** Called whenever a different configuration takes effect. */
  readonly onConfiguration?: () => void;
  /**
   * Called once, when the disk has failed or an invariant does not hold. The member has already
   * stopped at that point.
   */
  readonly onFailure: (error: Error) => void;
}

/**
 * Calls a peer for purposes other than consensus. Resolves to null when there is no response. Never
 * rejects.
 */
export interface PeerClient {
  callPeer(peer: MemberId, request: PeerRequest, timeoutMs: number): Promise<PeerResponse | null>;
  /** Absent if the network has no connections, as in the simulator. */
  isConnected?(peer: MemberId): boolean;
}

/** Handles the calls that peers make through PeerClient. Resolves to null to send no response. */
export interface PeerCallHandler {
  callPeer(request: PeerRequest): Promise<PeerResponse | null>;
}

export type { Clock, Logger, Random };

/** Where a member listens for its peers. */
export interface PeerAddress {
  readonly id: MemberId;
  readonly peerURLs: readonly string[];
}
