import { admitForwardedCommand, type Command, CommandKind, decodeCommand } from '../kv/commands.js';
import { DamagedStoreError, KvError } from '../kv/errors.js';
import type { ApplyOutcome } from '../kv/results.js';
import type { KvStateMachine } from '../kv/state-machine.js';
import { exponentialBounds, OutcomeHistograms } from '../lib/histogram.js';
import { LimitedLog, type Logger } from '../lib/logger.js';
import type { Configuration, Entry, LogIndex, MemberId, SnapshotMarker } from '../raft/messages.js';
import type { Clock, IncomingSnapshot, OutgoingSnapshot, StateMachine } from '../raft/ports.js';
import { DamageError } from '../storage/errors.js';
import type { Backup } from './api.js';
import { DEFAULT_SLOW_APPLY_MS } from './options.js';
import type { PendingProposals } from './proposals.js';
import { metricNameOf } from './request-durations.js';
import type { WatchHub } from './watches/hub.js';

/** The most bytes of applied changes that are not flushed yet. Beyond it the applier waits for the disk. */
export const MAX_UNFLUSHED_BYTES = 64 * 1024 * 1024;

/** The most bytes of results in one turn of the event loop. Small commands can have large results. */
const MAX_TURN_BYTES = 16 * 1024 * 1024;

/** How long commands are applied in one turn of the event loop, in ms. */
export const MAX_TURN_MS = 20;

/** Keys that a command visits or changes in one turn of the event loop. A larger one continues in the next turns. */
export const APPLY_STEP_KEYS = 5000;

