import { asError } from '../lib/errors.js';
import type { Logger } from '../lib/logger.js';
import { MemberError, type MemberErrorCode } from '../member/errors.js';
import { RestartForRepair } from '../member/membership/lost-majority.js';
import type { RepairTrigger } from '../member/membership/repair.js';
import { isSupersededError } from './unusable-data.js';

/** After these errors the member is over, but its replica can return as a new one. */
const REJOIN_CODES: readonly MemberErrorCode[] = [
  'MEMBER_REMOVED',
  'MEMBER_REPLACED',
  'MEMBER_DATA_LOST',
  'MEMBER_DATA_COPIED',
];

/** A member that has no entries gives up its cluster. Its data are deleted. */
export class AbandonedClusterError extends MemberError {
  constructor(message: string) {
    super('MEMBER_CANNOT_JOIN', message);
  }
}

interface Stoppable {
  readonly member: {
    readonly consensus: { readonly configuration: { readonly voters: readonly bigint[] } };
    peersAndSelf(): readonly { readonly peerURLs: readonly string[] }[];
  };
  /** Closes the data directory. Can be called several times. */
  stop(): Promise<void>;
}

/** What differs between the starts of a replica. */
export interface MemberStart {
  readonly onFailure: (error: Error) => void;
  readonly signal: AbortSignal | undefined;
  /** For `repairIfDue`. */
  readonly repair: RepairTrigger | null;
  /** For JoiningMember. */
  readonly formerPeerUrls: readonly string[];
  /** Why the last member was refused. Pass it to `awaitReplacement` instead of starting. */
  readonly refusal: MemberError | null;
}

export interface ReplicaLifeParts<Running extends Stoppable> {
  readonly logger: Logger;
  /**
   * Starts the member of the data directory, or a new one if that is empty (JoiningMember). When it
   * rejects, everything is closed again.
   */
  readonly start: (start: MemberStart) => Promise<Running>;
  /**
   * Empties the data directory. Null in a static cluster, which a member cannot join by itself.
   * @param isKept whether its content has to be kept elsewhere
   */
  readonly setAside: ((isKept: boolean) => Promise<void>) | null;
  /** Called when `current` has changed. */
  readonly onRejoined: () => void;
  /** Called when the replica has failed for good. */
  readonly onFailure: (error: Error) => void;
}

/**
 * The members that a process runs, one after the other. A repair restarts the member. When a
 * self-managed cluster does not accept its member any more, the replica sets the data aside and
 * joins with a new id.
 *
 * Invariant: at most one member runs, and none after `stop` has resolved.
 */
export class ReplicaLife<Running extends Stoppable> {
  /** The latest member. It has stopped while the replica joins again. */
  current!: Running;
  readonly #stopping = new AbortController();
  #rejoining: Promise<void> = Promise.resolve();
  #formerPeerUrls: readonly string[] = [];

  private constructor(private readonly parts: ReplicaLifeParts<Running>) {}

  /** Resolves when the first member runs. @param signal cancels the start */
  static async start<Running extends Stoppable>(
    parts: ReplicaLifeParts<Running>,
    signal?: AbortSignal,
    repair: RepairTrigger | null = null,
  ): Promise<ReplicaLife<Running>> {
    const life = new ReplicaLife(parts);
    await life.#startMember(signal, repair);
    return life;
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#rejoining;
    await this.current.stop();
  }

  async #startMember(
    signal: AbortSignal | undefined,
    repair: RepairTrigger | null,
    refusal: MemberError | null = null,
  ): Promise<void> {
    let onFailure!: (error: Error) => void;
    const failed = new Promise<Error>((resolve) => (onFailure = resolve));
    try {
      const formerPeerUrls = this.#formerPeerUrls;
      this.current = await this.parts.start({ onFailure, signal, repair, formerPeerUrls, refusal });
    } catch (thrown) {
      if (!this.#canRejoin(thrown)) throw thrown;
      await this.#setAside(thrown);
      return this.#startMember(signal, null);
    }
    void failed.then((error) => this.#onFailure(error));
  }

  #onFailure(error: Error): void {
    if (!(error instanceof RestartForRepair || this.#canRejoin(error))) {
      return this.parts.onFailure(error);
    }
    // A member that leaves its cluster when it stops is removed meanwhile.
    if (this.#stopping.signal.aborted) return;
    this.#rejoining = this.#rejoining.then(() => this.#restart(error));
  }

  async #restart(reason: MemberError): Promise<void> {
    const { signal } = this.#stopping;
    const isRepair = reason instanceof RestartForRepair;
    const { member } = this.current;
    // A copy must not join the cluster of its original, unless its own discovery shows that one.
    const former = isSupersededError(reason) ? [] : member.peersAndSelf();
    this.#formerPeerUrls = former.flatMap(({ peerURLs }) => peerURLs);
    try {
      await this.current.stop();
      // A member that has joined knows no voters until its first snapshot.
      const isEmpty = member.consensus.configuration.voters.length === 0;
      if (isRepair) {
        await this.#startMember(signal, 'command');
      } else if (isSupersededError(reason) && !isEmpty) {
        await this.#startMember(signal, null, reason);
      } else {
        await this.#setAside(reason, isEmpty);
        await this.#startMember(signal, null);
      }
      this.parts.onRejoined();
    } catch (thrown) {
      if (thrown !== signal.reason) this.parts.onFailure(asError(thrown));
    }
  }

  async #setAside(reason: MemberError, isEmpty = false): Promise<void> {
    const fields = { code: reason.code, reason: reason.message };
    this.parts.logger.warn(fields, 'this member has ended, joining again as a new one');
    // Empty databases must not replace those that are kept.
    await this.parts.setAside?.(!isEmpty && !(reason instanceof AbandonedClusterError));
  }

  #canRejoin(thrown: unknown): thrown is MemberError {
    if (this.parts.setAside === null || !(thrown instanceof MemberError)) return false;
    return thrown instanceof AbandonedClusterError || REJOIN_CODES.includes(thrown.code);
  }
}
