import { completeRestore } from '../backup/format/uploaded.js';
import { type Backup, backupChunks } from '../backup/format/writer.js';
import { loadState } from '../kv/load.js';
import type { KvStore } from '../kv/ports.js';
import { KvStateMachine, type KvStateMachineOptions } from '../kv/state-machine.js';
import { asError } from '../lib/errors.js';
import type { Logger } from '../lib/logger.js';
import { SnapshotExpiredError } from '../raft/errors.js';
import type { RaftLog } from '../raft/log.js';
import type { Configuration, LogIndex, SnapshotMarker } from '../raft/messages.js';
import type { IncomingSnapshot, OutgoingSnapshot } from '../raft/ports.js';
import { damageFile, type Disk, kvDatabase } from '../storage/disk.js';
import { DamageError, isDamage, retryIfDamaged, SnapshotStreamError } from '../storage/errors.js';
import { KvStoreOnDisk, type KvView } from '../storage/kv-store.js';
import { snapshotChunks, SnapshotWriter } from '../storage/snapshot.js';
import { MemberError } from './errors.js';
import { OpenView, OpenViews } from './space/open-views.js';

type Chunks = Pick<Backup, 'nextChunk' | 'close'>;

const unavailable = () =>
  new MemberError('MEMBER_DATA_UNAVAILABLE', 'the data of this member is being replaced');

function backupExpired(reason: string): MemberError {
  return new MemberError(
    'MEMBER_BACKUP_EXPIRED',
    `the backup was aborted because ${reason}; start the backup again`,
  );
}

export const NO_DATA: KvStore = {
  get: () => undefined,
  write: () => Promise.reject(unavailable()),
  async *scan() {},
};

/**
 * Checks that a received snapshot has the expected index and term. This must happen before the log
 * switches to the snapshot, because the switch cannot be undone.
 */
async function checkPosition(store: KvStore, { index, term }: SnapshotMarker): Promise<void> {
  const { appliedIndex, appliedTerm } = await loadState(store);
  if (appliedIndex === index && appliedTerm === term) return;
  const found = `the snapshot ends with entry ${appliedIndex} of term ${appliedTerm}`;
  throw new SnapshotStreamError(`${found}, but its marker names entry ${index} of term ${term}`);
}

/**
 * The state machine with its database. A snapshot replaces both when the member joins, lags behind
 * or has damaged data. The snapshot is written to a new database, which is called the next
 * generation. A single write to the Raft log (RaftStore.install) then makes that generation the
 * current one.
 *
 * Invariant: the database that the log names as current is never removed, and no snapshot is
 * written into it. So a crash during a replacement leaves the old key space or the new one, never a
 * mixture.
 */
export class KeySpace {
  /**
   * Damage that was found while the key space was being opened, or that an earlier run recorded.
   * Until a snapshot is installed, `kv` is empty and rejects reads, and the log counts as applied
   * up to `index`.
   */
  damage: { readonly error: Error; readonly index: LogIndex } | null = null;
  /** Called when a read finds damage while the member is running. The member must stop. */
  onDamage: (error: MemberError) => void = () => {};
  readonly views = new OpenViews();
  /**
   * Resolves when the damage that a read found has been recorded on disk. Null if no damage was
   * found. The process must not exit before this promise resolves, because the next start may not
   * find the damage by itself, for example if the damage is in one of LevelDB's Bloom filters.
   */
  damageRecorded: Promise<void> | null = null;
  #store: KvStoreOnDisk | null = null;

  constructor(
    private readonly disk: Disk,
    private generation: number,
    public kv: KvStateMachine,
    private readonly logger: Logger,
    private readonly kvOptions: KvStateMachineOptions,
  ) {}

  /**
   * If damage was recorded, writes a snapshot of the member's own database into a new database.
   * This copying verifies every record, and builds the filters and indexes of LevelDB again.
   *
   * The member tries to make this copy before it asks the leader for a snapshot. If the members
   * share a disk, one temporary read failure can make all of them record damage. Without the copy,
   * all would then wait for a snapshot that none of them can send.
   *
   * @param isAlone true if no other member can send a snapshot. If it is false, a failed copy is
   *   only logged, and the damage stays recorded
   * @param install switches the log to the next generation
   * @throws DamageError when a record is damaged or missing. The old database is then kept
   */
  async rewriteIfDamaged(isAlone: boolean, install: () => Promise<void>): Promise<void> {
    const found = await this.#recordedDamage();
    if (found === null) return;
    this.logger.warn(
      { found },
      'found damage in the key space; copying its records to a new database',
    );
    try {
      await this.#copyRecords();
    } catch (err) {
      if (isAlone) throw err;
      this.logger.warn({ err }, 'failed to copy the records of the key space');
      return;
    }
    await install();
    this.generation++;
  }

