import type { Choice } from '../backup/restore/offers.js';
import type { Bootstrap } from '../config/server-config.js';
import type { MemberRecord } from '../kv/members.js';
import type { Replica } from '../rpc/generated/raftkv.join.js';
import type { Answer, MemberAnswer, Survey } from './survey.js';

/* What `decide` receives, and what it returns. */

/** `--join`: the replicas agree on the first members, and the cluster admits later ones. */
export interface SelfManagedPolicy {
  readonly kind: 'selfManaged';
  readonly voters: number;
  readonly allowsBootstrap: boolean;
}

/** `--initial-cluster`: the members and their ids are given, as in etcd. */
export interface StaticPolicy extends Bootstrap {
  readonly kind: 'static';
  readonly state: 'new' | 'existing';
}

export type Policy = SelfManagedPolicy | StaticPolicy;

/** The latest survey, and what the process remembers of earlier ones. */
export interface Knowledge extends Survey {
  /** What this process answers. That includes its backups. */
  readonly own: Replica;
  /** The latest answers of all surveys, the oldest first. */
  readonly recent: readonly Answer[];
  /** Whether another process has ever answered that it has a place with backups. */
  readonly hasSeenOffer: boolean;
  /** The id of a cluster that this replica has seen, in hexadecimal. */
  readonly seenCluster: string | null;
}

export type Decision =
  | {
      readonly kind: 'wait';
      readonly reason: string;
      /** The replica still agrees to its proposal. */
      readonly isProposing?: boolean;
      /** The start fails with this reason, unless it passes soon. */
      readonly isLimited?: boolean;
    }
  /** Agree to a bootstrap by the first of `proposal`. Without `bootstrapper`: by this replica. */
  | {
      readonly kind: 'propose';
      readonly proposal: readonly string[];
      readonly bootstrapper: Answer | undefined;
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
  /** Start as one of the first members. The process chooses the values that are missing. */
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

export function wait(reason: string): Decision & { readonly kind: 'wait' } {
  return { kind: 'wait', reason };
}
