import type { CallStatus } from './handlers.js';
import { Status } from './status.js';

/**
 * By how many bytes a message may exceed `--max-request-bytes`. That option is enforced later, on
 * the request that enters the log, and that later check gives a clearer error.
 */
const MESSAGE_OVERHEAD_BYTES = 512 * 1024;

/** The size limit for one message from a client. */
export class ReceiveLimit {
  readonly bytes: number;

  /** @param maxRequestBytes the largest request that may enter the log */
  constructor(maxRequestBytes: number) {
    this.bytes = maxRequestBytes + MESSAGE_OVERHEAD_BYTES;
  }

  /**
   * Returns the status with which a message that is too large is refused, or null if the message is
   * small enough. The error text is the same as in gRPC for Go.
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