  async #copyRecords(): Promise<void> {
    await this.disk.remove(this.#otherDatabase);
    const [sizeBytes, freeBytes] = [await this.sizeBytes(), await this.disk.freeBytes()];
    if (freeBytes < sizeBytes) {
      throw new Error(
        `a copy of the damaged key space needs ${sizeBytes} bytes, ` +
          `but only ${freeBytes} are free; free up disk space and start the member again`,
      );
    }
    const store = await KvStoreOnDisk.open(this.disk, this.#database, { create: false });
    let copy: IncomingSnapshot | null = null;
    try {
      copy = await SnapshotWriter.open(this.disk, this.#otherDatabase);
      for await (const chunk of snapshotChunks(store.view())) await copy.write(chunk);
      await copy.finish();
    } catch (error) {
      await copy?.abandon();
      throw error;
    } finally {
      await store.close();
    }
  }

  /**
   * Loads the state machine, or sets `damage`. Rejects if the log has lost entries, because a
   * snapshot from the leader would not repair that loss.
   */
  async open({ marker, lastIndex }: RaftLog): Promise<void> {
    const { path } = this.disk;
    try {
      const found = await this.#recordedDamage();
      if (found !== null) {
        const location = this.disk.describeLocation(this.#database);
        throw new DamageError(location, 'damage was found in an earlier run', found);
      }
      // The lifecycle repeats only a start that fails, and a member with peers starts in spite of a
      // damaged key space.
      const kv = await retryIfDamaged(() => this.close().then(() => this.#load()), this.logger);
      const lacksMembers = kv.members().length === 0 && marker.configuration.voters.length > 0;
      if (kv.appliedIndex < marker.index || lacksMembers) {
        throw new DamageError(
          path,
          `the key space is older than the log, which begins after entry ${marker.index}`,
        );
      }
      this.kv = kv;
    } catch (error) {
      if (!isDamage(error)) throw error;
      this.damage = { error, index: marker.index };
      this.kv.close(unavailable());
      await this.close();
    }
    if (this.kv.appliedIndex > lastIndex) {
      const found =
        `the key space holds entries through ${this.kv.appliedIndex}, ` +
        `but the log ends with entry ${lastIndex}`;
      throw new DamageError(path, `${found}: the log has lost saved entries`);
    }
    await this.disk.remove(this.#otherDatabase);
  }

  /** Opens a snapshot of the flushed data. */
  async openSnapshot(
    configurationAt: (index: LogIndex) => Configuration,
  ): Promise<OutgoingSnapshot> {
    const view = this.#view();
    const { appliedIndex: index, appliedTerm: term } = await loadState(view).catch(this.#rethrow);
    const marker = { index, term, configuration: configurationAt(index) };
    const expired = (reason: string) => new SnapshotExpiredError(reason);
    const replaced = () => expired('a restore has replaced the data');
    return { marker, ...this.#stream(view, snapshotChunks(view), expired, replaced) };
  }

  /**
   * Opens a backup of the flushed data.
   *
   * @param recordBytes the size of this data, see KvStateMachine.bytes
   */
  openBackup(recordBytes: number, clusterId: bigint): Chunks {
    const view = this.#view();
    const chunks = backupChunks(view, recordBytes, clusterId);
    return this.#stream(view, chunks, backupExpired, unavailable);
  }

  /** Like `withStore`, but rejects with MEMBER_DATA_UNAVAILABLE if the data is replaced. */
  async read<T>(read: (store: KvStoreOnDisk) => Promise<T>): Promise<T> {
    const outcome = await this.withStore(async (store) => ({ result: await read(store) }));
    if (outcome === null) throw unavailable();
    return outcome.result;
  }

  receiveSnapshot(marker: SnapshotMarker): Promise<IncomingSnapshot> {
    return SnapshotWriter.open(this.disk, this.#otherDatabase, (store) =>
      checkPosition(store, marker),
    );
  }

  /**
   * Called when the log has switched to the received snapshot. Returns the state machine that is
   * loaded from the snapshot. The caller assigns it to `kv`.
   */
  async loadSnapshot(): Promise<KvStateMachine> {
    await this.close();
    this.generation++;
    await this.disk.remove(this.#otherDatabase);
    return this.#load().catch(this.#rethrow);
  }

  /**
   * Completes a restore by loading the database again. Called once the last step of the restore has
   * been flushed. Like `loadSnapshot`, it returns the new state machine.
   */
  async reload(): Promise<KvStateMachine> {
    await this.close();
    return this.#load().catch(this.#rethrow);
  }

  sizeBytes(): Promise<number> {
    return this.disk.sizeOf(this.#database);
  }

  /**
   * Runs a task on the database of `kv`. Resolves to null if the database is closed before the task
   * ends.
   */
  async withStore<T>(task: (store: KvStoreOnDisk) => Promise<T>): Promise<T | null> {
    const store = this.#store;
    if (store === null) return null;
    return task(store).catch((thrown: unknown) =>
      store === this.#store ? this.#rethrow(thrown) : null,
    );
  }

  async close(): Promise<void> {
    const store = this.#store;
    this.#store = null;
    this.views.clear();
    await store?.close();
    await this.damageRecorded;
  }

  get #database(): string {
    return kvDatabase(this.generation);
  }

  /**
   * The name of the database that is not in use. Generations alternate between two names, so the
   * previous and the next generation both have this name.
   */
  get #otherDatabase(): string {
    return kvDatabase(this.generation + 1);
  }

  async #recordedDamage(): Promise<string | null> {
    const content = await this.disk.readFile(damageFile(this.#database));
    return content && content.toString().trim();
  }

  async #load(): Promise<KvStateMachine> {
    this.#store = await KvStoreOnDisk.open(this.disk, this.#database, { create: false });
    const restored = await completeRestore(this.#store, this.logger);
    // A read that is still open when the database is replaced fails, but not because of the disk.
    const store = this.#store;
    const onDamage = (error: Error) => this.#report(store === this.#store ? error : unavailable());
    const kv = await KvStateMachine.open(this.#store, { ...this.kvOptions, onDamage });
    if (restored) {
      const { liveKeys: keys, auth } = kv;
      const content = { keys, users: auth.userNames().length, isAuthEnabled: auth.isEnabled };
      const message = 'restored a backup, all changes after it are lost';
      this.logger.warn({ ...restored, ...content }, message);
    }
    return kv;
  }

  #view(): KvView {
    if (this.#store === null) throw unavailable();
    return this.#store.view();
  }

  /**
   * @param expired creates the error for a reader whose view has retained too much old data
   * @param replaced creates the error for a read after the database was closed
   */
  #stream(
    view: KvView,
    chunks: AsyncGenerator<Buffer, undefined>,
    expired: (reason: string) => Error,
    replaced: () => Error,
  ): Chunks {
    const store = this.#store;
    if (store === null) throw unavailable();
    const open: OpenView = new OpenView(this.kv, store, view, async () => {
      this.views.delete(open);
      await chunks.return(undefined);
      await view.close();
      this.views.closedCount++;
    });
    this.views.add(open);
    // Installing a snapshot or restoring a backup closes the database and its views. A read that
    // fails for this reason is not a disk failure.
    const onError = (thrown: unknown) => this.#rethrow(store === this.#store ? thrown : replaced());
    const nextChunk = async (): Promise<Buffer | null> => {
      if (open.expiry !== null) throw expired(open.expiry);
      open.onRead();
      const { value } = await chunks.next().catch(onError);
      // Close the view now, because a peer may take a long time to install the last chunk.
      if (value === undefined) await open.close();
      return value ?? null;
    };
    return { nextChunk, close: open.close };
  }

  readonly #rethrow = (thrown: unknown): never => {
    throw this.#report(asError(thrown));
  };

  /**
   * Returns the error to throw for a failed read or write. If the cause is damage, the method also
   * records the damage and calls `onDamage`.
   */
  #report(cause: Error): Error {
    if (!isDamage(cause)) return cause;
    this.damageRecorded ??= this.disk
      .writeFile(damageFile(this.#database), Buffer.from(`${cause.message}\n`))
      .catch((err: unknown) =>
        this.logger.error({ err }, 'failed to write the file that records the damage'),
      );
    const text =
      'the key space is damaged; start the member again. If all records are intact, the member ' +
      'repairs the key space on startup. Otherwise it gets a copy from the leader, ' +
      'or, in a single-member cluster, you must restore a backup; ' +
      'see docs/how-to/runbooks.md, "Damaged data"';
    const error = new MemberError('MEMBER_DATA_DAMAGED', text, { cause });
    this.onDamage(error);
    return error;
  }
}
