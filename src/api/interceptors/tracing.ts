import { randomBytes } from 'node:crypto';
import type { Span } from '../../rpc/generated/raftkv.otlp.js';
import type { CallContext, CallStatus } from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import { Status, STATUS_NAMES } from '../../rpc/status.js';

/** OpenTelemetry's numbers for the span kind "server" and for the status code "error". */
const SERVER = 2;
const ERROR = 2;

/**
 * The statuses for which etcd marks a span as failed. They indicate a problem in the server rather
 * than in the request.
 */
const SERVER_ERRORS: ReadonlySet<Status> = new Set([
  Status.UNKNOWN,
  Status.DEADLINE_EXCEEDED,
  Status.UNIMPLEMENTED,
  Status.INTERNAL,
  Status.UNAVAILABLE,
  Status.DATA_LOSS,
]);

/** The header `traceparent` of W3C Trace Context. */
const TRACE_PARENT =
  /^(?!ff)[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})(-|$)/;

/**
 * Traces calls (`--enable-distributed-tracing`). It creates the same spans as etcd's gRPC server.
 */
export class Tracing {
  /**
   * @param onSpan receives spans that have ended
   * @param samplingRate how many calls per million are traced. It applies only to calls for which
   *   the client has made no sampling decision.
   */
  constructor(
    private readonly onSpan: (span: Span) => void,
    private readonly samplingRate: number,
  ) {}

  /**
   * Returns the function that ends the trace, or undefined if the call is not traced. If the client
   * sends `traceparent`, that header decides whether the call is sampled.
   */
  begin({ path }: Method, call: CallContext): ((status: CallStatus | null) => void) | undefined {
    const [, traceId, parentSpanId = '', flags = '0'] =
      TRACE_PARENT.exec(call.metadata('traceparent') ?? '') ?? [];
    const isSampled = traceId
      ? (parseInt(flags, 16) & 1) === 1
      : Math.random() * 1_000_000 < this.samplingRate;
    if (!isSampled) return undefined;
    const startTimeUnixNano = unixNanoseconds();
    const events: { readonly timeUnixNano: number; readonly name: string }[] = [];
    call.onStep = (name) => events.push({ timeUnixNano: unixNanoseconds(), name });
    return (status) => {
      const code = status?.code ?? Status.OK;
      const name = path.slice(1);
      this.onSpan({
        traceId: traceId ? Buffer.from(traceId, 'hex') : randomBytes(16),
        spanId: randomBytes(8),
        parentSpanId: Buffer.from(parentSpanId, 'hex'),
        name,
        kind: SERVER,
        startTimeUnixNano,
        endTimeUnixNano: unixNanoseconds(),
        events,
        attributes: toAttributes({
          'rpc.system.name': 'grpc',
          'rpc.method': name,
          'rpc.response.status_code': STATUS_NAMES.get(code) ?? String(code),
        }),
        status:
          status && SERVER_ERRORS.has(code) ? { message: status.message, code: ERROR } : undefined,
      });
    };
  }
}

export function toAttributes(values: Readonly<Record<string, string>>): Span['attributes'] {
  return Object.entries(values).map(([key, value]) => ({
    key,
    value: { value: { case: 'stringValue', value } },
  }));
}

function unixNanoseconds(): number {
  return (performance.timeOrigin + performance.now()) * 1_000_000;
}
