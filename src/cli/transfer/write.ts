/* Writes the changes of an import in transactions. */
import type { Client } from '../../client/client.js';
import { ClientError, hasReason } from '../../client/errors.js';
import { compare, opDelete, opPut } from '../../client/messages.js';
import type { Txn } from '../../client/types.js';
import { commandError, type Failure } from '../failure.js';
import { byteLengthOf, bytesOf, showKey, toBytes } from './entries.js';
import { CONCURRENT_PARTS, isTooLarge, partsOf, writeOrHalve } from './parts.js';
import type { Change } from './plan.js';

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

function transactionOf(changes: readonly Change[], valueOf = bytesOf): Txn {
  return {
    compare: changes.map(({ key, modRevision }) =>
      compare(toBytes(key), 'modRevision', '=', modRevision),
    ),
    success: changes.map(({ key, text }) =>
      text === null ? opDelete(toBytes(key)) : opPut(toBytes(key), valueOf(text)),
    ),
  };
}

function tooLarge({ key, text }: Change): Failure {
  return commandError(
    `the value of ${showKey(key)} has ${byteLengthOf(text ?? '')} bytes, which the cluster ` +
      'refuses; shorten it, or raise --max-request-bytes of the members, ' +
      'and the limit of any proxy',
  );
}

/**
 * Asks whether the cluster accepts these changes in one transaction. No API tells the limits, so
 * this sends one of the same size, with zeros as values and a condition that is never true.
 */
async function fits(client: Client, changes: readonly Change[]): Promise<boolean> {
  const impossible = changes.with(0, { ...changes[0]!, modRevision: -1 });
  try {
    await client.txn(transactionOf(impossible, (text) => Buffer.alloc(byteLengthOf(text))));
    return true;
  } catch (thrown) {
    // Limits are checked first. A dry run needs neither free space nor the permission to write.
    if (hasReason(thrown, 'PERMISSION_DENIED') || hasReason(thrown, 'NO_SPACE')) return true;
    if (isTooLarge(thrown)) return false;
    throw thrown;
  }
}

/**
 * Returns whether the changes can be written atomically. It changes no key.
 * @throws Failure if the cluster would refuse a single one
 */
export async function checkLimits(client: Client, changes: readonly Change[]): Promise<boolean> {
  if (changes.length === 0) return true;
  const mayFit = changes.length <= MAX_WHOLE_CHANGES && totalSize(changes) <= MAX_WHOLE_BYTES;
  if (mayFit && (await fits(client, changes))) return true;
  const largest = changes.reduce((a, b) => (sizeOf(a) >= sizeOf(b) ? a : b));
  if (await fits(client, [largest])) return false;
  throw tooLarge(largest);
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

  async writeWhole(changes: readonly Change[]): Promise<void> {
    if (changes.length === 0 || (await this.#tryTransaction(changes))) return;
    throw commandError('the members have different limits for the size of a transaction');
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
    const stages = [
      changes.filter(({ text }) => text !== null),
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
    try {
      const { succeeded, header } = await this.client.txn(transactionOf(changes));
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
      throw tooLarge(changes[0]!);
    }
  }
}
