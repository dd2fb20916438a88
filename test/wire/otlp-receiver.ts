import { type handleUnaryCall, Server, ServerCredentials } from '@grpc/grpc-js';
import protobuf from 'protobufjs';

/** The part of the OpenTelemetry protocol that describes spans. */
const OTLP = `
syntax = "proto3";
message AnyValue { oneof value { string string_value = 1; bool bool_value = 2; int64 int_value = 3; double double_value = 4; } }
message KeyValue { string key = 1; AnyValue value = 2; }
message Resource { repeated KeyValue attributes = 1; }
message Event { fixed64 time_unix_nano = 1; string name = 2; repeated KeyValue attributes = 3; }
message Status { string message = 2; int32 code = 3; }
message Span {
  bytes trace_id = 1; bytes span_id = 2; bytes parent_span_id = 4; string name = 5; int32 kind = 6;
  fixed64 start_time_unix_nano = 7; fixed64 end_time_unix_nano = 8;
  repeated KeyValue attributes = 9; repeated Event events = 11; Status status = 15;
}
message ScopeSpans { repeated Span spans = 2; }
message ResourceSpans { Resource resource = 1; repeated ScopeSpans scope_spans = 2; }
message Request { repeated ResourceSpans resource_spans = 1; }
`;

interface Attribute {
  readonly key: string;
  readonly value: Readonly<Record<string, unknown>>;
}

interface ExportRequest {
  readonly resourceSpans?: readonly {
    readonly resource: { readonly attributes: readonly Attribute[] };
    readonly scopeSpans: readonly {
      readonly spans: readonly {
        readonly traceId: string;
        readonly spanId: string;
        readonly parentSpanId?: string;
        readonly name: string;
        readonly kind: number;
        readonly attributes?: readonly Attribute[];
        readonly events?: readonly { readonly name: string }[];
        readonly status?: { readonly message?: string; readonly code?: number };
      }[];
    }[];
  }[];
}

export interface ReceivedSpan {
  readonly name: string;
  readonly kind: number;
  /** In hexadecimal, as the other ids. */
  readonly traceId: string;
  readonly spanId: string;
  /** Empty for the first span of a trace. */
  readonly parentId: string;
  readonly attributes: Readonly<Record<string, unknown>>;
  readonly events: readonly string[];
  readonly status: { readonly message?: string; readonly code?: number };
  readonly resource: Readonly<Record<string, unknown>>;
}

/** A collector that keeps all spans it receives over gRPC. */
export class OtlpReceiver {
  readonly spans: ReceivedSpan[] = [];
  port = 0;
  readonly #server = new Server();

  static async start(port = 0): Promise<OtlpReceiver> {
    const receiver = new OtlpReceiver();
    const request = protobuf.parse(OTLP).root.lookupType('Request');
    const onExport: handleUnaryCall<ExportRequest, Buffer> = (call, reply) => {
      receiver.#add(call.request);
      reply(null, Buffer.alloc(0));
    };
    receiver.#server.addService(
      {
        Export: {
          path: '/opentelemetry.proto.collector.trace.v1.TraceService/Export',
          requestStream: false,
          responseStream: false,
          requestDeserialize: (bytes: Buffer) =>
            request.toObject(request.decode(bytes), { bytes: String, longs: Number }),
          requestSerialize: () => Buffer.alloc(0),
          responseSerialize: (bytes: Buffer) => bytes,
          responseDeserialize: (bytes: Buffer) => bytes,
        },
      },
      { Export: onExport },
    );
    receiver.port = await new Promise<number>((resolve, reject) => {
      receiver.#server.bindAsync(
        `127.0.0.1:${port}`,
        ServerCredentials.createInsecure(),
        (error, bound) => (error ? reject(error) : resolve(bound)),
      );
    });
    return receiver;
  }

  stop(): void {
    this.#server.forceShutdown();
  }

  #add({ resourceSpans = [] }: ExportRequest): void {
    for (const { resource, scopeSpans } of resourceSpans) {
      for (const span of scopeSpans.flatMap(({ spans }) => spans)) {
        this.spans.push({
          name: span.name,
          kind: span.kind,
          traceId: hex(span.traceId),
          spanId: hex(span.spanId),
          parentId: hex(span.parentSpanId ?? ''),
          attributes: asObject(span.attributes),
          events: (span.events ?? []).map(({ name }) => name),
          status: span.status ?? {},
          resource: asObject(resource.attributes),
        });
      }
    }
  }
}

function hex(base64: string): string {
  return Buffer.from(base64, 'base64').toString('hex');
}

function asObject(attributes: readonly Attribute[] = []): Record<string, unknown> {
  return Object.fromEntries(attributes.map(({ key, value }) => [key, Object.values(value)[0]]));
}
