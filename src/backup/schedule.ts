import type { BackupPlan } from '../config/backups.js';
import type { Clock } from '../lib/clock.js';
import { asError } from '../lib/errors.js';
import type { Logger } from '../lib/logger.js';
import { onAbort } from '../lib/on-abort.js';
import type { Backup } from './format/writer.js';
import {
  backupsOfSeries,
  type BackupStore,
  formatBackupName,
  obsoleteBackups,
  type ScheduledBackup,
  seriesOf,
  UnverifiedBackupError,
} from './stores/store.js';

/** The store is listed, and a failed backup is retried, after this time or a shorter interval. */
const CHECK_MS = 60_000;
const PUBLICATION_POLL_MS = 100;
/** A member waits for a part of the interval, within these limits, for one whose turn it is. */
const GRACE_PART = 0.2;
const MIN_GRACE_MS = 5_000;
const MAX_GRACE_MS = 600_000;

/** src/metrics/metrics.ts gives these values their names. */
export interface BackupCounts {
  completed: number;
  failed: number;
  /** Start of the latest backup of any member, in milliseconds since 1970. Null: no backup. */
  latestTime: number | null;
  latestBytes: number;
}

export interface BackupPorts {
  readonly clock: Clock;
  /** In milliseconds since 1970, for file names. */
  readonly wallClock: () => number;
  readonly logger: Logger;
  /** @param signal cancels its requests */
  readonly openStore: (signal: AbortSignal) => Promise<BackupStore>;
}

/** What the schedule uses of a member. */
export interface BackupMember {
  readonly clusterId: bigint;
  readonly timelineId: bigint;
  readonly isLeader: boolean;
  readonly isPublished: boolean;
  readonly hasCorruptAlarm: boolean;
  readonly dataBytes: number;
  readonly auth: { readonly view: { readonly isEnabled: boolean } };
  linearizableRead(): Promise<void>;
  openBackup(): Promise<Backup>;
}

/**
 * Writes backups on a schedule. The members agree through the store alone: the one that has written
 * the latest backup writes the next. If it is late, the leader steps in, and after that any member.
 * So a store gets one backup in each interval, however many members share it, and restarts and
 * elections do not change the schedule. If two members do write at once, both backups are valid.
 */
export class ScheduledBackups {
  readonly counts: BackupCounts = { completed: 0, failed: 0, latestTime: null, latestBytes: 0 };
  readonly #stopping = new AbortController();
  readonly #graceMs: number;
  readonly #startTime: number;
  #running: Promise<number> | null = null;
  /** The latest backup of this process. */
  #written: ScheduledBackup | null = null;
  /** Authentication was off when it began. */
  #isWrittenWithoutAuth = false;
  /** The uploads since `#written` that could not be read back. The store may still list them. */
  readonly #unverified = new Set<string>();
  /** Clock reading (ms). Each of those doubles the pause: a bucket may keep all of them. */
  #pausedUntil = -Infinity;

  constructor(
    private readonly member: BackupMember,
    private readonly name: string,
    readonly plan: BackupPlan,
    private readonly ports: BackupPorts,
  ) {
    this.#graceMs = Math.min(Math.max(GRACE_PART * plan.intervalMs, MIN_GRACE_MS), MAX_GRACE_MS);
    this.#startTime = ports.wallClock();
  }

  start(): void {
    void this.#run();
  }

