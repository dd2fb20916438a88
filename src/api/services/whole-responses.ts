import Denque from 'denque';
import { MEMBER } from '../../admission/callers.js';
import type { TurnScheduler } from '../../admission/turn-scheduler.js';
import { Condition } from '../../lib/condition.js';
import { Parts } from '../../lib/parts.js';

/** A watch response whose parts are waiting to be sent. */
export interface WholeResponse {
  readonly parts: readonly Buffer[];
  readonly isCancelled: () => boolean;
  /**
   * Resolves to true once there is room to send the response, or once the response is cancelled.
   * Resolves to false if the client has not read its earlier responses yet. In that case the
   * response leaves the queue, and its sender adds it again later.
   */
  readonly untilRoom: () => Promise<boolean>;
  readonly send: (response: Parts) => void;
  readonly fail: (thrown: unknown) => void;
}

/**
 * Builds the responses for watches without the `fragment` option. Such a watch must receive all
 * events of a revision in one response, but the member delivers a large revision in parts.
 * Identical watches share those parts. To limit memory, the responses are sent one at a time, and
 * no faster than clients read them.
 */
export class WholeResponses {
  readonly #queue = new Denque<WholeResponse>();
  #isRunning = false;
  /** Notified when all responses are sent. */
  readonly becameIdle = new Condition();

  constructor(private readonly scheduler: TurnScheduler) {}

  /** While this is true, callers should not start collecting the parts of another response. */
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
      if (!(await next.untilRoom())) continue;
      await this.scheduler.finish('watches', MEMBER, sendInSteps(next)).catch(next.fail);
    }
    this.#isRunning = false;
    this.becameIdle.notifyAll();
  }
}

function* sendInSteps({ parts, send, isCancelled }: WholeResponse): Generator<void, void> {
  const response = new Parts();
  for (const part of parts) {
    response.add(part);
    yield;
  }
  if (!isCancelled()) send(response);
}
