import { setTimeout as sleep } from 'node:timers/promises';
import { Client, credentials } from '@grpc/grpc-js';
import { toGrpcTarget } from '../../client/grpc-resolver.js';
import { FLUSH_TRACES_MS } from '../../lib/limits.js';
import { LimitedLog, type Logger } from '../../lib/logger.js';
import { ExportTraceServiceRequest, type Span } from '../../rpc/generated/raftkv.otlp.js';
import { toAttributes } from './tracing.js';

const EXPORT = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';

/**
 * The settings for batching match the defaults of OpenTelemetry's own packages. New spans are
 * dropped while MAX_QUEUED spans are waiting to be sent.
 */
const INTERVAL_MS = 5_000;
const MAX_QUEUED = 2048;
const MAX_BATCH = 512;
const TIMEOUT_MS = 10_000;

const asIs = (bytes: Buffer): Buffer => bytes;

/** Sends spans to an OpenTelemetry collector, in batches. */
export class TraceExporter {
  readonly #client: Client;
  readonly #log: LimitedLog;
  readonly #timer: NodeJS.Timeout;
  #queue: Span[] = [];
  #sending: Promise<void> | null = null;

  /** @param address `host:port` of the collector */
  constructor(
    private readonly address: string,
    private readonly resource: Readonly<Record<string, string>>,
    logger: Logger,
  ) {
    this.#client = new Client(toGrpcTarget(address), credentials.createInsecure(), {
      'grpc.enable_http_proxy': 0,
    });
    this.#log = new LimitedLog(logger);
    this.#timer = setInterval(() => this.#send(), INTERVAL_MS).unref();
  }

  readonly add = (span: Span): void => {
    if (this.#queue.length < MAX_QUEUED) this.#queue.push(span);
    if (this.#queue.length >= MAX_BATCH) this.#send();
  };

  /** Sends the remaining spans, but waits no longer than FLUSH_TRACES_MS. */
  async close(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.race([this.#sendAll(), sleep(FLUSH_TRACES_MS, null, { ref: false })]);
    this.#client.close();
  }

  async #sendAll(): Promise<void> {
    do {
      this.#send();
      await this.#sending;
    } while (this.#queue.length > 0);
  }

  #send(): void {
    if (this.#queue.length > 0) this.#sending ??= this.#export(this.#queue.splice(0, MAX_BATCH));
  }

  /** Spans that cannot be sent are lost. */
  async #export(spans: readonly Span[]): Promise<void> {
    const resource = { attributes: toAttributes(this.resource) };
    const request = ExportTraceServiceRequest.encode({
      resourceSpans: [{ resource, scopeSpans: [{ spans }] }],
    });
    const deadline = Date.now() + TIMEOUT_MS;
    const error = await new Promise<Error | null>((resolve) => {
      this.#client.makeUnaryRequest(EXPORT, asIs, asIs, request, { deadline }, resolve);
    });
    this.#sending = null;
    if (!error) return;
    const fields = { address: this.address, spans: spans.length, reason: error.message };
    this.#log.warn('', fields, 'failed to send traces');
  }
}
