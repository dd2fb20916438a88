import type { Socket } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { asError } from '../lib/errors.js';
import { LimitedLog, type Logger, RoutineWarning } from '../lib/logger.js';
import { remoteIp } from '../net/peer-address.js';

/**
 * Describes how to make a value from files. `read` and `create` throw if the files are unusable.
 */
export interface Loader<Content, T> {
  /** The log messages for a successful and for a failed reload. */
  readonly reloaded: string;
  readonly failed: string;
  readonly files: readonly string[];
  readonly read: () => Promise<Content>;
  readonly create: (content: Content) => T | Promise<T>;
}

/**
 * Creates a getter that rereads the files and returns the value made from them. The getter is
 * called for each handshake, so that the files can change without a restart, as in etcd. If the
 * files are unusable, for example in the middle of a certificate renewal, the previous value
 * remains in use.
 */
export async function reloading<Content, T>(
  { reloaded, failed, files, read, create }: Loader<Content, T>,
  logger: Logger,
): Promise<() => Promise<T>> {
  let content = await read();
  let value = await create(content);
  let problem = '';
  return async () => {
    try {
      const latest = await read();
      if (!isDeepStrictEqual(latest, content)) {
        value = await create(latest);
        content = latest;
        logger.info({ files }, reloaded);
      }
      problem = '';
    } catch (thrown) {
      const reason = asError(thrown).message;
      if (reason !== problem) logger.warn({ reason }, failed);
      problem = reason;
    }
    return value;
  };
}

const RECHECK_MS = 1_000;

/**
 * Rechecks open connections at regular intervals. Each time, it reloads a value, such as the list
 * of secrets, and closes every connection that is no longer allowed according to that value.
 */
export class OpenConnections<T> {
  readonly #checks = new Map<Socket, (value: T) => string | null>();
  readonly #log: LimitedLog;
  #timer: NodeJS.Timeout | null = null;

  /** @param reload must not reject */
  constructor(
    private readonly reload: () => Promise<T>,
    logger: Logger,
  ) {
    this.#log = new LimitedLog(logger);
  }

  /** @param check returns the reason to close the connection, or null */
  add(socket: Socket, check: (value: T) => string | null): void {
    if (socket.destroyed) return;
    this.#checks.set(socket, check);
    socket.once('close', () => this.#checks.delete(socket));
    this.#timer ??= setTimeout(() => void this.#recheck(), RECHECK_MS).unref();
  }

  async #recheck(): Promise<void> {
    if (this.#checks.size === 0) {
      this.#timer = null;
      return;
    }
    const value = await this.reload();
    for (const [socket, check] of this.#checks) {
      const reason = check(value);
      if (reason === null) continue;
      const remoteAddress = remoteIp(socket);
      this.#log.warn(reason, { remoteAddress, reason }, RoutineWarning.connectionClosed);
      socket.destroy();
    }
    this.#timer?.refresh();
  }
}
