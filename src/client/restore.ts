/* Restores a backup into a running cluster. Used by `raftkv snapshot restore`. */
import { type Clock, every } from '../lib/clock.js';
import {
  type RestoreRequest,
  RestoreRequest_Step as Step,
  RestoreService,
} from '../rpc/generated/raftkv.status.js';
import type { Input } from '../rpc/message.js';
import type { Client } from './client.js';
import { ignoreReason } from './errors.js';

/**
 * The backup is uploaded in parts of this size. The size is a multiple of the block size in
 * src/kv/restore.ts, and is below every member's size limit for incoming messages.
 */
export const PART_BYTES = 256 * 1024;
/**
 * How often the client renews the lease that keeps the restore alive. The interval is well below
 * the lease's TTL, which is set in src/kv/restore.ts.
 */
const RENEWAL_MS = 5_000;
const STEP_TIMEOUT_MS = 60_000;
/** This timeout is long because the members read the backup three times in the last step. */
const FINISH_TIMEOUT_MS = 1_800_000;
const CANCEL_TIMEOUT_MS = 5_000;

export interface ClusterRestore {
  /**
   * Identifies the restore. It must be a random `leaseMask`, because the members flip these bits in
   * the IDs of the backup's leases. It also becomes the id of the new timeline (the history of the
   * cluster that begins with this restore).
   */
  readonly id: bigint;
  /** The name of the backup, for the audit log. */
  readonly backup: string;
  /**
   * The timeline id that appears in the backup's name. Absent if raftkv did not choose the name.
   */
  readonly backupTimelineId?: bigint | undefined;
  readonly sizeBytes: number;
  /** Reads PART_BYTES bytes of the backup, starting at `offset`. The last part may be shorter. */
  readonly read: (offset: number) => Promise<Buffer>;
  /**
   * Saves the cluster's current state before the backup replaces it. The cluster already refuses
   * writes when this is called.
   */
  readonly save: () => Promise<void>;
  /** Called before the last step. An error before this call means that nothing was restored. */
  readonly onFinishing: () => void;
  readonly clock: Clock;
  /**
   * Aborting this signal cancels the restore, unless the cluster has already received the request
   * for the last step.
   */
  readonly signal: AbortSignal;
}

/**
 * Restores the backup, and resolves to the cluster's new revision. Resolves to null if the restore
 * has succeeded but the revision is unknown. That can happen if the backup has authentication
 * enabled and this client is not logged in.
 */
export async function restoreCluster(
  client: Client,
  restore: ClusterRestore,
): Promise<number | null> {
  const { id, backup, backupTimelineId = 0n, sizeBytes, clock, signal } = restore;
  const send = (request: Input<RestoreRequest>, timeoutMs: number, until?: AbortSignal) => {
    const method = request.step === Step.UPLOAD ? RestoreService.Upload : RestoreService.Restore;
    const options = { timeoutMs, isIdempotent: true, waitForReady: true, signal: until };
    return client.call(method, { ...request, id, backup }, options);
  };
  let stopRenewing: (() => void) | undefined;
  try {
    await send({ step: Step.BEGIN, sizeBytes, backupTimelineId }, STEP_TIMEOUT_MS, signal);
    // Ignore a failed renewal. If the lease expires as a result, the next step of the restore fails
    // with an error.
    stopRenewing = every(
      clock,
      RENEWAL_MS,
      () => void client.leaseKeepAlive(id).catch(() => undefined),
    );
    await restore.save();
    for (let offset = 0; offset < sizeBytes; offset += PART_BYTES) {
      const data = await restore.read(offset);
      await send({ step: Step.UPLOAD, offset, data }, STEP_TIMEOUT_MS, signal);
    }
    restore.onFinishing();
    // The backup may have authentication enabled. Once it is restored, the cluster rejects a client
    // that is not logged in, and the last step can fail with USER_EMPTY. Treat that error as
    // success. It has no other possible cause, because the cluster accepted this client in the
    // earlier steps and refuses changes to authentication during a restore.
    const response = await send({ step: Step.FINISH }, FINISH_TIMEOUT_MS, signal).catch(
      ignoreReason('USER_EMPTY'),
    );
    return response?.revision ?? null;
  } catch (thrown) {
    // Ignore a failed CANCEL step, because the cluster also cancels a restore whose lease expires.
    await send({ step: Step.CANCEL }, CANCEL_TIMEOUT_MS).catch(() => undefined);
    throw thrown;
  } finally {
    stopRenewing?.();
  }
}
