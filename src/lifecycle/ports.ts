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
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import type { Disk } from '../storage/disk.js';
import type { Handshake } from '../transport/handshake.js';
import type { JoinHandler } from '../transport/join.js';
import type { NewIdentity, Policy } from './decision.js';
import type { DataFolders } from './set-aside.js';
import type { Discovery } from './survey.js';

/** What all parts of the lifecycle share. */
export interface Environment {
  /** The options that do not change while the process runs. */
  readonly settings: {
    readonly name: string;
    readonly zone: string;
    readonly lostCluster: readonly string[];
    readonly forceNewCluster: boolean;
    readonly initialCorruptCheck: boolean;
    readonly hasWalDir: boolean;
  };
  /** The result can change while the process runs. */
  readonly policy: () => Policy;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly network: Network;
  /** The revision at which a self-managed cluster begins if this replica bootstraps it. */
  readonly firstRevision: () => number;
}

/**
 * `Served` is the result of `MemberHost.serve`, which the code that uses the lifecycle receives for
 * each member that starts.
 */
export interface LifecyclePorts<Served> extends Environment {
  /** Milliseconds since 1970. */
  readonly wallClock: () => number;
  readonly waiting: WaitingPorts;
  readonly folders: DataFolders;
  /** Finds the address of this machine and opens the data directory, for one start of a member. */
  open(resources: Resources, signal: AbortSignal): Promise<Site<Served>>;
  /** Called each time a member has started, except for the first member. */
  readonly onRestarted: () => void;
  /** Called when the process has failed permanently, after its first member has started. */
  readonly onFailure: (error: Error) => void;
}

/** Calls to other processes, each on its own connection and with a time limit. */
export interface Network {
  /** In a static cluster, discovery returns the other members in `--initial-cluster`. */
  discovery(signal: AbortSignal): Discovery;
  /** Like `Discovery.describe`, but checks the certificate as for a connection between members. */
  describePeer(url: string, signal: AbortSignal): Promise<Replica>;
  /** Asks the member at `url` to add this replica. If it is not added, rejects with the reason. */
  admit(url: string, args: AdmitArgs, signal: AbortSignal): Promise<ClusterDescription>;
  /** Whether this machine has lost the address that it advertises, and has another one. */
  hasNewAddress(): Promise<boolean>;
}

/** The network ports that a process serves while it runs no member. */
export interface WaitingPorts {
  /** Shows why the process is waiting, in the log and in the readiness probe. */
  report(reason: string): Promise<void>;
  /** Answers surveys, until `closePeerPort`. May be called more than once. */
  openPeerPort(describe: () => Replica): Promise<void>;
  closePeerPort(): Promise<void>;
  closeProbes(): Promise<void>;
}

/** An open data directory at a known address. */
export interface Site<Served> {
  readonly disk: Disk;
  /** Sorted. */
  readonly peerURLs: readonly string[];
  /** Null if the process has no backup location, or must start empty. */
  restorer(): Restorer | null;
  /** @param hasData whether the member has started before */
  prepare(identity: NewIdentity, hasData: boolean): Promise<MemberHost<Served>>;
}

/** The environment in which one member runs. */
export interface MemberHost<Served> {
  readonly options: MemberOptions;
  readonly ports: Omit<MemberPorts, 'onFailure'>;
  /** Called when the member has loaded its data, before any other method. */
  attach(member: Member, handshake: Handshake): Promise<void>;
  setPeers(peers: readonly PeerAddress[]): void;
  /** Opens the ports for peers and clients. */
  serve(member: Member, answers: JoinHandler, signals: MemberSignals): Promise<Served>;
}

export interface MemberSignals {
  readonly failed: AbortSignal;
  /** Aborted before the member hands over its vote and its leadership. */
  readonly stopping: AbortSignal;
}
