import { promisify } from 'node:util';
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

const EXPORT = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
const Request = protobuf.parse(OTLP).root.lookupType('Request');

type Attributes = { key: string; value: object }[];

/** The fields that tests read. */
interface ExportRequest {
  resourceSpans: {
    resource: { attributes: Attributes };
    scopeSpans: {
      spans: { name: string; traceId: Buffer; parentSpanId: Buffer; attributes: Attributes }[];
    }[];
  }[];
}

const asObject = (attributes: Attributes): Record<string, unknown> =>
  Object.fromEntries(attributes.map(({ key, value }) => [key, Object.values(value)[0]]));

function spansIn({ resourceSpans }: ExportRequest) {
  return resourceSpans.flatMap(({ resource, scopeSpans }) =>
    scopeSpans
      .flatMap(({ spans }) => spans)
      .map(({ name, traceId, parentSpanId, attributes }) => ({
        name,
        traceId: traceId.toString('hex'),
        parentId: parentSpanId.toString('hex'),
        attributes: asObject(attributes),
        resource: asObject(resource.attributes),
      })),
  );
}

/** A collector that keeps all spans it receives over gRPC. */
export class OtlpReceiver {
  readonly spans: ReturnType<typeof spansIn> = [];
  port = 0;
  readonly #server = new Server();

  static async start(): Promise<OtlpReceiver> {
    const receiver = new OtlpReceiver();
    const server = receiver.#server;
    const onExport: handleUnaryCall<ExportRequest, null> = ({ request }, reply) => {
      receiver.spans.push(...spansIn(request));
      reply(null, null);
    };
    const decode = (bytes: Buffer) => Request.decode(bytes) as unknown as ExportRequest;
    server.register(EXPORT, onExport, () => Buffer.alloc(0), decode, 'unary');
    const bind = promisify(server.bindAsync.bind(server));
    receiver.port = await bind('127.0.0.1:0', ServerCredentials.createInsecure());
    return receiver;
  }

  stop(): void {
    this.#server.forceShutdown();
  }
}
