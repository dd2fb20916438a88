import type { Choice } from '../backup/restore/offers.js';
import type { ConfigError } from '../config/errors.js';
import type { SelfManagementConfig } from '../config/self-management.js';
import type { Bootstrap } from '../config/server-config.js';
import type { MemberRecord } from '../kv/members.js';
import type { RaftkvError } from '../lib/errors.js';
import { MemberError } from '../member/errors.js';
import type { MemberOptions } from '../member/options.js';
import type { PeerAddress } from '../raft/ports.js';
import type { Replica } from '../rpc/generated/raftkv.join.js';
import type { Introduction } from '../rpc/generated/raftkv.raft.js';
import type { MemberMarker } from '../storage/member-store.js';
import type { MemberAnswer, SurveyAnswer } from './survey.js';

/*
 * The input and result types of the rules in joining-rules.ts, static-rules.ts and member-rules.ts.
 * The rules are pure functions, which read no clock, disk or network.
 */

/**
 * The policy for `--join`. The replicas agree among themselves on the initial members, and the
 * cluster admits further members later.
 */
export interface SelfManagedPolicy extends SelfManagementConfig {
  readonly kind: 'selfManaged';
}

/**
 * The policy for `--initial-cluster`. As in etcd, the configuration determines the members and
 * their IDs.
 */
export interface StaticPolicy {
  readonly kind: 'static';
  readonly state: 'new' | 'existing';
  /**
   * The parsed value of `--initial-cluster`, or an error if the value is invalid. The error is
   * reported only if the process has no data yet.
   */
  readonly bootstrap: Bootstrap | ConfigError;
}

export type Policy = SelfManagedPolicy | StaticPolicy;

/**
 * What a process needs to start its member. `initialMembers` and `joinedMembers` are empty if the
 * member already has data.
 */
export type NewIdentity = Pick<
  MemberOptions,
  'memberId' | 'clusterId' | 'initialMembers' | 'firstRevision'
> & { readonly joinedMembers: readonly MemberRecord[] };

/**
 * The state of a process without data, including what it remembers of earlier surveys. In a survey,
 * a process asks all other processes to describe themselves (survey.ts).
 */
export interface JoiningState {
  /** This process's own answer to surveys. It also says which backup the process could restore. */
  readonly own: Replica;
  /** The most recent answers from all surveys so far, oldest first. */
  readonly recent: readonly SurveyAnswer[];
  /** Whether another process has ever answered that it has a backup location. */
  readonly hasSeenOffer: boolean;
  /** The id of a cluster that this replica has seen, in hexadecimal. */
  readonly seenCluster: string | null;
  /**
   * The members that have called this address, and expected a member here that has run before.
   * They prove that a cluster exists, even if no option of this process names them.
   */
  readonly callers: readonly Introduction[];
}

export interface Wait {
  readonly kind: 'wait';
  readonly reason: string;
  /** Whether the replica keeps announcing its proposal for a new cluster while it waits. */
  readonly isProposing?: boolean;
  /** Whether the replica tells the others that it is about to restore a backup. */
  readonly isRestoring?: boolean;
  /** Whether the wait has a time limit. When the limit expires, the start fails with `reason`. */
  readonly isLimited?: boolean;
}

export type JoiningDecision =
  | Wait
  /**
   * Agree that the first replica in `proposal` bootstraps the cluster. `bootstrapper` is the survey
   * answer of that first replica. It is undefined if this replica is itself the first.
   */
  | {
      readonly kind: 'propose';
      readonly proposal: readonly string[];
      readonly bootstrapper: SurveyAnswer | undefined;
    }
  /** Ask one of these members to add this replica. */
  | { readonly kind: 'request'; readonly members: readonly MemberAnswer[] }
  /** Start without data, as a member that is already in the member list of the cluster. */
  | {
      readonly kind: 'join';
      readonly clusterId: bigint;
      readonly memberId: bigint;
      readonly members: readonly MemberRecord[];
    }
  /**
   * Start as one of the initial members of a new cluster. If `clusterId` or `firstRevision` is
   * absent, the process chooses the value.
   */
  | {
      readonly kind: 'bootstrap';
      readonly members: readonly MemberRecord[];
      readonly clusterId?: bigint;
      readonly firstRevision?: number;
    }
  /** Restore the backup as a new cluster with a random id. The other members then join it. */
  | {
      readonly kind: 'restore';
      readonly members: readonly MemberRecord[];
      readonly choice: Choice;
    };

