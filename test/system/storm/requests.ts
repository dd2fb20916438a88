import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { CONNECTION_LOST, type Metadata } from '../../support/wire/grpc-connection.js';
import { CallError } from '../cluster/harness.js';

export const KIB = 1024;
export const MIB = 1024 * KIB;
export const HOST = '127.0.0.1';
export const NO_SPACE = 'etcdserver: mvcc: database space exceeded';
/** After this time a client gives up a request. */
export const ATTEMPT_MS = 30_000;

export const mib = (bytes: number) => `${Math.round(bytes / MIB)} MiB`;
export const base64 = (value: string | Buffer) => Buffer.from(value).toString('base64');
export const times = <T>(count: number, make: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => make(index));
/** Joins `count` parts. */
export const joined = (count: number, make: (index: number) => Buffer) =>
  Buffer.concat(times(count, make));

/** The range of all keys in a folder such as `small/`. */
export const below = (folder: string) => ({ key: folder, range_end: `${folder.slice(0, -1)}0` });

/** @param token empty: the caller has not logged in */
export const metadataOf = (token: string): Metadata => (token ? [['token', token]] : []);

/**
 * Sends an HTTP request on a new connection: a POST if it has a body. Resolves to a response with
 * status 200, whose body is still unread.
 *
 * @throws CallError for another status
 */
export async function openHttp(
  port: number,
  path: string,
  body?: object,
  token = '',
  signal = AbortSignal.timeout(ATTEMPT_MS),
): Promise<IncomingMessage> {
  const headers = token ? { authorization: token } : {};
  const method = body ? 'POST' : 'GET';
  const sent = request({ host: HOST, port, path, method, headers, agent: false, signal });
  // An error reaches `once`, or later the reader of the response.
  sent.on('error', () => undefined).end(JSON.stringify(body));
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  if (response.statusCode === 200) return response;
  const reason = await text(response);
  const error = (reason.startsWith('{') ? JSON.parse(reason) : {}) as {
    code?: number;
    message?: string;
  };
  throw new CallError(error.code ?? CONNECTION_LOST, error.message ?? reason);
}

/** Makes one HTTP request and returns the body of its response. */
export const httpAt = (...args: Parameters<typeof openHttp>) => openHttp(...args).then(text);
