import { Histogram } from '../lib/histogram.js';
import { METHODS } from './generated/methods.js';
import { Status } from './status.js';

/** The values of the label `grpc_type`. */
export type CallKind = 'unary' | 'server_stream' | 'bidi_stream';

/**
 * The bounds of the histogram buckets, in seconds. gRPC servers written in Go use the same bounds.
 */
const HANDLING_BOUNDS = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];

/** Counts the calls of one method. `begin` and `end` are called once for each call. */
export class CallMeter {
  started = 0;
  received = 0;
  receivedBytes = 0;
  sent = 0;
  sentBytes = 0;
  /** The number of completed calls for each status code. */
  readonly handled = new Array<number>(Status.UNAUTHENTICATED + 1).fill(0);
  /** The durations of the calls, in seconds. It is null unless `--metrics extensive` is set. */
  readonly handling: Histogram | null;

  constructor(
    readonly service: string,
    readonly method: string,
    readonly kind: CallKind,
    isTimed: boolean,
  ) {
    this.handling = isTimed ? new Histogram(HANDLING_BOUNDS) : null;
  }

  /** @returns the start time of the call, which must be passed to `end` */
  begin(): number {
    this.started++;
    return this.handling ? performance.now() : 0;
  }

  end(status: Status, begunAt: number): void {
    this.handled[status] = (this.handled[status] ?? 0) + 1;
    this.handling?.observe((performance.now() - begunAt) / 1000);
  }

  onReceived(bytes: number): void {
    this.received++;
    this.receivedBytes += bytes;
  }

  onSent(bytes: number): void {
    this.sent++;
    this.sentBytes += bytes;
  }
}

/** Counts client calls, with a separate meter for each method. */
export class CallMeters {
  readonly #meters = new Map<string, CallMeter>();

  /** @param isTimed whether to measure durations (`--metrics extensive`) */
  constructor(readonly isTimed = false) {}

  /** @param path the full path of the method, such as `/etcdserverpb.KV/Put` */
  of(path: string, isStream: boolean): CallMeter {
    let meter = this.#meters.get(path);
    if (!meter) {
      const [, service = '', method = ''] = path.split('/');
      const kind = !isStream
        ? 'unary'
        : METHODS.get(path)?.clientStreams === false
          ? 'server_stream'
          : 'bidi_stream';
      this.#meters.set(path, (meter = new CallMeter(service, method, kind, this.isTimed)));
    }
    return meter;
  }

  all(): Iterable<CallMeter> {
    return this.#meters.values();
  }
}
