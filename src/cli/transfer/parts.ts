/* Divides many writes into transactions that a member accepts. */
import { ClientError } from '../../client/errors.js';

/** The size of a part, which is within the default limits of raftkv and etcd. */
const PART_BYTES = 1024 * 1024;
export const CONCURRENT_PARTS = 8;

export function* partsOf<T>(
  writes: Iterable<T>,
  maxWrites: number,
  sizeOf: (write: T) => number,
): Generator<T[], void> {
  let part: T[] = [];
  let partBytes = 0;
  for (const write of writes) {
    const sizeBytes = sizeOf(write);
    if (part.length === maxWrites || (part.length > 0 && partBytes + sizeBytes > PART_BYTES)) {
      yield part;
      [part, partBytes] = [[], 0];
    }
    part.push(write);
    partBytes += sizeBytes;
  }
  if (part.length > 0) yield part;
}

/**
 * Writes a part, and halves it as often as needed if the member's limits are below the defaults.
 *
 * @param tryWrite resolves to false if the member refuses the writes as too large. It must reject
 * instead if there is only one.
 */
export async function writeOrHalve<T>(
  part: readonly T[],
  tryWrite: (writes: readonly T[]) => Promise<boolean>,
): Promise<void> {
  if (await tryWrite(part)) return;
  const middle = Math.ceil(part.length / 2);
  await writeOrHalve(part.slice(0, middle), tryWrite);
  await writeOrHalve(part.slice(middle), tryWrite);
}

/** Whether a member has refused a transaction for its size or its number of operations. */
export function isTooLarge(thrown: unknown): boolean {
  if (!(thrown instanceof ClientError)) return false;
  const { reason, message } = thrown;
  const isAboveLimit = reason === 'REQUEST_TOO_LARGE' || reason === 'TOO_MANY_OPERATIONS';
  // gRPC itself refuses to receive a request far above the limit, and etcd's proxy to send it.
  return isAboveLimit || message.includes('message larger than max');
}