/** Connects consensus with the state machine: applies committed entries, and returns their results to the pending proposals. */
export class ReplicatedState implements StateMachine {
  #kv: KvStateMachine;
  /** The last one that was reported. */
  #commandVersion: number;
  /** Called after each command that has changed the list of members. The argument is null after a snapshot was installed. */
  onMembers: (command: Command | null) => void = () => {};
  /** Called when the command version of the cluster has increased. If it throws, the member stops. */
  onCommandVersion: (version: number) => void = () => {};
  /** Called for each committed command that was ignored because not all members understand it. */
  onIgnoredCommand: (index: LogIndex, reason: KvError) => void = () => {};
  /** Reads that wait until a snapshot is installed; null while none is being installed. */
  #waitingReads: ((kv: KvStateMachine) => void)[] | null = null;
  /** The store is damaged and closed. Consensus uses this index as the applied index until a snapshot is installed. */
  #damagedAt: LogIndex | null;
  /** Flushes and installations, one at a time. */
  #lastStep: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly store: StateStore,
    private readonly pending: PendingProposals,
    private readonly waiters: AppliedWaiters,
    private readonly watches: WatchHub,
    readonly slowApplies: SlowApplies,
    private readonly clock: Pick<Clock, 'now' | 'defer'>,
    private readonly maxUnflushedBytes = MAX_UNFLUSHED_BYTES,
    private readonly applyStepKeys = APPLY_STEP_KEYS,
  ) {
    this.#kv = store.kv;
    this.#commandVersion = store.kv.commandVersion;
    this.#damagedAt = store.damagedAt;
  }

  get kv(): KvStateMachine {
    return this.#kv;
  }

  /** A snapshot is being installed, or is needed because the store is damaged. Until then nothing can be read, flushed or compacted. */
  get isInstalling(): boolean {
    return this.#waitingReads !== null || this.isDamaged;
  }

  get isDamaged(): boolean {
    return this.#damagedAt !== null;
  }

  /** Closes the damaged store. Until a snapshot is installed, all reads fail with `reason`. */
  giveUp(reason: Error): void {
    this.#damagedAt = this.lastApplied;
    this.#kv.close(reason);
    this.watches.onInstalling();
  }

  /** Calls `run` now, or after the installation of a snapshot that is under way. */
  read(run: (kv: KvStateMachine) => void): void {
    if (this.#waitingReads) this.#waitingReads.push(run);
    else run(this.#kv);
  }

  get lastApplied(): LogIndex {
    return this.#damagedAt ?? this.#kv.appliedIndex;
  }

  admitProposal(payload: Buffer, origin: MemberId): Buffer {
    return admitForwardedCommand(payload, origin);
  }

  apply(entries: readonly Entry[]): void | Promise<void> {
    try {
      return this.#applyAll(entries)?.catch((error: unknown) => this.#throwUnlessDamaged(error));
    } catch (error) {
      this.#throwUnlessDamaged(error);
    }
  }

  /** Ignores errors that the damage has caused: the snapshot will contain what was not applied. */
  #throwUnlessDamaged(error: unknown): void {
    if (!this.isDamaged) throw error;
  }

  #applyAll(entries: readonly Entry[]): void | Promise<void> {
    this.slowApplies.begin();
    const end = this.clock.now() + MAX_TURN_MS;
    let resultBytes = 0;
    for (const [place, entry] of entries.entries()) {
      const bytes = this.#beginOne(entry);
      if (bytes === null) {
        this.waiters.onApplied(this.#kv.appliedIndex); // reads of the entries before it need not wait
        return this.#continueOne(entry, entries.slice(place + 1));
      }
      resultBytes += bytes;
      if (place === entries.length - 1) break;
      const isTooMuch = resultBytes >= MAX_TURN_BYTES || this.#kv.pendingBytes >= this.maxUnflushedBytes;
      if (isTooMuch) return this.#applyAfter(this.flush(), entries.slice(place + 1));
      if (this.clock.now() >= end) return this.#applyAfter(this.#nextTurn(), entries.slice(place + 1));
    }
    this.waiters.onApplied(this.#kv.appliedIndex);
    if (this.#kv.pendingBytes >= this.maxUnflushedBytes) return this.flush();
  }

  async #applyAfter(pause: Promise<void>, rest: readonly Entry[]): Promise<void> {
    this.waiters.onApplied(this.#kv.appliedIndex);
    await pause;
    await this.#applyAll(rest);
  }

  #nextTurn(): Promise<void> {
    return new Promise((resume) => this.clock.defer(resume));
  }

  /** @returns bytes of the result; null: the command is large, and not applied completely yet */
  #beginOne(entry: Entry): number | null {
    if (entry.payload.length === 0) {
      this.#kv.applyNoop(entry.index, entry.term);
      this.pending.onApplied(entry, null, null);
      return 0;
    }
    const command = decodeOrRefuse(entry.payload);
    if (command instanceof KvError) {
      // Every member ignores it. If they stopped instead, they would stop at each start again.
      this.#kv.applyNoop(entry.index, entry.term);
      this.pending.onApplied(entry, null, null);
      this.onIgnoredCommand(entry.index, command);
      return 0;
    }
    const outcome = this.#kv.beginApply(entry.index, entry.term, command, this.applyStepKeys);
    return outcome === null ? null : this.#onApplied(entry, command, outcome);
  }

  /** Applies the rest of a large command. Heartbeats, health checks and reads are answered between its steps. */
  async #continueOne(entry: Entry, rest: readonly Entry[]): Promise<void> {
    let outcome: ApplyOutcome | null = null;
    while (outcome === null) {
      await this.#nextTurn();
      outcome = this.#kv.continueApply(this.applyStepKeys);
    }
    this.#onApplied(entry, decodeCommand(entry.payload), outcome);
    this.waiters.onApplied(this.#kv.appliedIndex);
    if (this.#kv.pendingBytes >= this.maxUnflushedBytes) await this.flush();
    // A flush that waits for the end of the command runs now. Otherwise large commands in a row would delay it, and with it snapshots.
    await this.#nextTurn();
    if (rest.length > 0) await this.#applyAll(rest);
  }

  /** @returns bytes of the result */
  #onApplied(entry: Entry, command: Command, outcome: ApplyOutcome): number {
    this.pending.onApplied(entry, command, outcome);
    this.watches.onApplied();
    this.slowApplies.onApplied(entry.index, command, outcome);
    if (command.kind === CommandKind.changeMember || command.kind === CommandKind.publishMember)
      this.onMembers(command);
    this.#checkCommandVersion();
    if (!(outcome instanceof KvError)) return outcome.body.length;
    if (outcome.code === 'KV_NOT_CAPABLE') this.onIgnoredCommand(entry.index, outcome);
    return 0;
  }

  #checkCommandVersion(): void {
    const { commandVersion } = this.#kv;
    if (commandVersion <= this.#commandVersion) return;
    this.#commandVersion = commandVersion;
    this.onCommandVersion(commandVersion);
  }

  /** Makes everything applied so far durable, in one batch with the applied index. */
  flush(): Promise<void> {
    return this.#inOrder(() => this.#flush()).catch((error: unknown) => this.#throwUnlessDamaged(error));
  }

  /** Waits for the end of a large command, because a part of its changes must not be written. */
  async #flush(): Promise<void> {
    while (this.#kv.isApplying) await this.#nextTurn();
    await this.#kv.flush({ sync: true });
  }

  async persist(): Promise<{ readonly index: LogIndex; readonly term: number }> {
    const { appliedIndex: index, appliedTerm: term } = this.#kv;
    await this.flush();
    return this.isDamaged ? { index: 0, term: 0 } : { index, term };
  }

  openSnapshot(configurationAt: (index: LogIndex) => Configuration): Promise<OutgoingSnapshot> {
    return this.#inOrder(async () => {
      await this.#flush();
      return this.store.openSnapshot(configurationAt);
    });
  }

  openBackup(): Promise<Backup> {
    return this.#inOrder(async () => {
      while (this.#kv.isApplying) await this.#nextTurn();
      // The flush takes the changes in this turn, so the store has exactly this size afterwards.
      const { bytes } = this.#kv;
      await this.#kv.flush({ sync: true });
      return this.store.openBackup(bytes);
    });
  }

  receiveSnapshot(): Promise<IncomingSnapshot> {
    return this.store.receiveSnapshot();
  }

  installSnapshot(marker: SnapshotMarker): Promise<void> {
    return this.#inOrder(async () => {
      this.#waitingReads = [];
      this.watches.onInstalling();
      this.#kv.close();
      try {
        const installed = await this.store.installSnapshot();
        if (installed.appliedIndex !== marker.index) {
          throw new Error(
            `the snapshot holds entries through ${installed.appliedIndex}, its marker says ${marker.index}`,
          );
        }
        installed.leases.onGranted = this.#kv.leases.onGranted;
        installed.auth.listener = this.#kv.auth.listener;
        this.#kv = installed;
        this.#damagedAt = null;
        this.pending.onSnapshot();
        this.watches.onInstalled(installed);
        // A skipped entry may have revoked any of them.
        installed.auth.listener?.onTokensRevoked(null);
        installed.auth.listener?.onChanged();
      } finally {
        const waiting = this.#waitingReads;
        this.#waitingReads = null;
        for (const run of waiting) run(this.#kv); // after a failure the closed store rejects them
      }
      this.waiters.onApplied(this.#kv.appliedIndex);
      this.onMembers(null);
      this.#checkCommandVersion();
    });
  }

  #inOrder<T>(step: () => Promise<T>): Promise<T> {
    const result = this.#lastStep.then(step);
    this.#lastStep = result.catch(() => undefined); // the caller of the step receives the error
    return result;
  }
}

