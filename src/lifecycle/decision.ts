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
import type { MemberMarker } from '../storage/member-store.js';
import type { MemberAnswer, SurveyAnswer } from './survey.js';

/*
 * The input and result types of the rules in joining-rules.ts, static-rules.ts and member-rules.ts.
 * The rules are pure functions, which read no clock, disk or network.
 */

/** `--join`: the replicas agree on the first members, and the cluster admits later ones. */
export interface SelfManagedPolicy extends SelfManagementConfig {
  readonly kind: 'selfManaged';
}

/** `--initial-cluster`: the members and their IDs are given, as in etcd. */
export interface StaticPolicy {
  readonly kind: 'static';
  readonly state: 'new' | 'existing';
  /**
   * The parsed value of `--initial-cluster`, or an error if the value is invalid. Only a process
   * without data reports the error.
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
  /** What this process answers to surveys, including its backups. */
  readonly own: Replica;
  /** The most recent answers from all surveys so far, oldest first. */
  readonly recent: readonly SurveyAnswer[];
  /** Whether another process has ever answered that it has a backup location. */
  readonly hasSeenOffer: boolean;
  /** The id of a cluster that this replica has seen, in hexadecimal. */
  readonly seenCluster: string | null;
}

export interface Wait {
  readonly kind: 'wait';
  readonly reason: string;
  /** Whether the replica, while it waits, still agrees to the bootstrap that it has proposed. */
  readonly isProposing?: boolean;
  /** Whether the wait has a time limit. When the limit expires, the start fails with `reason`. */
  readonly isLimited?: boolean;
}

export type JoiningDecision =
  | Wait
  /**
   * Agree that the first replica in `proposal` bootstraps the cluster. `bootstrapper` is the answer
   * of that replica, or undefined if this replica is the first itself.
   */
  | {
      readonly kind: 'propose';
      readonly proposal: readonly string[];
      readonly bootstrapper: SurveyAnswer | undefined;
    }
  /** Ask one of these members to add this replica. */
  | { readonly kind: 'request'; readonly members: readonly MemberAnswer[] }
  /** Start without data, as a member that the cluster lists. */
  | {
      readonly kind: 'join';
      readonly clusterId: bigint;
      readonly memberId: bigint;
      readonly members: readonly MemberRecord[];
    }
  /**
   * Start as one of the first members. If `clusterId` or `firstRevision` is absent, the process
   * chooses the value.
   */
  | {
      readonly kind: 'bootstrap';
      readonly members: readonly MemberRecord[];
      readonly clusterId?: bigint;
      readonly firstRevision?: number;
    }
  /** Create a cluster with a random id from the backup. The other members join it. */
  | {
      readonly kind: 'restore';
      readonly members: readonly MemberRecord[];
      readonly choice: Choice;
    };

export function wait(reason: string): Wait {
  return { kind: 'wait', reason };
}

/** A member that runs, or has loaded its data and is about to start. */
export interface MemberState {
  /** What the member answers to surveys. */
  readonly own: Omit<MemberAnswer, 'url'>;
  /** Its data directory, for messages. */
  readonly dataPath: string;
  /** See `AuthStore.version`. It is 0 while authentication is disabled. */
  readonly authVersion: number;
  /** The member has no entries, or has only a backup that can be restored again. */
  readonly hasNothingToLose: boolean;
  /** Whether it has had a leader since its start. */
  readonly hasHadLeader: boolean;
  /** How long the member has been running, in election timeouts. */
  readonly runningTimeouts: number;
  /**
   * The peers that this member does not yet call at their URLs in the member list. A replica that
   * starts at a new address may run on a copy of a member's data that is meant for another cluster.
   * So it does not use the listed URLs until its own discovery has found the cluster.
   */
  readonly unconfirmedPeers: readonly bigint[];
}

export type MemberDecision = { readonly kind: 'leave'; readonly reason: RaftkvError } | Stay;

/** The member stays. The other fields are what the survey has shown. */
export interface Stay {
  readonly kind: 'stay';
  /** The members that have answered, with their present URLs. */
  readonly peers: readonly PeerAddress[];
  /**
   * Whether discovery has found one of `MemberState.unconfirmedPeers` at its address in the member
   * list, which shows that this member is not a copy.
   */
  readonly isConfirmed: boolean;
  /** The members that have answered only at addresses that discovery does not show. */
  readonly undiscovered: readonly bigint[];
  /** A peer that has recorded the removal of this member, but has no leader to confirm it. */
  readonly removalKnownBy: bigint | undefined;
  readonly secondCluster: MemberAnswer | undefined;
  /**
   * The answer from a repaired cluster that this member ignores, because the repair was based on
   * outdated users and roles.
   */
  readonly outdatedRepair: SurveyAnswer | undefined;
  /** A member of another, working cluster. Set only while this cluster has lost its majority. */
  readonly otherLeader: SurveyAnswer | undefined;
}

/**
 * A replica whose member cannot start, because its data are damaged or superseded. Data are
 * superseded if the cluster knows a later incarnation of the member.
 */
export interface UnusableState {
  /** Null if the member id cannot be read either. */
  readonly marker: MemberMarker | null;
  readonly memberName: string;
  readonly error: Error;
}

export type UnusableDecision =
  /** `leaderUrls` are further URLs that the next survey must ask. */
  | (Wait & { readonly leaderUrls: readonly string[] })
  /** `fail` means that there is no other replica that could replace the data. */
  | { readonly kind: 'setAside' | 'fail' };

/**
 * The reason with which a member stops when it gives up its cluster, because the cluster's voters
 * are gone. The member has nothing to lose, so its data are deleted.
 */
export class AbandonedClusterError extends MemberError {}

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
