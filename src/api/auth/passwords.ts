import { createHmac, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { LRUCache } from 'lru-cache';
import { type CallStatus, Status, type UnaryContext } from '../../http2/handlers.js';
import { BCRYPT_SOURCE } from '../../lib/generated/constants.js';
import { StatusError } from '../errors.js';

/** etcd's default for `--bcrypt-cost`. */
export const DEFAULT_PASSWORD_COST = 10;

/** bcrypt ignores what is longer. */
const MAX_PASSWORD_BYTES = 72;
const TOO_LONG: CallStatus = { code: Status.UNKNOWN, message: 'bcrypt: password length exceeds 72 bytes' };
const CANCELLED: CallStatus = { code: Status.CANCELLED, message: 'context canceled' };

/** Passwords that are remembered as right. */
const MAX_VERIFIED = 1_000;

type PasswordCall = Pick<UnaryContext, 'onCancel'>;

/** Hashes passwords with bcrypt, as etcd does. One at a time, so that they never take more than one processor core. */
export class Passwords {
  #last: Promise<unknown> = Promise.resolve();
  /** Started with the first password. It takes about 0.1 s for each, which would block the event loop. */
  #thread: Worker | null = null;
  /**
   * Digests of right passwords with their hashes. Without them it would take minutes until thousands of clients have logged in again after
   * the restart of a member, or while somebody tries wrong passwords.
   */
  readonly #verified = new LRUCache<string, true>({ max: MAX_VERIFIED });
  readonly #secret = randomBytes(32);
  /** What the password of an unknown user is compared with, so that it takes as long as a wrong password. */
  readonly #unknownHash: string;

  /** @param cost as etcd's `--bcrypt-cost`, 4 to 31 */
  constructor(private readonly cost = DEFAULT_PASSWORD_COST) {
    this.#unknownHash = `$2a$${String(cost).padStart(2, '0')}$${'.'.repeat(53)}`;
  }

  async hash(password: string, call: PasswordCall): Promise<string> {
    if (Buffer.byteLength(password) > MAX_PASSWORD_BYTES) throw new StatusError(TOO_LONG);
    return this.#inTurn(call, () => this.#bcrypt<string>('hashSync', password, this.cost));
  }

  /** @param hash null: the user does not exist */
  async verify(password: string, hash: string | null, call: PasswordCall): Promise<boolean> {
    const digest = createHmac('sha256', this.#secret).update(`${hash} ${password}`).digest('base64');
    if (this.#verified.get(digest)) return true;
    return this.#inTurn(call, async () => {
      const isRight =
        this.#verified.has(digest) || (await this.#bcrypt<boolean>('compareSync', password, hash ?? this.#unknownHash));
      if (isRight) this.#verified.set(digest, true);
      return isRight;
    });
  }

  /** Runs `work` after all others. Rejects if the caller has given up by then. The service Auth limits how many wait. */
  #inTurn<T>(call: PasswordCall, work: () => Promise<T>): Promise<T> {
    let isCancelled = false;
    call.onCancel(() => (isCancelled = true));
    const result = this.#last.then(() => {
      if (isCancelled) throw new StatusError(CANCELLED);
      call.onCancel(null);
      return work();
    });
    this.#last = result.catch(() => undefined);
    return result;
  }

  async #bcrypt<T>(method: 'hashSync' | 'compareSync', ...values: readonly (string | number)[]): Promise<T> {
    const thread = (this.#thread ??= this.#start());
    // An idle thread does not keep the process alive.
    thread.ref();
    thread.postMessage([method, ...values]);
    const [result] = (await once(thread, 'message')) as [T];
    thread.unref();
    return result;
  }

  #start(): Worker {
    // It ends if a hash in the store is malformed.
    return new Worker(PROGRAM, { eval: true }).once('exit', () => (this.#thread = null));
  }
}

/** Text, because the thread must start from the sources, from the compiled files and from any bundle. */
const PROGRAM = `
${BCRYPT_SOURCE}
const { parentPort } = require('node:worker_threads');
const bcrypt = module.exports;
parentPort.on('message', ([method, ...values]) => parentPort.postMessage(bcrypt[method](...values)));
`;
