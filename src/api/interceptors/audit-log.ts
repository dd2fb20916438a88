import { once } from 'node:events';
import { open, rename } from 'node:fs/promises';
import { destination } from 'pino';
import { asError, RaftkvError } from '../../lib/errors.js';
import { LimitedLog, type Logger } from '../../lib/logger.js';

/** The file of `--audit-log` cannot be opened. The message is one line for the operator. */
class AuditFileError extends RaftkvError {
  readonly code = 'AUDIT_BAD_FILE';
}

/**
 * A file that exceeds this size is renamed to `<path>.1`, the previous `.1` to `.2`, and so on, and
 * a new file is started.
 */
const MAX_FILE_BYTES = 100 * 1024 * 1024;
/** How many renamed files are kept. */
const KEPT_FILES = 5;
/** The maximum number of bytes waiting to be written to disk. Further lines are dropped. */
const MAX_WAITING_BYTES = 8 * 1024 * 1024;

export interface AuditLogOptions {
  readonly path: string;
  /** The name of this member, for each line. */
  readonly member: string;
  readonly logger: Logger;
  /** 100 MiB unless given. */
  readonly maxFileBytes?: number;
}

/** The audit log: a file of JSON lines that only its owner can read. Calls do not wait for it. */
export class AuditLog {
  readonly #file: ReturnType<typeof destination>;
  #fileBytes = 0;
  #isClosed = false;
  /**
   * Resolves when the file has been reopened. `close` waits for it, because closing the file during
   * a reopen would never complete.
   */
  #reopened: Promise<unknown> = Promise.resolve();

  private constructor(private readonly options: AuditLogOptions) {
    const { path, logger } = options;
    this.#file = destination({
      dest: path,
      mode: 0o600,
      sync: false,
      maxLength: MAX_WAITING_BYTES,
    });
    const log = new LimitedLog(logger);
    const warn = (reason: string) => log.warn('', { path, reason }, 'audit log cannot be written');
    this.#file
      .on('error', (error: Error) => warn(error.message))
      .on('drop', () => warn('the disk is too slow'));
  }

  /** @throws AuditFileError when the file cannot be opened */
  static async open(options: AuditLogOptions): Promise<AuditLog> {
    try {
      // Check first that the file can be opened, because otherwise pino would throw at process
      // exit.
      const file = await open(options.path, 'a', 0o600);
      const { size } = await file.stat();
      await file.close();
      const log = new AuditLog(options);
      await once(log.#file, 'ready');
      log.#fileBytes = size;
      return log;
    } catch (thrown) {
      throw new AuditFileError(
        `${options.path}: ${asError(thrown).message}; set --audit-log to a writable file`,
      );
    }
  }

  /** Never throws, and never waits. */
  readonly record = (entry: object): void => {
    const time = new Date().toISOString();
    const line = `${JSON.stringify({ time, member: this.options.member, ...entry })}\n`;
    this.#file.write(line);
    this.#fileBytes += line.length;
    if (this.#fileBytes > (this.options.maxFileBytes ?? MAX_FILE_BYTES)) void this.#rotate();
  };

  /** Opens the path again, after a log rotation program has renamed the file. */
  reopen(): void {
    if (this.#isClosed) return;
    this.#fileBytes = 0;
    this.#reopened = once(this.#file, 'ready').catch(() => undefined);
    this.#file.reopen();
  }

  /** Resolves when all entries are written or lost. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#reopened;
    const closed = new Promise((resolve) => this.#file.once('close', resolve));
    this.#file.once('error', () => this.#file.destroy());
    this.#file.end();
    await closed;
  }

  async #rotate(): Promise<void> {
    this.#fileBytes = 0;
    const { path } = this.options;
    for (let age = KEPT_FILES; age > 0; age--) {
      // Ignore errors, because not all of the older files may exist.
      await rename(age === 1 ? path : `${path}.${age - 1}`, `${path}.${age}`).catch(
        () => undefined,
      );
    }
    this.reopen();
  }
}
