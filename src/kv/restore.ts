import { RestoreRequest, RestoreRequest_Step as Step } from '../rpc/generated/raftkv.status.js';
import type { Upload } from '../rpc/generated/raftkv.store.js';
import { COMMANDS } from './command-table.js';
import { AuthOperation, type Command, CommandKind } from './commands.js';
import { KvError } from './errors.js';
import type { LeaseTable } from './lease-table.js';
import type { KvWrite } from './ports.js';

/**
 * The size of the blocks in which an uploaded backup is stored, one block per record. Reading a
 * page of the backup loads one such record.
 */
export const BLOCK_BYTES = 32 * 1024;
/**
 * A restore is cancelled if the client that uploads the backup does not renew the restore's lease
 * for this many seconds.
 */
const RESTORE_TTL_SECONDS = 30;
/**
 * The timestamp of a restore is capped at this value. The revision after the restore is derived
 * from the timestamp, and a timestamp beyond the cap would raise that revision above 2^52.
 */
const MAX_TIME_MS = 2 ** 42;

/**
 * A key in the table `upload` is a block number (8 bytes, big-endian). The value is that block of
 * the backup.
 */
export function blockKey(block: number): Buffer {
  const key = Buffer.allocUnsafe(8);
  key.writeBigUInt64BE(BigInt(block));
  return key;
}

export function* blockRemovals({ receivedBytes }: Upload): Iterable<KvWrite> {
  for (let block = 0; block * BLOCK_BYTES < receivedBytes; block++) {
    yield { table: 'upload', key: blockKey(block), value: null };
  }
}

/**
 * Tracks the restore of a backup into a running cluster (docs/contributing/design/backups.md). The
 * backup arrives through the Raft log, part by part, and writes are refused during that time. After
 * the step FINISH, the member must flush the state machine, call `completeRestore` on its store,
 * and open the state machine again. It is safe to repeat any step of a restore.
 *
 * Invariant: an upload exists only as long as the lease with the same id exists. The table `upload`
 * contains exactly the blocks that were received for that upload.
 */
export class RestoreTable {
  #writes: KvWrite[] = [];
  /** The size of the changes made since the last call of takeWrites(). */
  pendingBytes = 0;
  /** If not 0, the next flush stores this revision, and the state machine must be opened again. */
  jumpRevision = 0;

  /**
   * @param awaitsJump see StateRecord. Writes are refused meanwhile, as during an upload
   * @param completed the ids of the earlier restores
   */
  constructor(
    public upload: Upload | undefined,
    public awaitsJump: boolean,
    private readonly completed: readonly bigint[],
    private readonly leases: LeaseTable,
  ) {}

  get isDue(): boolean {
    return this.jumpRevision > 0 || (this.upload !== undefined && this.upload.finishedMs > 0);
  }

  /** Completes a restore by hand, if one is waiting for its jump. */
  jumpTo(revision: number): void {
    if (this.awaitsJump) this.jumpRevision = revision;
    this.awaitsJump = false;
  }

  /** @throws KvError KV_RESTORING */
  admit({ kind, request }: Command): void {
    const isRestoring = this.upload !== undefined || this.awaitsJump;
    if (!isRestoring || !COMMANDS[kind].refusedDuring.includes('restore')) return;
    if (kind === CommandKind.auth && request[0] === AuthOperation.authenticate) return;
    throw new KvError('KV_RESTORING', 'writes are refused while a backup is being restored');
  }

  /** Executes `CommandKind.restore`. @throws KvError KV_RESTORE_REFUSED */
  execute(request: Buffer, index: number): void {
    const decoded = RestoreRequest.decode(request);
    const { step, id, offset, data, nowMs } = decoded;
    const { upload } = this;
    if (this.completed.includes(id)) return;
    if (upload?.id !== id) {
      if (step === Step.BEGIN) this.#begin(decoded, index);
      else if (step !== Step.CANCEL) throw restoreRefused('it was cancelled, or has timed out');
    } else if (step === Step.UPLOAD) {
      this.#append(upload, offset, data);
    } else if (step === Step.FINISH) {
      if (upload.receivedBytes < upload.sizeBytes) throw restoreRefused('the backup is incomplete');
      this.upload = { ...upload, finishedMs: Math.min(Math.max(nowMs, 1), MAX_TIME_MS) };
    } else if (step === Step.CANCEL) {
      this.leases.remove(id);
    }
  }

  /** Discards the upload if its lease no longer exists. Must be called after each command. */
  endWithLease(): void {
    if (this.upload === undefined || this.leases.find(this.upload.id)) return;
    for (const removal of blockRemovals(this.upload)) this.#writes.push(removal);
    this.upload = undefined;
  }

  /**
   * Returns the changes since the last call. They must be written to the store in the returned
   * order.
   */
  takeWrites(): KvWrite[] {
    this.pendingBytes = 0;
    return this.#writes.splice(0);
  }

  #begin({ id, sizeBytes, backupTimelineId }: RestoreRequest, grantIndex: number): void {
    if (this.upload !== undefined) {
      throw restoreRefused(
        'another restore is in progress; to cancel it, run `raftkv snapshot cancel-restore`',
      );
    }
    if (id <= 0n) throw restoreRefused('the restore id must be positive');
    const lease = { id, ttlSeconds: RESTORE_TTL_SECONDS, grantIndex, remainingSeconds: 0 };
    this.leases.grant({ ...lease, owner: '' }, 0);
    this.upload = { id, sizeBytes, backupTimelineId, receivedBytes: 0, finishedMs: 0 };
  }

  #append(upload: Upload, offset: number, data: Buffer): void {
    const end = offset + data.length;
    if (end <= upload.receivedBytes) return;
    if (offset !== upload.receivedBytes || offset % BLOCK_BYTES !== 0 || end > upload.sizeBytes) {
      const expected = `expected bytes starting at offset ${upload.receivedBytes}`;
      throw restoreRefused(`received bytes ${offset} to ${end}, but ${expected}`);
    }
    for (let at = 0; at < data.length; at += BLOCK_BYTES) {
      const key = blockKey((offset + at) / BLOCK_BYTES);
      this.#writes.push({ table: 'upload', key, value: data.subarray(at, at + BLOCK_BYTES) });
    }
    this.pendingBytes += data.length;
    this.upload = { ...upload, receivedBytes: end };
  }
}

export function restoreRefused(reason: string): KvError {
  return new KvError('KV_RESTORE_REFUSED', reason);
}
