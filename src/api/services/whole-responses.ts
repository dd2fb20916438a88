import { joinInSteps } from '../../kv/wire/responses.js';
import type { Clock } from '../../lib/clock.js';
import { Condition } from '../../lib/condition.js';
import { Queue } from '../../lib/queue.js';

/** While clients have not read more bytes of these responses, the next response waits. */
const MAX_UNREAD_BYTES = 16 * 1024 * 1024;
/** How long it waits for a client, in ms. The limits of the connections deal with slower ones. */
export const MAX_READ_WAIT_MS = 1000;

/** A response that waits to be joined and sent. */
export interface WholeResponse {
  readonly parts: readonly Buffer[];
  readonly isCancelled: () => boolean;
  /** Sends the joined parts. Calls `onRead` when the client has read them, or has gone away. */
  readonly send: (response: Buffer, onRead: () => void) => void;
  readonly fail: (thrown: unknown) => void;
}

/**
 * Joins the parts of large revisions for watches without `fragment`, which need a revision in one
 * response. Equal watches share the parts, but each response is a copy. So they are built one at a
 * time, and no faster than clients read them.
 */
export class WholeResponses {
  readonly #queue = new Queue<WholeResponse>();
  /** The oldest first. */
  readonly #unread = new Set<{ readonly bytes: number; readonly sentAt: number }>();
  #unreadBytes = 0;
  readonly #wasRead = new Condition();
  #isRunning = false;
  /** Notified when all responses are sent. */
  readonly becameIdle = new Condition();

  constructor(private readonly clock: Clock) {}

  /** Meanwhile the parts of no other response should be collected. */
  get isBusy(): boolean {
    return this.#isRunning;
  }

  add(response: WholeResponse): void {
    this.#queue.push(response);
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) {
      await this.#untilRoom();
      if (!next.isCancelled()) await this.#send(next).catch(next.fail);
    }
    this.#isRunning = false;
    this.becameIdle.notifyAll();
  }

  async #send({ parts, send, isCancelled }: WholeResponse): Promise<void> {
    const steps = joinInSteps(parts);
    for (;;) {
      await new Promise<void>((resume) => this.clock.defer(resume));
      if (isCancelled()) return;
      const { done, value } = steps.next();
      if (done !== true) continue;
      const unread = { bytes: value.length, sentAt: this.clock.now() };
      this.#unread.add(unread);
      this.#unreadBytes += unread.bytes;
      send(value, () => this.#forget(unread));
      return;
    }
  }

  async #untilRoom(): Promise<void> {
    while (this.#unreadBytes > MAX_UNREAD_BYTES) {
      const oldest = this.#unread.values().next().value!;
      const waitMs = oldest.sentAt + MAX_READ_WAIT_MS - this.clock.now();
      if (waitMs <= 0) {
        this.#forget(oldest);
        continue;
      }
      const timer = new AbortController();
      await Promise.race([this.#wasRead.wait(), this.clock.sleep(waitMs, timer.signal)]);
      timer.abort();
    }
  }

  #forget(unread: { readonly bytes: number; readonly sentAt: number }): void {
    if (!this.#unread.delete(unread)) return;
    this.#unreadBytes -= unread.bytes;
    this.#wasRead.notifyAll();
  }
}