function decodeOrRefuse(payload: Buffer): Command | KvError {
  try {
    return decodeCommand(payload);
  } catch (thrown) {
    if (thrown instanceof KvError) return thrown;
    throw thrown;
  }
}

/** The state machine with its store. A snapshot replaces both. */
export interface StateStore {
  readonly kv: KvStateMachine;
  /** If the store was found damaged, and `kv` is empty: the index that counts as applied until a snapshot is installed. Else null. */
  readonly damagedAt: LogIndex | null;
  /** Called with the error of a failed read or write. Returns the error for the caller. */
  onDamage: (error: Error) => Error;
  /** Opens a snapshot of the flushed data. The snapshot contains its index. */
  openSnapshot(configurationAt: (index: LogIndex) => Configuration): Promise<OutgoingSnapshot>;
  /** Opens a backup of the flushed data. @param recordBytes their size, see KvStateMachine.bytes */
  openBackup(recordBytes: number): Backup;
  receiveSnapshot(): Promise<IncomingSnapshot>;
  /** Replaces the store by the received one, and opens the state machine on it. */
  installSnapshot(): Promise<KvStateMachine>;
  sizeBytes(): Promise<number>;
  /** Free space on the disk. */
  freeBytes(): Promise<number>;
  /** Returns the space of removed data to the file system. Reads and writes continue. */
  compact(): Promise<void>;
}

