import { asError } from '../lib/errors.js';
import { CACHE_BYTES } from '../lib/limits.js';
import type { Gathered } from '../lib/parts.js';
import type { RangeRequest, TxnRequest } from '../rpc/generated/etcdserverpb.js';
import { Member } from '../rpc/generated/raftkv.store.js';
import { AlarmTable, decodeAlarmRecord } from './alarms.js';
import {
  type AuthListener,
  AuthStore,
  type AuthView,
  decodeAuthRecord,
  ROOT,
} from './auth/auth-store.js';
import { type CallerPermissions, callerPermissions } from './auth/caller-permissions.js';
import type { Credentials } from './auth/permissions.js';
import { ChangeLog } from './change-log.js';
import type { Command } from './commands.js';
import { Compaction } from './compaction.js';
import { asKvError } from './errors.js';
import { execute, type Tables } from './execute.js';
import { HashRead } from './hash.js';
import { decodeLeaseRecord, LeaseTable } from './lease-table.js';
import { loadIndex, loadState, loadTable, type StateRecord, stateWrite } from './load.js';
import { MemberTable } from './member-table.js';
import type { MemberRecord } from './members.js';
import { Mvcc } from './mvcc.js';
import type { KvStore, KvWrite, Revision } from './ports.js';
import { openRange, type SteppedRange } from './range.js';
import { type RangePart, readRangePart } from './range-parts.js';
import { RestoreTable } from './restore.js';
import type { ApplyOutcome } from './results.js';
import { RevisionStore } from './revision-store.js';
import type { ClusterSettings } from './settings.js';
import { StepBudget, type Steps } from './steps.js';
import { readTimeline, timelineFields, type TimelineRecord } from './timeline.js';
import { openReadOnlyTxn } from './txn.js';
import { costOfWrite, type Write, type WriteCost } from './txn-cost.js';

export interface KvStateMachineOptions {
  /** Size of the cache for values that were read from the store. */
  readonly cacheBytes?: number | undefined;
  /** See `Mvcc.maxReplyBytes`. */
  readonly maxReplyBytes?: number;
  /** See `loadIndex`. */
  readonly requireMemory?: ((bytes: number) => void) | undefined;
  /**
   * Called when a read or a write of the store has failed. It receives the store's error, and
   * returns the error to throw in its place.
   */
  readonly onDamage?: (error: Error) => Error;
}

/**
 * The replicated state machine: keys with their history, leases, users and roles, alarms and
 * members.
 *
 * It is deterministic: the same commands at the same indexes give the same state and the same
 * results on every member. All methods but open() and flush() are synchronous. Changes stay in
 * memory until flush(). After a crash they are applied again from the log.
 *
 * Invariant: the store records an applied index, and holds the effects of exactly the entries up to
 * and including that index. It never holds a partially applied command. After a failure that may
 * have left partial changes in memory, no flush begins.
 */
export class KvStateMachine {
  readonly #store: KvStore;
  readonly #mvcc: Mvcc;
  readonly #changes: ChangeLog;
  readonly #compaction: Compaction;
  readonly #members: MemberTable;
  readonly #tables: Tables;
  #appliedIndex: number;
  #appliedTerm: number;
  /** The applied index that was last written to the store. */
  #flushedIndex: number;
  readonly #onDamage: (error: Error) => Error;
  /** The budget for the current step of the command that is being applied. */
  readonly #budget = new StepBudget(0);
  /** The remaining steps of the command that is being applied, or null if there is none. */
  #applying: Steps<ApplyOutcome> | null = null;
  /**
   * Set when the state machine has failed or is closed. Then nothing may be written to the store.
   */
  #failure: Error | null = null;

  /**
   * Reads the whole store to build the index. The caller must close `store` after closing the state
   * machine.
   *
   * @throws the store's error if the store is damaged
   */
  static async open(store: KvStore, options: KvStateMachineOptions = {}): Promise<KvStateMachine> {
    const state = await loadState(store);
    const { index, chunks, bytes, largestBytes, attachments } = await loadIndex(
      store,
      options.requireMemory,
    );
    const leases = new LeaseTable(await loadTable(store, 'lease', decodeLeaseRecord), attachments);
    const storedMembers = await loadTable(store, 'member', (_key, record) => Member.decode(record));
    const timeline = readTimeline(state);
    const settings = { voters: state.voters, agreedVotersOption: state.agreedVotersOption };
    const members = new MemberTable(storedMembers, state.commandVersion, timeline, settings);
    const auth = new AuthStore(await loadTable(store, 'auth', decodeAuthRecord));
    const storedAlarms = await loadTable(store, 'alarm', decodeAlarmRecord);
    const alarms = new AlarmTable(storedAlarms, state.automaticRestore);
    const totals = { count: state.revisionRecords, bytes, largestBytes };
    const { cacheBytes = CACHE_BYTES, onDamage = (error: Error) => error } = options;
    const records = new RevisionStore(chunks, state.revision, totals, cacheBytes, onDamage);
    const mvcc = new Mvcc(
      index,
      records,
      leases,
      state.revision,
      state.compactRevision,
      options.maxReplyBytes,
    );
    const restore = new RestoreTable(
      state.upload,
      state.awaitsJump,
      state.timelineRestores,
      leases,
    );
    return new KvStateMachine(store, state, mvcc, { members, auth, alarms, restore }, onDamage);
  }

