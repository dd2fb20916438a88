/* Writes the changes of an import in transactions. */
import type { Client } from '../../client/client.js';
import { ClientError } from '../../client/errors.js';
import { compare, opDelete, opPut } from '../../client/messages.js';
import { commandError } from '../failure.js';
import { byteLengthOf, bytesOf, showKey } from './file.js';
import { CONCURRENT_PARTS, isTooLarge, partsOf, writeOrHalve } from './parts.js';
import { type Change, toBytes } from './plan.js';

/** The default limit of raftkv and etcd on the operations of a transaction. */
const PART_CHANGES = 128;
/** Members can have higher limits, so an import up to this size is first tried as a whole. */
const MAX_WHOLE_CHANGES = 10_000;
const MAX_WHOLE_BYTES = 60 * 1024 * 1024;

/** The approximate size of a change in a transaction, which has its key twice. */
function sizeOf({ key, text }: Change): number {
  return 2 * key.length + byteLengthOf(text ?? '');
}

function totalSize(changes: readonly Change[]): number {
  return changes.reduce((sum, change) => sum + sizeOf(change), 0);
}

/** Writes changes, each only if its key is still as it was read. */
export class ImportWriter {
  /** How many changes are known to be written. */
  writtenCount = 0;
  /** The revision of the latest of them. */
  revision = 0;
  /** Whether a transaction has failed that may have been applied nevertheless. */
  hasUnknownOutcome = false;

  constructor(private readonly client: Client) {}

  /** Writes all changes atomically. Returns false, having written nothing, if they do not fit. */
  async writeWhole(changes: readonly Change[]): Promise<boolean> {
    const mayFit = changes.length <= MAX_WHOLE_CHANGES && totalSize(changes) <= MAX_WHOLE_BYTES;
    return mayFit && this.#tryTransaction(changes);
  }

  /**
   * Writes changes in several transactions. Deletions come last, so that a failure does not leave
   * a renamed key missing.
   */
  async writeParts(
    changes: readonly Change[],
    report: (doneBytes: number, totalBytes: number) => void,
  ): Promise<void> {
    const totalBytes = totalSize(changes);
    let doneBytes = 0;
    let hasFailed = false;
    const tryWrite = (part: readonly Change[]): Promise<boolean> => this.#tryTransaction(part);
    const writeEach = async (parts: Iterable<Change[]>): Promise<void> => {
      for (const part of parts) {
        if (hasFailed) return;
        await writeOrHalve(part, tryWrite).catch((thrown: unknown) => {
          hasFailed = true;
          throw thrown;
        });
        report((doneBytes += totalSize(part)), totalBytes);
      }
    };
    const puts = changes.filter(({ text }) => text !== null);
    // The largest value goes first, so that nothing is written if the cluster refuses its size.
    const largest = puts.reduce((a, b) => (a && sizeOf(a) >= sizeOf(b) ? a : b), puts[0]);
    const stages = [
      puts.filter((change) => change === largest),
      puts.filter((change) => change !== largest),
      changes.filter(({ text }) => text === null),
    ];
    for (const stage of stages) {
      const parts = partsOf(stage, PART_CHANGES, sizeOf);
      const writers = Array.from({ length: CONCURRENT_PARTS }, () => writeEach(parts));
      await Promise.all(writers).finally(() => Promise.allSettled(writers));
    }
  }

  /** Returns false if the member refuses several changes as too many or too large. */
  async #tryTransaction(changes: readonly Change[]): Promise<boolean> {
    const txn = {
      compare: changes.map(({ key, modRevision }) =>
        compare(toBytes(key), 'modRevision', '=', modRevision),
      ),
      success: changes.map(({ key, text }) =>
        text === null ? opDelete(toBytes(key)) : opPut(toBytes(key), bytesOf(text)),
      ),
    };
    try {
      const { succeeded, header } = await this.client.txn(txn);
      if (!succeeded) throw commandError('another client has changed a key since it was read');
      this.writtenCount += changes.length;
      this.revision = Math.max(this.revision, header.revision);
      return true;
    } catch (thrown) {
      if (!isTooLarge(thrown)) {
        this.hasUnknownOutcome ||= thrown instanceof ClientError && thrown.maybeApplied;
        throw thrown;
      }
      if (changes.length > 1) return false;
      const { key, text } = changes[0]!;
      throw commandError(
        `the value of ${showKey(key)} has ${byteLengthOf(text ?? '')} bytes, which the ` +
          'cluster refuses; shorten it, or raise --max-request-bytes of the members',
      );
    }
  }
}