  /** Cancels a running backup. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#running;
  }

  get #series(): string {
    return seriesOf(this.member.clusterId, this.member.timelineId);
  }

  /** Runs until `stop`. Never rejects. */
  async #run(): Promise<void> {
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      this.#running = this.#backUpIfDue();
      const waitMs = Math.min(await this.#running, CHECK_MS, this.plan.intervalMs);
      await this.ports.clock.sleep(waitMs, signal);
    }
  }

  /** Returns the time until the next backup of this member may be due. Never rejects. */
  async #backUpIfDue(): Promise<number> {
    const { clock, wallClock, logger, openStore } = this.ports;
    try {
      // Before its publication, a member may not know its timeline, which is part of the names.
      while (!this.member.isPublished) {
        await this.#requireCurrentData();
        await clock.sleep(PUBLICATION_POLL_MS);
      }
      const store = await openStore(this.#stopping.signal);
      const files = ((await store.list()) ?? []).filter(({ name }) => !this.#unverified.has(name));
      const backups = backupsOfSeries(files, this.#series);
      const dueInMs = this.#dueTime(this.#recordLatest(backups)) - wallClock();
      const waitMs = Math.max(dueInMs, this.#pausedUntil - clock.now());
      if (waitMs > 0) return waitMs;
      const written = await this.#write(store);
      await this.#prune(store, backups, written);
      return Math.max(0, this.#dueTime(written) - wallClock());
    } catch (thrown) {
      if (this.#stopping.signal.aborted) return 0;
      this.counts.failed++;
      const fields = { err: asError(thrown), directory: this.plan.directory };
      logger.error(fields, 'backup failed, retrying later');
      return Infinity;
    }
  }

  /** Returns the latest backup. One with a time in the future must not stop the schedule. */
  #recordLatest(backups: readonly ScheduledBackup[]): ScheduledBackup | undefined {
    const limit = this.ports.wallClock() + this.#graceMs;
    // Not every store lists a new file at once.
    const latest = [...backups, ...(this.#written ? [this.#written] : [])]
      .filter(({ time }) => time <= limit)
      .sort((a, b) => a.time - b.time || Number(a.member > b.member) - Number(a.member < b.member))
      .at(-1);
    this.counts.latestTime = latest?.time ?? null;
    this.counts.latestBytes = latest?.sizeBytes ?? 0;
    return latest;
  }

  #dueTime(latest: ScheduledBackup | undefined): number {
    const followerMs = this.member.isLeader ? 0 : this.#graceMs;
    if (latest === undefined) return this.#startTime + followerMs;
    // A new cluster writes its first backup before it has users. It must not return from that one.
    const isOwn = latest.name === this.#written?.name;
    if (isOwn && this.#isWrittenWithoutAuth && this.member.auth.view.isEnabled) return latest.time;
    const lateMs = latest.member === this.name ? 0 : this.#graceMs + followerMs;
    return latest.time + this.plan.intervalMs + lateMs;
  }

  async #write(store: BackupStore): Promise<ScheduledBackup> {
    const { clock, wallClock, logger } = this.ports;
    const begunAt = clock.now();
    // As in the name, so that all members compute the same times.
    const time = Math.floor(wallClock() / 1000) * 1000;
    await this.#requireCurrentData();
    const isWithoutAuth = !this.member.auth.view.isEnabled;
    const backup = await this.member.openBackup();
    const { revision } = backup;
    const named = { member: this.name, time, series: this.#series, revision };
    const name = formatBackupName(named) + store.suffix;
    try {
      const sizeBytes = await store.write(name, this.#chunksOf(backup), this.member.dataBytes);
      this.#written = { ...named, name, sizeBytes, modifiedTime: time };
      this.#isWrittenWithoutAuth = isWithoutAuth;
      this.#unverified.clear();
      this.#recordLatest([]);
      this.counts.completed++;
      const durationMs = Math.round(clock.now() - begunAt);
      logger.info(
        { path: store.locationOf(name), revision, sizeBytes, durationMs },
        'wrote backup',
      );
      return this.#written;
    } catch (thrown) {
      if (thrown instanceof UnverifiedBackupError) {
        const pauseMs = CHECK_MS * 2 ** this.#unverified.size;
        this.#pausedUntil = clock.now() + Math.min(pauseMs, this.plan.intervalMs);
        this.#unverified.add(name);
      }
      throw thrown;
    } finally {
      await backup.close();
    }
  }

  /** Backups of other series stay: after a restore, they are all that is left of the past. */
  async #prune(
    store: BackupStore,
    earlier: readonly ScheduledBackup[],
    written: ScheduledBackup,
  ): Promise<void> {
    const { retention } = this.plan;
    const files = obsoleteBackups(earlier, written, retention).map(({ name }) => name);
    for (const name of files) await store.remove(name);
    if (files.length > 0) this.ports.logger.info({ files }, 'removed old backups');
  }

  /**
   * A member without a leader may have old data or none, and its backups would replace good ones.
   * So would those of a member whose data differ from the others'.
   */
  async #requireCurrentData(): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      // A stop does not wait for the timeout of the read.
      const forget = onAbort(this.#stopping.signal, () =>
        reject(new Error('the member is stopping')),
      );
      const onFailure = (cause: unknown) => {
        reject(
          new Error('no leader has confirmed that this member is up to date; see `raftkv status`', {
            cause,
          }),
        );
      };
      void this.member.linearizableRead().then(resolve, onFailure).finally(forget);
    });
    if (this.member.hasCorruptAlarm) {
      throw new Error(
        'the alarm CORRUPT is active; see docs/how-to/runbooks.md, "Members that differ"',
      );
    }
  }

  async *#chunksOf(backup: Backup): AsyncGenerator<Buffer, void> {
    for (let chunk = await backup.nextChunk(); chunk !== null; chunk = await backup.nextChunk()) {
      this.#stopping.signal.throwIfAborted();
      yield chunk;
    }
  }
}