export function wait(reason: string): Wait {
  return { kind: 'wait', reason };
}

/** The state of a member that is running, or that has loaded its data and is about to start. */
export interface MemberState {
  /** The member's own answer to surveys. */
  readonly own: Omit<MemberAnswer, 'url'>;
  /** The path of the member's data directory, for use in messages. */
  readonly dataPath: string;
  /** See `AuthStore.version`. It is 0 while authentication is disabled. */
  readonly authVersion: number;
  /**
   * Whether the member has no log entries, or holds only the contents of a backup, which could be
   * restored again.
   */
  readonly hasNothingToLose: boolean;
  /** Whether the member has had a leader at any time since it started. */
  readonly hasHadLeader: boolean;
  /** How long the member has been running, in election timeouts. */
  readonly runningTimeouts: number;
  /**
   * The peers that this member must not contact yet at the URLs in the member list. A replica that
   * starts at a new address may be running on a cloned data directory, and the clone may be meant
   * for a separate cluster. The listed URLs would lead it into the original cluster, so the replica
   * uses them only after its own discovery has found the original cluster.
   */
  readonly unconfirmedPeers: readonly bigint[];
}

export type MemberDecision = { readonly kind: 'leave'; readonly reason: RaftkvError } | Stay;

/**
 * The decision that the member stays in its cluster. The fields other than `kind` hold the findings
 * of the survey.
 */
export interface Stay {
  readonly kind: 'stay';
  /** The members that have answered, with their present URLs. */
  readonly peers: readonly PeerAddress[];
  /**
   * Whether discovery has found one of `MemberState.unconfirmedPeers` at the address that the
   * member list has for that peer. If so, this member has found the cluster that its data came
   * from, and may use the URLs in the member list again.
   */
  readonly isConfirmed: boolean;
  /** The members that have answered, but not at any address that discovery returned. */
  readonly undiscovered: readonly bigint[];
  /**
   * A peer that has recorded the removal of this member. The removal is not certain, because that
   * peer has no leader.
   */
  readonly removalKnownBy: bigint | undefined;
  readonly secondCluster: MemberAnswer | undefined;
  /**
   * An answer from a cluster that was created by a repair of this cluster. This member ignores the
   * repair, because the member that performed it had outdated users and roles.
   */
  readonly outdatedRepair: SurveyAnswer | undefined;
  /**
   * An answer from a different cluster, in which there is a leader. This field is set only while
   * this member's own cluster has no majority.
   */
  readonly otherLeader: SurveyAnswer | undefined;
}

/**
 * A replica whose member cannot start, because its data is damaged or superseded. Data is
 * superseded if the cluster knows a later run (incarnation) of the member than the data directory
 * has recorded.
 */
export interface UnusableState {
  /** Null if not even the member id can be read from the data. */
  readonly marker: MemberMarker | null;
  readonly memberName: string;
  readonly error: Error;
}

export type UnusableDecision =
  /** The next survey must ask `leaderUrls` in addition to the discovered addresses. */
  | (Wait & { readonly leaderUrls: readonly string[] })
  /** `fail` means that there is no other replica that could replace the data. */
  | { readonly kind: 'setAside' | 'fail' };

/**
 * The error with which a member stops when it abandons a cluster whose voters are gone. Such a
 * member has nothing to lose, so its data is deleted.
 */
export class AbandonedClusterError extends MemberError {}

/**
 * The error with which a member stops if a peer reports its removal, but does not show that the
 * cluster has all entries of the member's log.
 */
export class RemovedWithOwnLogError extends MemberError {}

export class AddressChangedError extends MemberError {
  constructor() {
    super('MEMBER_STOPPED', 'restarting the member, because this machine has a new address');
  }
}

/** Whether a member has stopped because the cluster knows a later incarnation of it. */
export function isSupersededError(thrown: unknown): boolean {
  if (!(thrown instanceof MemberError)) return false;
  return thrown.code === 'MEMBER_DATA_COPIED' || thrown.code === 'MEMBER_DATA_LOST';
}