  /** Gives tests access to the private tables. No other code may call it. */
  static inspect(machine: KvStateMachine) {
    return { mvcc: machine.#mvcc, auth: machine.#tables.auth };
  }

  private constructor(
    store: KvStore,
    state: StateRecord,
    mvcc: Mvcc,
    tables: Tables,
    onDamage: (error: Error) => Error,
  ) {
    this.#onDamage = onDamage;
    this.#store = store;
    this.#mvcc = mvcc;
    this.#changes = new ChangeLog(mvcc);
    this.#compaction = new Compaction(mvcc, state.finishedCompactRevision);
    this.#members = tables.members;
    this.#tables = tables;
    this.#appliedIndex = this.#flushedIndex = state.appliedIndex;
    this.#appliedTerm = state.appliedTerm;
  }

  /** The index of the last applied log entry, or 0 if none has been applied. */
  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  get appliedTerm(): number {
    return this.#appliedTerm;
  }

  /**
   * The current revision. It is 1 before the first change, unless the store was created at a later
   * revision with `emptyStateAt`.
   */
  get revision(): number {
    return this.#mvcc.revision;
  }

  /** Reads below this revision fail. It is -1 before the first compaction. */
  get compactRevision(): number {
    return this.#mvcc.compactRevision;
  }

  /** The history of the keys. */
  get changes(): ChangeLog {
    this.#throwIfFailed();
    return this.#changes;
  }

  get liveKeys(): number {
    return this.#mvcc.index.liveKeys;
  }

  /** Counters for metrics. They start at 0 when the store is opened. */
  get counts(): Readonly<Mvcc['counts']> {
    return this.#mvcc.counts;
  }

  /**
   * Whether there is anything to flush. This is the case after an entry was applied, even if the
   * entry changed nothing, and after a compaction step has removed changes.
   */
  get hasChanges(): boolean {
    return this.#appliedIndex > this.#flushedIndex || this.pendingBytes > 0;
  }

  /**
   * The size of the unflushed changes, counting only the tables that can be large. The caller must
   * call flush() to keep this size bounded.
   */
  get pendingBytes(): number {
    const { records, leases } = this.#mvcc;
    const { auth, restore } = this.#tables;
    return records.pendingBytes + leases.pendingBytes + auth.pendingBytes + restore.pendingBytes;
  }

  /** The size of all keys with their history. The rest of the store is small in comparison. */
  get bytes(): number {
    return this.#mvcc.records.bytes;
  }

  /** See RevisionChunks.storedBytes. */
  storedBytes(from: Revision, to: Revision): number {
    return this.#mvcc.records.storedBytes(from, to);
  }

  /** See `Mvcc.memoryBytes`. */
  get memoryBytes(): number {
    return this.#mvcc.memoryBytes;
  }

  get leases(): Pick<LeaseTable, 'size' | 'find' | 'all' | 'onGranted' | 'granted' | 'removed'> {
    return this.#mvcc.leases;
  }

  /** The largest number of leases of any user to whom the per-user lease limit applies. */
  get mostLeasesPerUser(): number {
    const { auth } = this.#tables;
    if (!auth.isEnabled) return 0;
    let most = 0;
    for (const [user, count] of this.#mvcc.leases.countsByOwner) {
      if (user !== '' && !auth.hasRole(user, ROOT)) most = Math.max(most, count);
    }
    return most;
  }

  get auth(): AuthView & { listener: AuthListener | null } {
    return this.#tables.auth;
  }

  get alarms(): Pick<AlarmTable, 'list' | 'find' | 'has' | 'automaticRestore'> {
    return this.#tables.alarms;
  }

  /** The id of the restore in progress, which is also the id of its lease. */
  get restoreId(): bigint | undefined {
    return this.#tables.restore.upload?.id;
  }

  /** See StateRecord. */
  get awaitsJump(): boolean {
    return this.#tables.restore.awaitsJump;
  }

  /**
   * Whether an uploaded backup is waiting to replace the data, or the revision is about to jump. If
   * so, no further entry may be applied and nothing may be read. See RestoreTable.
   */
  get isRestoreDue(): boolean {
    return this.#tables.restore.isDue;
  }

  /**
   * Returns the permission checker for `caller`, or null if authentication is disabled or `caller`
   * is TRUSTED.
   */
  permissionsFor(caller: Credentials | null): CallerPermissions | null {
    return callerPermissions(this.#tables.auth, caller, this.#mvcc.leases);
  }

  /**
   * Sets the members of a new cluster. Must be called before the first command, and every member
   * must pass the same list.
   *
   * @throws Error when the store is not a new one
   */
  bootstrapMembers(records: readonly MemberRecord[]): void {
    if (this.#appliedIndex > 0 || this.#members.size > 0) {
      throw new Error('the initial members can be set only once, before the first command');
    }
    for (const record of records) this.#members.set(record);
  }

  /** The members of the cluster, sorted by id. */
  members(): readonly MemberRecord[] {
    return this.#members.list();
  }

  member(id: bigint): MemberRecord | undefined {
    return this.#members.get(id);
  }

  /** See MemberTable.commandVersion. */
  get commandVersion(): number {
    return this.#members.commandVersion;
  }

  get timeline(): TimelineRecord {
    return this.#members.timeline;
  }

  get settings(): ClusterSettings {
    return this.#members.settings;
  }

  /** Ids of removed members. They cannot be added again. */
  get removedMembers(): ReadonlySet<bigint> {
    return this.#members.removed;
  }

  /**
   * Applies a committed entry that contains no command, such as the first entry of a new leader.
   */
  applyNoop(index: number, term: number): void {
    this.#expectNext(index);
    this.#advance(index, term);
  }

  /**
   * Applies the committed entry at `index`, which must be the one after appliedIndex.
   *
   * If the command visits or changes more than `maxKeys` keys, this call runs only the first step
   * and returns null. The caller must then call continueApply() once per turn of the event loop,
   * until continueApply() returns the outcome. Meanwhile reads see the state before the command,
   * and the caller must not call flush().
   *
   * @throws Error when the state of this member is damaged. The member must stop
   */
  beginApply(index: number, term: number, command: Command, maxKeys: number): ApplyOutcome | null {
    this.#expectNext(index);
    const budget = this.#budget;
    budget.renew(maxKeys);
    let body: Buffer | Steps<Gathered>;
    try {
      body = execute(command, { index, term }, this.#mvcc, this.#tables, budget);
    } catch (error) {
      // Nothing needs to be rolled back. Only the steps of a command can fail after making a
      // change, and no step has run yet.
      const refusal = asKvError(error);
      if (refusal === null) {
        this.#failure ??= asError(error);
        throw error;
      }
      this.#advance(index, term);
      return refusal;
    }
    if (Buffer.isBuffer(body)) {
      this.#mvcc.commit();
      this.#advance(index, term);
      return { revision: this.#mvcc.revision, body };
    }
    this.#applying = this.#complete(body, index, term);
    return this.continueApply(maxKeys);
  }

  continueApply(maxKeys: number): ApplyOutcome | null {
    this.#throwIfFailed();
    if (this.#applying === null) throw new Error('no command is being applied');
    this.#budget.renew(maxKeys);
    return this.#applying.next().value ?? null;
  }

  /** Whether a command that takes several steps is still being applied. */
  get isApplying(): boolean {
    return this.#applying !== null;
  }

  /**
   * Whether the command being applied is changing which keys are attached to leases. Reads of a
   * lease's keys must wait until the command completes.
   */
  get isAttaching(): boolean {
    return this.isApplying && this.#mvcc.leases.isCommitting;
  }

  /**
   * Estimates what a write would cost now, so that the cost can be checked before the write is
   * proposed.
   */
  costOf(write: Write): WriteCost {
    return costOfWrite(this.#mvcc, write);
  }

  /**
   * Reads a range in steps, one in each turn of the event loop.
   *
   * @throws KvError KV_COMPACTED, KV_FUTURE_REVISION
   */
  openRange(request: RangeRequest): SteppedRange {
    this.#throwIfFailed();
    return openRange(this.#mvcc, request);
  }

  /** Empties the cache of large records that ranges have read. See `RevisionStore`. */
  forgetListed(): void {
    this.#mvcc.records.listedRecords.clear();
  }

  /** Reads the first part of a range. @throws KvError KV_COMPACTED, KV_FUTURE_REVISION */
  rangePart(request: RangeRequest): RangePart {
    this.#throwIfFailed();
    return readRangePart(this.#mvcc, request);
  }

  /** Executes a read-only transaction in steps, like openRange(). */
  openTxn(request: TxnRequest): SteppedRange {
    this.#throwIfFailed();
    return openReadOnlyTxn(this.#mvcc, request);
  }

  /**
   * Hashes the keys in steps, like openRange().
   * @param revision 0 means the current revision
   * @throws KvError KV_COMPACTED, KV_FUTURE_REVISION
   */
  openHash(revision: number): HashRead {
    this.#throwIfFailed();
    return new HashRead(this.#mvcc, revision);
  }

  /**
   * Runs one step of the compaction: reads up to `maxKeys` keys and removes up to `maxKeys`
   * revisions. The next flush writes the removals. Does nothing if an open range read or hash
   * computation still needs the revisions, or if a command is being applied.
   *
   * @returns whether work remains
   */
  compactionStep(maxKeys: number): boolean {
    this.#throwIfFailed();
    if (!this.isApplying) this.#compaction.step(maxKeys);
    return this.#compaction.hasWork;
  }

  get compaction(): Readonly<Pick<Compaction, 'hasWork' | 'finished' | 'flushed'>> {
    return this.#compaction;
  }

  /**
   * Writes all pending changes and the applied index in one synced batch. Changes that are applied
   * meanwhile go into the next batch. Must not be called between the steps of beginApply() and
   * continueApply().
   *
   * @throws the store's error if the write fails. The member must then stop, and every later flush
   *   fails too
   */
  async flush(): Promise<void> {
    this.#throwIfFailed();
    if (this.isApplying) {
      throw new Error('a command is being applied, so its changes must not be written yet');
    }
    const state = this.#currentState();
    const batch = this.#mvcc.records.takeBatch();
    const { members, auth, alarms, restore } = this.#tables;
    const tables = [members, this.#mvcc.leases, auth, alarms, restore];
    const others = tables.flatMap((table) => table.takeWrites());
    try {
      await this.#store.write(joined(batch.writes, others, [stateWrite(state)]));
    } catch (error) {
      const reported = this.#onDamage(asError(error));
      this.#failure ??= reported;
      throw reported;
    }
    this.#flushedIndex = state.appliedIndex;
    this.#mvcc.records.flushed(batch);
    this.#compaction.onFlushed(state.finishedCompactRevision);
  }

  /**
   * Discards all changes that are not flushed.
   *
   * @param reason the error that later calls throw
   */
  close(reason?: Error): void {
    this.#failure = reason ?? this.#failure ?? new Error('the state machine is closed');
    this.#applying = null;
    this.#mvcc.records.clearCache();
  }

  *#complete(steps: Steps<Gathered>, index: number, term: number): Steps<ApplyOutcome> {
    try {
      const outcome = yield* this.#mvcc.commitOrRollBack(steps, this.#budget);
      this.#advance(index, term);
      return outcome;
    } catch (error) {
      // Some of the command's changes remain in memory, so nothing may be flushed from now on.
      this.#failure ??= asError(error);
      throw error;
    } finally {
      this.#applying = null;
    }
  }

  #currentState(): StateRecord {
    const { upload, awaitsJump, jumpRevision } = this.#tables.restore;
    return {
      appliedIndex: this.#appliedIndex,
      appliedTerm: this.#appliedTerm,
      revision: jumpRevision || this.#mvcc.revision,
      compactRevision: jumpRevision || this.#mvcc.compactRevision,
      finishedCompactRevision: this.#compaction.finished,
      revisionRecords: this.#mvcc.records.count,
      commandVersion: this.#members.commandVersion,
      ...timelineFields(this.timeline),
      ...this.settings,
      upload,
      awaitsJump,
      automaticRestore: this.#tables.alarms.automaticRestore,
    };
  }

  #expectNext(index: number): void {
    this.#throwIfFailed();
    if (index === this.#appliedIndex + 1) return;
    throw new Error(`entry ${index} cannot be applied after entry ${this.#appliedIndex}`);
  }

  #throwIfFailed(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  #advance(index: number, term: number): void {
    this.#appliedIndex = index;
    this.#appliedTerm = term;
    this.#tables.restore.endWithLease();
  }
}

function* joined(...parts: readonly Iterable<KvWrite>[]): Iterable<KvWrite> {
  for (const part of parts) yield* part;
}
