import type { Head } from '../../../src/http2/header-blocks.js';
import { fieldBytes } from '../../../src/http2/hpack.js';
import type { CallStatus } from '../../../src/rpc/handlers.js';
import { Status } from '../../../src/rpc/status.js';

/** The headers or the trailers of a reply, as a client reads them. */
export class ReplyHead implements Head {
  readonly bytes: number;
  /** The value of `:status`. It is null in trailers, which do not have this field. */
  readonly httpStatus: string | null;
  /** How the call ended. Null in the initial headers, which are followed by messages. */
  readonly status: CallStatus | null;

  /** @param fields a list of alternating header names and values */
  constructor(fields: readonly string[]) {
    const values = new Map<string, string>();
    let bytes = 0;
    for (let i = 0; i < fields.length; i += 2) {
      const [name = '', value = ''] = fields.slice(i, i + 2);
      bytes += fieldBytes(name, value);
      if (!values.has(name)) values.set(name, value);
    }
    this.bytes = bytes;
    this.httpStatus = values.get(':status') ?? null;
    const code = values.get('grpc-status');
    const message = percentDecoded(values.get('grpc-message') ?? '');
    this.status =
      code === undefined
        ? null
        : { code: (/^\d{1,2}$/.test(code) ? Number(code) : Status.UNKNOWN) as Status, message };
  }
}

function percentDecoded(message: string): string {
  try {
    return decodeURIComponent(message);
  } catch {
    return message;
  }
}
