import type { Clock } from '../../lib/clock.js';
import type { MemberApi } from '../../member/api.js';
import type { CallContext, CallStatus } from '../../rpc/handlers.js';
import { isUnavailable, NO_LEADER, NO_LEADER_YET, StatusError } from '../errors.js';
import type { Check } from './chain.js';
import { CLIENT_API_VERSION } from './client-versions.js';

/** A metadata key that etcd's clients send. See `requiresLeader`. */
export const HAS_LEADER = 'hasleader';

/** Whether the client prefers an error to waiting at a member that has no leader. */
export function requiresLeader(call: CallContext): boolean {
  return call.metadata(HAS_LEADER) === 'true';
}

/**
 * Ends the following calls during an outage (`RaftStatus.isInOutage`), but not during an election:
 *
 * - Streams that require a leader, and the login that etcd's Go client sends before each of them.
 *   If an election failed either one, that client would end its watch permanently.
 * - Administrative calls whose token must be confirmed by a majority (`Authorizer`).
 */
export class LeaderMonitor {
  readonly #calls = new Set<() => void>();
  #checking: AbortController | null = null;

  constructor(
    private readonly consensus: MemberApi['consensus'],
    private readonly clock: Clock,
  ) {}

  /**
   * The status for the calls that an outage ends. etcd's Go client ends a watch after the exact
   * text of NO_LEADER, and retries after any other. A member that has had no leader yet returns
   * another text, so that watches outlast a restart of the whole cluster. They do with etcd, whose
   * members do not listen before they have had a leader.
   */
  get refusal(): CallStatus {
    return this.#hasHadLeader ? NO_LEADER : NO_LEADER_YET;
  }

  get #hasHadLeader(): boolean {
    return this.consensus.counts.leaderChanges > 0;
  }

  /**
   * Runs a login. One that requires a leader is refused in an outage. Any other waits until its
   * timeout, so that clients can start together with the cluster.
   *
   * etcd's Go client ends a watch if its login fails with any of etcd's texts. If a login that
   * began before the first leader cannot be served, it therefore gets NO_LEADER_YET: see `refusal`.
   */
  async runLogin<T>(call: CallContext, login: () => Promise<T>): Promise<T> {
    const isEarly = !this.#hasHadLeader;
    try {
      return await (requiresLeader(call) ? this.unlessOutage(login) : login());
    } catch (thrown) {
      throw isEarly && isUnavailable(thrown) ? new StatusError(NO_LEADER_YET) : thrown;
    }
  }

  /**
   * Starts monitoring a call, and returns a function that stops monitoring it. If an outage begins
   * before that, `end` is called once.
   */
  add(end: () => void): () => void {
    this.#calls.add(end);
    if (this.#checking === null) {
      this.#checking = new AbortController();
      void this.#check(this.#checking.signal);
    }
    return () => {
      this.#calls.delete(end);
      if (this.#calls.size > 0) return;
      this.#checking?.abort(null);
      this.#checking = null;
    };
  }

  /**
   * Runs `work`. Rejects with `no leader` during an outage, or as soon as one begins. Work that has
   * begun then continues until its own timeout, so it must be harmless.
   */
  unlessOutage<T>(work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const refuse = () => reject(new StatusError(this.refusal));
      if (this.consensus.isInOutage) refuse();
      else work().then(resolve, reject).finally(this.add(refuse));
    });
  }

  async #check(signal: AbortSignal): Promise<void> {
    do {
      await this.clock.sleep(this.consensus.msUntilOutage, signal);
      if (signal.aborted) return;
    } while (!this.consensus.isInOutage);
    this.#checking = null;
    for (const end of this.#calls) end();
    this.#calls.clear();
  }
}

/**
 * Refuses a unary call that requires a leader while there is none. A login of etcd's Go client,
 * which sends its API version, waits through an election. Our client tries another member instead.
 */
export function checkLeader(member: MemberApi): Check {
  return ({ name }, call) => {
    if (!requiresLeader(call) || member.status().leaderId !== null) return null;
    const waits = name === 'Authenticate' && call.metadata(CLIENT_API_VERSION) !== undefined;
    return waits ? null : NO_LEADER;
  };
}
