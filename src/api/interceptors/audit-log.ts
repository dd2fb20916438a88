import { once } from 'node:events';
import { open, rename } from 'node:fs/promises';
import { destination } from 'pino';
import { asError, RaftkvError } from '../../lib/errors.js';
import { LimitedLog, type Logger } from '../../lib/logger.js';

/**
 * Thrown if the file given by `--audit-log` cannot be opened. The error message is a single line
 * that is meant for the operator.
 */
class AuditFileError extends RaftkvError {
  readonly code = 'AUDIT_BAD_FILE';
}

/**
 * When the audit log exceeds this size, it is renamed to `<path>.1` and a new file is started.
 * Older files are renamed too: `<path>.1` becomes `<path>.2`, and so on.
 */
const MAX_FILE_BYTES = 100 * 1024 * 1024;
/** The number of rotated files (`<path>.1`, `<path>.2`, and so on) that are kept. */
const KEPT_FILES = 5;
/** The maximum number of bytes waiting to be written to disk. Further lines are dropped. */
const MAX_WAITING_BYTES = 8 * 1024 * 1024;

export interface AuditLogOptions {
  readonly path: string;
  /** The name of this member. It is included in every line of the audit log. */
  readonly member: string;
  readonly logger: Logger;
  /** The file size at which the audit log is rotated. The default is 100 MiB. */
  readonly maxFileBytes?: number;
}

/**
 * Writes the audit log, which is a file of JSON lines. Only the owner of the file can read it.
 * Client calls do not wait until their entries are written.
 */
export class AuditLog {
  readonly #file: ReturnType<typeof destination>;
  #fileBytes = 0;
  #isClosed = false;
  /**
   * Resolves when the file has been reopened. `close` waits for this promise, because closing would
   * hang forever if it began while the file is being reopened.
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
      // Check that the file can be opened before passing it to pino. Otherwise, if pino failed to
      // open the file, it would throw an exception later, when the process exits.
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
        { cause: thrown },
      );
    }
  }

  /** Appends an entry to the audit log. It never throws, and it does not wait for the disk. */
  readonly record = (entry: object): void => {
    const time = new Date().toISOString();
    const line = `${JSON.stringify({ time, member: this.options.member, ...entry })}\n`;
    this.#file.write(line);
    this.#fileBytes += Buffer.byteLength(line);
    if (this.#fileBytes > (this.options.maxFileBytes ?? MAX_FILE_BYTES)) void this.#rotate();
  };

  /** Opens the path again, after a log rotation program has renamed the file. */
  reopen(): void {
    if (this.#isClosed) return;
    this.#fileBytes = 0;
    this.#reopened = once(this.#file, 'ready').catch(() => undefined);
    this.#file.reopen();
  }

  /**
   * Closes the file. Resolves when every pending entry has been written or, after an error,
   * discarded.
   */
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
      // Ignore errors, because some of the older files may not exist.
      await rename(age === 1 ? path : `${path}.${age - 1}`, `${path}.${age}`).catch(
        () => undefined,
      );
    }
    this.reopen();
  }
}
