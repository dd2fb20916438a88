/*
 * The interfaces through which the lifecycle reaches the outside world. Both src/server and the
 * simulator implement them.
 */
import type { Restorer } from '../backup/restore/offers.js';
import type { Clock } from '../lib/clock.js';
import type { Logger } from '../lib/logger.js';
import type { Random } from '../lib/random.js';
import type { Resources } from '../lib/resources.js';
import type { Member, MemberPorts } from '../member/member.js';
import type { MemberOptions } from '../member/options.js';
import type { PeerAddress } from '../raft/ports.js';
import type { AdmitArgs, Replica } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription, Introduction } from '../rpc/generated/raftkv.raft.js';
import type { Disk } from '../storage/disk.js';
import type { Handshake } from '../transport/handshake.js';
import type { JoinHandler } from '../transport/join.js';
import type { NewIdentity, Policy } from './decision.js';
import type { DataFolders } from './set-aside.js';
import type { Discovery, Survey } from './survey.js';

/** The settings and services that all parts of the lifecycle share. */
export interface Environment {
  /** The options that do not change while the process runs. */
  readonly settings: {
    readonly name: string;
    readonly zone: string;
    readonly lostCluster: readonly string[];
    readonly forceNewCluster: boolean;
    readonly initialCorruptCheck: boolean;
    readonly hasWalDir: boolean;
    /** How long a process listens for the calls of an existing cluster before it creates one. */
    readonly listenMs: number;
  };
  /** Returns the current policy, which can change while the process runs. */
  readonly policy: () => Policy;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly network: Network;
  /** The revision at which a self-managed cluster begins if this replica bootstraps it. */
  readonly firstRevision: () => number;
}

/**
 * Everything that `Lifecycle` needs from its caller. `Served` is the type that `MemberHost.serve`
 * returns. Each time a member starts, the caller can read that result from `Lifecycle.current`.
 */
export interface LifecyclePorts<Served> extends Environment {
  /** Milliseconds since 1970. */
  readonly wallClock: () => number;
  readonly waiting: WaitingPorts;
  readonly folders: DataFolders;
  /**
   * Finds the address of this machine and opens the data directory. Called again before each start
   * of a member.
   */
  open(resources: Resources, signal: AbortSignal): Promise<Site<Served>>;
  /**
   * Called after each restart, once the new member is running. It is not called for the initial
   * start, which `Lifecycle.start` performs.
   */
  readonly onRestarted: () => void;
  /**
   * Called if the process fails permanently. If the failure occurs during the initial start,
   * `Lifecycle.start` rejects instead.
   */
  readonly onFailure: (error: Error) => void;
}

/** Makes calls to other processes. Each call uses its own connection and has a time limit. */
export interface Network {
  /** In a static cluster, discovery returns the other members in `--initial-cluster`. */
  discovery(signal: AbortSignal): Discovery;
  /**
   * Like `Discovery.describe`, but checks the other process's certificate in the same way as a
   * connection between members does.
   */
  describePeer(url: string, signal: AbortSignal): Promise<Replica>;
  /**
   * Asks the member at `url` to add this replica to the cluster. Rejects with the reason if the
   * replica is not added.
   */
  admit(url: string, args: AdmitArgs, signal: AbortSignal): Promise<ClusterDescription>;
  /** Whether the survey reached the replicas from an address other than the advertised one. */
  hasNewAddress(found: Survey): Promise<boolean>;
}

/** The network ports on which a process listens while it is not running a member. */
export interface WaitingPorts {
  /**
   * Logs why the process is waiting, and shows the reason in the readiness probe.
   */
  report(reason: string): Promise<void>;
  /**
   * Opens the peer port and answers surveys on it until `closePeerPort` is called. May be called
   * more than once.
   */
  openPeerPort(peer: WaitingPeer): Promise<void>;
  closePeerPort(): Promise<void>;
  closeProbes(): Promise<void>;
}

/** What a process without data does with the calls to its peer port. */
export interface WaitingPeer {
  readonly describe: () => Replica;
  /** Receives the introduction of an authenticated member. The connection is then refused. */
  readonly onCalled: (caller: Introduction) => void;
}

/** An open data directory, together with the peer URLs at which this process can be reached. */
export interface Site<Served> {
  readonly disk: Disk;
  /** The peer URLs that this process advertises, in sorted order. */
  readonly peerURLs: readonly string[];
  /**
   * Returns null if the process has no backup location, or is configured not to restore a backup.
   */
  restorer(): Restorer | null;
  /** @param hasData whether the member has started before */
  prepare(identity: NewIdentity, hasData: boolean): Promise<MemberHost<Served>>;
}

/** The environment in which one member runs. */
export interface MemberHost<Served> {
  readonly options: MemberOptions;
  readonly ports: Omit<MemberPorts, 'onFailure'>;
  /** Called when the member has loaded its data. No other method is called before this one. */
  attach(member: Member, handshake: Handshake): Promise<void>;
  setPeers(peers: readonly PeerAddress[]): void;
  /** Opens the ports for peers and clients. */
  serve(member: Member, answers: JoinHandler, signals: MemberSignals): Promise<Served>;
}

export interface MemberSignals {
  readonly failed: AbortSignal;
  /**
   * Aborted when the member begins to stop, before other members replace it as voter and leader.
   */
  readonly stopping: AbortSignal;
}

/** The environment of the parts that run beside one member. */
export interface MemberEnvironment extends Environment {
  /** Where this member can be reached now. */
  readonly peerURLs: readonly string[];
  readonly dataPath: string;
  /** Gives the transport the addresses of all peers. */
  readonly setPeers: (peers: readonly PeerAddress[]) => void;
  /** Aborted when the member has stopped. */
  readonly signal: AbortSignal;
}
