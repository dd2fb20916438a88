import * as fs from 'node:fs';
import { dirname, join, parse, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import Denque from 'denque';
import pino, { type DestinationStream } from 'pino';
import { ConfigError } from '../config/errors.js';
import { DAY, type LogRotation } from '../config/option.js';
import { isStream, type ServerConfig } from '../config/server-config.js';
import { asError } from '../lib/errors.js';
import type { Logger } from '../lib/logger.js';
import { printableLines } from './output.js';

type LoggingConfig = Pick<
  ServerConfig,
  'name' | 'logLevel' | 'logFormat' | 'logOutputs' | 'enableLogRotation' | 'logRotation'
>;

type OnDropped = (lines: number) => void;

/** Creates the logger of the server. @throws ConfigError when a file cannot be opened. */
export function openLogger(config: LoggingConfig): Logger {
  const rotation = config.enableLogRotation ? config.logRotation : null;
  const onDropped: OnDropped = (lines) =>
    logger.error({ lines }, 'dropped log lines that were not read in time');
  const streams = [...new Set(config.logOutputs)].map((name) => {
    const stream = openOutput(name, rotation, onDropped);
    return {
      level: config.logLevel,
      stream: config.logFormat === 'console' ? humanReadable(stream) : stream,
    };
  });
  const logger: Logger = pino(
    {
      level: config.logLevel,
      base: { member: config.name },
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    pino.multistream(streams),
  );
  return logger;
}

/**
 * Opens a log output. The output writes synchronously, because the last messages before a crash are
 * the most important ones.
 */
function openOutput(
  name: string,
  rotation: LogRotation | null,
  onDropped: OnDropped,
): DestinationStream {
  // For the output `systemd/journal`, etcd writes to the journal directly. We write to stderr,
  // which systemd collects. Node.js makes a pipe non-blocking when it opens `process.stderr`.
  if (isStream(name)) {
    return new StandardStream(process[name === 'stdout' ? name : 'stderr'].fd, onDropped);
  }
  try {
    const file = new LogFile(name, rotation);
    process.on('SIGHUP', () => file.reopen());
    return file;
  } catch (thrown) {
    throw new ConfigError(`--log-outputs ${name}: ${asError(thrown).message}; use a writable file`);
  }
}

const MIB = 1024 * 1024;
/** How many bytes of log lines may wait for the reader of a full pipe. */
const MAX_UNREAD_BYTES = 8 * MIB;
const RETRY_MS = 10;
/**
 * How long an exit waits for a reader that reads nothing. After a failure, it also limits the wait
 * for a slow reader, because the watchdog of exit.ts soon kills the process.
 */
const EXIT_WAIT_MS = 3_000;
const STOP_WAIT_MS = 30_000;
/** The reason for the exit, and a report of dropped lines that may follow it. */
const LAST_LINES = 2;

/**
 * Writes to stdout or stderr without waiting for a full pipe. If too many lines are unread, the
 * oldest ones are dropped, so that the reason for an exit is never among them.
 */
class StandardStream {
  readonly #lines = new Denque<string>();
  #queuedBytes = 0;
  /** The rest of the line that is being written. */
  #rest = Buffer.alloc(0);
  #dropped = 0;
  #timer: NodeJS.Timeout | null = null;

  constructor(
    private readonly descriptor: number,
    private readonly onDropped: OnDropped,
  ) {
    process.once('exit', (code) => this.#finish(code === 0 ? STOP_WAIT_MS : EXIT_WAIT_MS));
  }

  /** Waits for a slow reader. After `limitMs`, it drops all but the last lines. */
  #finish(limitMs: number): void {
    const neverNotified = new Int32Array(new SharedArrayBuffer(4));
    let readAt = performance.now();
    let dropAt = readAt + limitMs;
    while (this.#rest.length > 0 && performance.now() - readAt < EXIT_WAIT_MS) {
      Atomics.wait(neverNotified, 0, 0, RETRY_MS);
      if (this.#flush()) readAt = performance.now();
      if (readAt < dropAt) continue;
      for (; this.#lines.length > LAST_LINES; this.#dropped++) this.#shift();
      dropAt = Infinity;
    }
  }

  write(line: string): void {
    this.#lines.push(line);
    this.#queuedBytes += Buffer.byteLength(line);
    for (; this.#queuedBytes > MAX_UNREAD_BYTES; this.#dropped++) this.#shift();
    if (!this.#timer) this.#flush();
  }

  #shift(): string {
    const line = this.#lines.shift() ?? '';
    this.#queuedBytes -= Buffer.byteLength(line);
    return line;
  }

  /** Writes until the pipe is full. Returns whether it has written anything. */
  #flush(): boolean {
    let hasWritten = false;
    this.#timer = null;
    while (!this.#timer && this.#rest.length + this.#lines.length > 0) {
      if (this.#rest.length === 0) this.#rest = Buffer.from(this.#shift());
      try {
        this.#rest = this.#rest.subarray(fs.writeSync(this.descriptor, this.#rest));
        hasWritten = true;
      } catch (thrown) {
        const isFull = (thrown as NodeJS.ErrnoException).code === 'EAGAIN';
        if (isFull) this.#timer = setTimeout(() => this.#flush(), RETRY_MS).unref();
        // Nobody can read the line, for example because the terminal was closed.
        else this.#rest = Buffer.alloc(0);
      }
    }
    // The report waits for room, so that it does not cause another dropped line.
    const dropped = this.#dropped;
    if (dropped > 0 && this.#queuedBytes < MAX_UNREAD_BYTES / 2) {
      this.#dropped = 0;
      this.onDropped(dropped);
    }
    return hasWritten;
  }
}

const STAMP = /\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}/;

/**
 * A log file. When the file is full, a timestamp is added to its name, so that `a.log` becomes
 * `a-2026-11-28T14-30-00.123.log`, for example. The names match those of lumberjack, the library
 * that etcd uses for log rotation.
 */
export class LogFile {
  #file: number;
  #bytes: number;
  /** Resolves when the removal and compression of rotated files has finished. */
  cleaned: Promise<void> = Promise.resolve();

  /** @throws the system's error when the file cannot be opened */
  constructor(
    private readonly path: string,
    private readonly rotation: LogRotation | null,
  ) {
    fs.mkdirSync(dirname(path), { recursive: true });
    this.#file = fs.openSync(path, 'a', 0o600);
    this.#bytes = fs.fstatSync(this.#file).size;
  }

  /**
   * A line that cannot be written goes to stderr, so that the member keeps running when the disk
   * with the log file is full.
   */
  write(line: string): void {
    try {
      const bytes = Buffer.byteLength(line);
      const maxBytes = this.rotation === null ? Infinity : (this.rotation.maxsize || 100) * MIB;
      if (this.#bytes > 0 && this.#bytes + bytes > maxBytes) this.#rotate();
      fs.writeFileSync(this.#file, line);
      this.#bytes += bytes;
    } catch (thrown) {
      this.#report(thrown, line);
    }
  }

  /**
   * Reopens the log file at its configured path, for example after logrotate has renamed the old
   * file. Never throws.
   */
  reopen(): void {
    try {
      this.#open();
    } catch (thrown) {
      this.#report(thrown);
    }
  }

  #report(thrown: unknown, line = ''): void {
    if (process.stderr.writableLength > MAX_UNREAD_BYTES) return;
    process.stderr.write(`raftkv: ${this.path}: ${asError(thrown).message}\n${line}`);
  }

  #open(): void {
    const next = fs.openSync(this.path, 'a', 0o600);
    fs.closeSync(this.#file);
    this.#file = next;
    this.#bytes = fs.fstatSync(next).size;
  }

  #rotate(): void {
    const now = Date.now();
    const shownMs = this.rotation?.localtime
      ? now - new Date(now).getTimezoneOffset() * 60_000
      : now;
    const stamp = new Date(shownMs).toISOString().slice(0, -1).replaceAll(':', '-');
    const { dir, name, ext } = parse(this.path);
    // Another program may have renamed or removed the file.
    if (fs.existsSync(this.path)) fs.renameSync(this.path, join(dir, `${name}-${stamp}${ext}`));
    this.#open();
    this.cleaned = this.cleaned
      .then(() => this.#clean())
      .catch((thrown: unknown) => this.#report(thrown));
  }

  /**
   * Removes the rotated files that exceed the limits, and compresses the others if that is enabled.
   * If a crash has interrupted the compression of a file, the file is compressed again.
   */
  async #clean(): Promise<void> {
    const { maxage = 0, maxbackups = 0, compress } = this.rotation ?? {};
    const { dir, name, ext } = parse(resolve(this.path));
    const isOld = (file: string) =>
      STAMP.test(file) && file.replace(STAMP, '').replace(/\.gz$/, '') === `${name}-${ext}`;
    const newestFirst = fs.readdirSync(dir).filter(isOld).sort().reverse();
    const kept = [];
    for (const [position, file] of newestFirst.entries()) {
      const path = join(dir, file);
      const isOverAge = maxage > 0 && Date.now() - fs.statSync(path).mtimeMs > maxage * DAY;
      if (isOverAge || (maxbackups > 0 && position >= maxbackups)) fs.rmSync(path);
      else kept.push(path);
    }
    for (const path of kept) {
      if (!compress || path.endsWith('.gz')) continue;
      const compressed = fs.createWriteStream(`${path}.gz`, { mode: 0o600 });
      await pipeline(fs.createReadStream(path), createGzip(), compressed);
      fs.rmSync(path);
    }
  }
}

interface LogLine extends Record<string, unknown> {
  readonly level: string;
  readonly time: string;
  readonly member: string;
  readonly msg: string;
  readonly err?: { readonly message?: string; readonly stack?: string };
}

/** Writes lines such as `10:42:07.123 INFO  n1 became leader  term=3`. */
function humanReadable(stream: DestinationStream): DestinationStream {
  return { write: (line) => stream.write(formatLine(JSON.parse(line) as LogLine)) };
}

/**
 * Formats a log event as one line. If the event has an error, the stack trace follows that line,
 * except at the levels `info` and `warn`.
 */
export function formatLine({ level, time, member, msg, err, ...fields }: LogLine): string {
  const rest = Object.entries(fields).map(([name, value]) => ` ${name}=${plain(value)}`);
  const error = err === undefined ? '' : ` err=${plain(err.message ?? '')}`;
  const stack =
    err?.stack === undefined || level === 'info' || level === 'warn' ? '' : `${err.stack}\n`;
  return printableLines(
    `${time.slice(11, 23)} ${level.toUpperCase().padEnd(5)} ${member} ${msg} ` +
      `${rest.join('')}${error}\n${stack}`,
  );
}

function plain(value: unknown): string {
  return typeof value === 'string' && /^[^\s="]+$/.test(value) ? value : JSON.stringify(value);
}
