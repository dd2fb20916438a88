import { request as httpRequest } from 'node:http';
import { createInterface } from 'node:readline';
import type { Writable } from 'node:stream';
import { type Client, Metadata, type StatusObject } from '@grpc/grpc-js';
import type { Input } from '../../../src/rpc/message.js';
import type { Method } from '../../../src/rpc/service.js';
import { until } from '../../support/until.js';
import { root } from '../../support/wire/etcd-messages.js';

/** A message in the JSON form of protobuf. */
export type Json = Record<string, unknown>;

const asIs = (bytes: Buffer): Buffer => bytes;

/** Uses protobufjs, so that a mistake of raftkv's decoders cannot hide a difference. */
function toJson({ name }: { name: string }, bytes: Buffer): Json {
  return root.lookupType(name).decode(bytes).toJSON();
}

/** A call of any method, with all that it has received so far. */
export abstract class Call<Request, Response> {
  readonly received: Json[] = [];
  /** The gRPC status; null while the call is open. */
  status: { readonly code: number; readonly message?: string } | null = null;
  http: string | undefined;
  /** Ending it tells the server that no more requests follow. */
  abstract readonly requests: Writable;

  constructor(readonly method: Method<Request, Response>) {}

  abstract send(request: Input<Request>): void;
  abstract cancel(): void;

  /** The first response. */
  get response(): Response | undefined {
    const [json] = this.received;
    const type = root.lookupType(this.method.response.name);
    return json && this.method.response.decode(type.encode(type.fromObject(json)).finish());
  }

  /** Waits for the end of the call, or until it has received `count` messages. */
  async wait(count = Infinity): Promise<this> {
    await until(
      `${this.method.name} is answered`,
      () => this.status !== null || this.received.length >= count,
    );
    return this;
  }
}

export class GrpcCall<Request, Response> extends Call<Request, Response> {
  readonly requests;

  constructor(method: Method<Request, Response>, client: Client, token: string | undefined) {
    super(method);
    const metadata = Metadata.fromHttp2Headers({ token });
    // On the wire, a unary call is a stream with one message in each direction.
    this.requests = client.makeBidiStreamRequest(method.path, asIs, asIs, metadata);
    this.requests.on('data', (bytes: Buffer) => this.received.push(toJson(method.response, bytes)));
    this.requests.on(
      'error',
      ({ code, details }: StatusObject) => (this.status = { code, message: details }),
    );
    this.requests.on('end', () => (this.status ??= { code: 0 }));
  }

  send(request: Input<Request>): void {
    this.requests.write(this.method.request.encode(request));
  }

  cancel(): void {
    this.requests.cancel();
  }
}

/**
 * A call through the JSON gateway. Of an error it keeps code and message; raftkv sends more fields
 * (docs/reference/differences-from-etcd.md).
 */
export class GatewayCall<Request, Response> extends Call<Request, Response> {
  readonly requests;

  constructor(method: Method<Request, Response>, url: string, token: string | undefined) {
    super(method);
    const headers = token === undefined ? {} : { authorization: token };
    const onError = ({ message }: Error) => (this.status ??= { code: -1, message });
    this.requests = httpRequest(url, { method: 'POST', headers, agent: false }, (response) => {
      this.http = `${response.statusCode} ${response.headers['content-type']}`;
      createInterface(response)
        .on('line', (line) => this.#onLine(line, response.statusCode === 200))
        .on('error', onError)
        .on('close', () => (this.status ??= { code: 0 }));
    });
    this.requests.on('error', onError);
  }

  send(request: Input<Request>): void {
    const text = JSON.stringify(toJson(this.method.request, this.method.request.encode(request)));
    // The gateway also accepts names in camel case, and 64-bit integers as numbers. Requests to the
    // older path use these forms.
    const otherForm = text
      .replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase())
      .replace(/"(-?\d{1,3})"/g, '$1');
    this.requests.write(this.requests.path.startsWith('/v3beta') ? otherForm : text);
  }

  cancel(): void {
    this.requests.destroy();
  }

  #onLine(line: string, isOk: boolean): void {
    const json = (line.startsWith('{') ? JSON.parse(line) : { message: line }) as Json;
    const { result, error }: Json = this.method.serverStreams
      ? json
      : { [isOk ? 'result' : 'error']: json };
    if (result !== undefined) return void this.received.push(result as Json);
    const { code, message } = (error ?? json) as { code: number; message: string };
    this.status = { code, message };
  }
}
