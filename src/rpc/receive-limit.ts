import type { CallStatus } from './handlers.js';
import { Status } from './status.js';

/**
 * The number of bytes by which a received message may exceed `--max-request-bytes`. The exact limit
 * is enforced later, before the request is appended to the log, and that check gives a clearer
 * error.
 */
const MESSAGE_OVERHEAD_BYTES = 512 * 1024;

/** The size limit for one message from a client. */
export class ReceiveLimit {
  readonly bytes: number;

  /** @param maxRequestBytes the size of the largest request that may be appended to the log */
  constructor(maxRequestBytes: number) {
    this.bytes = maxRequestBytes + MESSAGE_OVERHEAD_BYTES;
  }

  /**
   * Returns an error status if the message is too large, and null otherwise. The error text is the
   * same as in gRPC for Go.
   */
  refusalOf(message: Uint8Array): CallStatus | null {
    return this.refusalOfLength(message.length);
  }

  refusalOfLength(bytes: number): CallStatus | null {
    if (bytes <= this.bytes) return null;
    const text = `grpc: received message larger than max (${bytes} vs. ${this.bytes})`;
    return { code: Status.RESOURCE_EXHAUSTED, message: text };
  }
}
