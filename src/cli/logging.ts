import * as fs from 'node:fs';
import { dirname, join, parse, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import pino, { type DestinationStream } from 'pino';
import { ConfigError } from '../config/errors.js';
import { DAY, type LogRotation } from '../config/option.js';
import { isStream, type ServerConfig } from '../config/server-config.js';
import { asError } from '../lib/errors.js';
import type { Logger } from '../lib/logger.js';

type LoggingConfig = Pick<
  ServerConfig,
  'name' | 'logLevel' | 'logFormat' | 'logOutputs' | 'enableLogRotation' | 'logRotation'
>;

/** Creates the logger of the server. @throws ConfigError when a file cannot be opened. */
export function openLogger(config: LoggingConfig): Logger {
  const rotation = config.enableLogRotation ? config.logRotation : null;
  const streams = [...new Set(config.logOutputs)].map((name) => {
    const stream = openOutput(name, rotation);
    return {
      level: config.logLevel,
      stream: config.logFormat === 'console' ? humanReadable(stream) : stream,
    };
  });
  return pino(
    {
      level: config.logLevel,
      base: { member: config.name },
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    pino.multistream(streams),
  );
}

/**
 * Opens a log output. The output writes synchronously, because the last messages before a crash are
 * the most important ones.
 */
function openOutput(name: string, rotation: LogRotation | null): DestinationStream {
  // For the output `systemd/journal`, etcd writes to the journal directly. We write to stderr,
  // which systemd collects.
  if (isStream(name)) return standardStream(name === 'stdout' ? 1 : 2);
  try {
    const file = new LogFile(name, rotation);
    process.on('SIGHUP', () => file.reopen());
    return file;
  } catch (thrown) {
    throw new ConfigError(`--log-outputs ${name}: ${asError(thrown).message}; use a writable file`);
  }
}

/**
 * Returns a stream for stdout or stderr that drops the lines that it cannot write, for example
 * after the terminal was closed. After an error, the stream opens a new pino destination, because
 * the failed destination would keep all unwritten lines in memory.
 */
function standardStream(descriptor: 1 | 2): DestinationStream {
  const open = (): DestinationStream =>
    pino.destination({ dest: descriptor, sync: true }).once('error', () => (stream = open()));
  let stream = open();
  return { write: (line) => stream.write(line) };
}

const MIB = 1024 * 1024;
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
  return (
    `${time.slice(11, 23)} ${level.toUpperCase().padEnd(5)} ${member} ${msg} ` +
    `${rest.join('')}${error}\n${stack}`
  );
}

function plain(value: unknown): string {
  return typeof value === 'string' && /^[^\s="]+$/.test(value) ? value : JSON.stringify(value);
}
