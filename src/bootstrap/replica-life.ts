import { asError } from '../lib/errors.js';
import type { Logger } from '../lib/logger.js';
import { MemberError, type MemberErrorCode } from '../member/errors.js';

/** After these errors the member is over, but its replica can return as a new one. */
const REJOIN_CODES: readonly MemberErrorCode[] = [
  'MEMBER_REMOVED',
  'MEMBER_DATA_LOST',
  'MEMBER_DATA_COPIED',
];

/** A member that has no entries gives up its cluster. Only then are its data deleted. */
export class AbandonedClusterError extends MemberError {
  constructor(message: string) {
    super('MEMBER_CANNOT_JOIN', message);
  }
}

interface Stoppable {
  /** Closes the data directory. Can be called several times. */
  stop(): Promise<void>;
}

export interface ReplicaLifeParts<Running extends Stoppable> {
  readonly logger: Logger;
  /**
   * Starts the member of the data directory, or a new one if that is empty (JoiningMember). When it
   * rejects, everything is closed again.
   */
  readonly start: (onFailure: (error: Error) => void, signal?: AbortSignal) => Promise<Running>;
  /** Empties the data directory. @param isKept whether its content has to be kept elsewhere */
  readonly setAside: (isKept: boolean) => Promise<void>;
  /** Called when `current` has changed. */
  readonly onRejoined: () => void;
  /** Called when the replica has failed for good. */
  readonly onFailure: (error: Error) => void;
}

/**
 * The members that a replica of a self-managed cluster runs, one after the other. When the cluster
 * does not accept its member any more, the replica sets the data aside and joins with a new id.
 *
 * Invariant: at most one member runs, and none after `stop` has resolved.
 */
export class ReplicaLife<Running extends Stoppable> {
  /** The latest member. It has stopped while the replica joins again. */
  current!: Running;
  readonly #stopping = new AbortController();
  #rejoining: Promise<void> = Promise.resolve();

  private constructor(private readonly parts: ReplicaLifeParts<Running>) {}

  /** Resolves when the first member runs. @param signal cancels the start */
  static async start<Running extends Stoppable>(
    parts: ReplicaLifeParts<Running>,
    signal?: AbortSignal,
  ): Promise<ReplicaLife<Running>> {
    const life = new ReplicaLife(parts);
    await life.#startMember(signal);
    return life;
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#rejoining;
    await this.current.stop();
  }

  async #startMember(signal: AbortSignal | undefined): Promise<void> {
    for (;;) {
      let onFailure!: (error: Error) => void;
      const failed = new Promise<Error>((resolve) => (onFailure = resolve));
      try {
        this.current = await this.parts.start(onFailure, signal);
        void failed.then((error) => this.#onFailure(error));
        return;
      } catch (thrown) {
        if (!canRejoin(thrown)) throw thrown;
        await this.#setAside(thrown);
      }
    }
  }

  #onFailure(error: Error): void {
    if (!canRejoin(error)) return this.parts.onFailure(error);
    // A member that leaves its cluster when it stops is removed meanwhile.
    if (this.#stopping.signal.aborted) return;
    this.#rejoining = this.#rejoining.then(() => this.#rejoin(error));
  }

  async #rejoin(reason: MemberError): Promise<void> {
    const { signal } = this.#stopping;
    try {
      await this.current.stop();
      await this.#setAside(reason);
      await this.#startMember(signal);
      this.parts.onRejoined();
    } catch (thrown) {
      if (thrown !== signal.reason) this.parts.onFailure(asError(thrown));
    }
  }

  #setAside(reason: MemberError): Promise<void> {
    const { code } = reason;
    this.parts.logger.warn({ code }, 'this member has ended, joining again as a new one');
    // Empty databases must not replace those that are kept.
    return this.parts.setAside(!(reason instanceof AbandonedClusterError));
  }
}

function canRejoin(thrown: unknown): thrown is MemberError {
  if (thrown instanceof AbandonedClusterError) return true;
  return thrown instanceof MemberError && REJOIN_CODES.includes(thrown.code);
}
