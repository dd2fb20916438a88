import { type ClientRequest, type IncomingMessage, request as httpRequest } from 'node:http';
import { text } from 'node:stream/consumers';
import { call, CallError, callOnce } from '../cluster/harness.js';
import type { Method } from '../wire/etcd-messages.js';
import { CONNECTION_LOST, type GrpcConnection, type Metadata } from '../wire/grpc-connection.js';
import type { Decoded, Fields } from '../wire/protobuf.js';

export const KIB = 1024;
export const MIB = 1024 * KIB;
export const HOST = '127.0.0.1';
export const WATCH_PATH = '/etcdserverpb.Watch/Watch';
export const NO_SPACE = 'etcdserver: mvcc: database space exceeded';
/** After this time a client gives up a request. */
const ATTEMPT_MS = 30_000;

export const mib = (bytes: number): string => `${Math.round(bytes / MIB)} MiB`;
export const base64 = (value: string | Buffer): string => Buffer.from(value).toString('base64');
export const times = <T>(count: number, make: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => make(index));

/** The range of all keys in a folder such as `small/`. */
export const below = (folder: string) => ({ key: folder, range_end: `${folder.slice(0, -1)}0` });

/** @param token empty: the caller has not logged in */
export const metadataOf = (token: string): Metadata => (token === '' ? [] : [['token', token]]);

/** Makes one gRPC call. @throws CallError */
export function callOn(
  connection: GrpcConnection,
  method: Method,
  fields: Fields,
  token: string,
): Promise<Decoded> {
  return call(connection, method, fields, ATTEMPT_MS, metadataOf(token));
}

/** Makes one gRPC call on a new connection. */
export function callAt(port: number, method: Method, fields: Fields, token = ''): Promise<Decoded> {
  return callOnce(port, method, fields, ATTEMPT_MS, metadataOf(token));
}

/** Sends an HTTP request on a new connection: a POST if it has a body. */
export function sendHttp(
  port: number,
  path: string,
  body: object | null,
  token: string,
): ClientRequest {
  const headers = token === '' ? {} : { authorization: token };
  const method = body === null ? 'GET' : 'POST';
  const request = httpRequest({ host: HOST, port, path, method, headers, agent: false });
  return request.end(body === null ? undefined : JSON.stringify(body));
}

/** Resolves to a response with status 200, whose body is still unread. @throws CallError */
export async function responseTo(request: ClientRequest): Promise<IncomingMessage> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request.on('response', resolve);
    request.on('error', ({ message }) => reject(new CallError(CONNECTION_LOST, message)));
  });
  if (response.statusCode === 200) return response;
  const body = await text(response);
  const isJson = response.headers['content-type']?.startsWith('application/json') === true;
  const { code, message } = (isJson ? JSON.parse(body) : {}) as { code?: number; message?: string };
  throw new CallError(code ?? CONNECTION_LOST, message ?? `HTTP ${response.statusCode}: ${body}`);
}

/** Makes one HTTP request and returns the body of its response. */
export async function httpAt(
  port: number,
  path: string,
  body: object | null = null,
  token = '',
): Promise<string> {
  const request = sendHttp(port, path, body, token);
  request.setTimeout(ATTEMPT_MS, () => request.destroy(new Error('no response')));
  return text(await responseTo(request));
}