/** Whether the error means that files or records are damaged. A snapshot of another member can replace them. */
export function isDamage(error: unknown): error is DamageError | DamagedStoreError {
  return error instanceof DamageError || error instanceof DamagedStoreError;
}

/** How a wait ended. */
export type WaitEnd = 'applied' | 'late' | 'stopped';

interface Waiter {
  readonly index: number;
  /** Clock reading (ms). */
  readonly deadline: number;
  readonly resume: (end: WaitEnd) => void;
}

/** Reads that wait until the state machine has applied their read index. */
export class AppliedWaiters {
  #waiting: Waiter[] = [];
  #isClosed = false;

  get size(): number {
    return this.#waiting.length;
  }

  add(waiter: Waiter): void {
    if (this.#isClosed) waiter.resume('stopped');
    else this.#waiting.push(waiter);
  }

  onApplied(index: number): void {
    this.#release((waiter) => waiter.index <= index, 'applied');
  }

  expire(now: number): void {
    this.#release((waiter) => waiter.deadline <= now, 'late');
  }

  failAll(): void {
    this.#isClosed = true;
    this.#release(() => true, 'stopped');
  }

  /** Accepts waiters again after `failAll`. */
  reopen(): void {
    this.#isClosed = false;
  }

  #release(isDue: (waiter: Waiter) => boolean, end: WaitEnd): void {
    if (!this.#waiting.some(isDue)) return;
    const due = this.#waiting.filter(isDue);
    this.#waiting = this.#waiting.filter((waiter) => !isDue(waiter));
    for (const waiter of due) waiter.resume(end);
  }
}

const NAMES: ReadonlyMap<number, string> = new Map(Object.entries(CommandKind).map(([name, kind]) => [kind, name]));

/** Measures how long commands take to apply. Counts and logs those that took too long. */
export class SlowApplies {
  /** Since the member started. */
  count = 0;
  /** In seconds, with the buckets of etcd. Includes the reply to the client, and the notification of watches. */
  readonly durations = new OutcomeHistograms(exponentialBounds(0.0001, 2, 20));
  readonly #log: LimitedLog;
  #begunAt = 0;

  /** @param expectedMs see `--warning-apply-duration` */
  constructor(
    private readonly clock: Clock,
    logger: Logger,
    private readonly expectedMs = DEFAULT_SLOW_APPLY_MS,
  ) {
    this.#log = new LimitedLog(logger, () => clock.now());
  }

  /** Called before the first of several commands is applied. */
  begin(): void {
    this.#begunAt = this.clock.now();
  }

  /** Called after each command. It reads the clock once per command. */
  onApplied(index: number, command: Command, outcome: ApplyOutcome): void {
    const now = this.clock.now();
    const durationMs = now - this.#begunAt;
    this.#begunAt = now;
    const hasSucceeded = !(outcome instanceof KvError) || outcome.code === 'KV_COMPACTED'; // as in etcd
    this.durations.observe(metricNameOf(command.kind, command.request), hasSucceeded, durationMs / 1000);
    if (durationMs > this.expectedMs) this.#report(index, durationMs, command, outcome);
  }

  #report(index: number, durationMs: number, command: Command, outcome: ApplyOutcome): void {
    this.count++;
    const name = NAMES.get(command.kind) ?? String(command.kind);
    const result = outcome instanceof KvError ? { error: outcome.message } : { responseBytes: outcome.body.length };
    const { expectedMs } = this;
    const fields = { command: name, index, durationMs, expectedMs, requestBytes: command.request.length, ...result };
    this.#log.warn(name, fields, 'apply request took too long');
  }
}
