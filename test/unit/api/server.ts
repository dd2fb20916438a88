import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { after } from 'node:test';
import { Client, credentials } from '@grpc/grpc-js';
import { loadSync, type MethodDefinition, type ServiceDefinition } from '@grpc/proto-loader';
import { type ClientListenerOptions, listenForClients } from '../../../src/api/http/listen.js';
import { httpRoutes } from '../../../src/api/http/routes.js';
import { clientServices } from '../../../src/api/services.js';
import { silentLogger } from '../../../src/lib/logger.js';
import type { Status } from '../../../src/rpc/status.js';
import { FakeMember } from './fake-member.js';

export const MAX_REQUEST_BYTES = 1_572_864;

const API_FILES = ['rpc.proto', 'v3lock.proto', 'v3election.proto', 'health.proto'];

const definitions = loadSync(API_FILES, {
  includeDirs: ['proto'],
  keepCase: true,
  longs: String,
  enums: String,
});

type AnyMethod = MethodDefinition<object, object>;

/** All methods of the files in proto/, by path. */
export const protoMethods: ReadonlyMap<string, AnyMethod> = new Map(
  Object.values(definitions)
    .filter((definition) => !('format' in definition)) // services; messages and enums have a format
    .flatMap((service) => Object.values(service as ServiceDefinition) as AnyMethod[])
    .map((method) => [method.path, method]),
);

/** Calls `cleanup` after the current test, or if there is none, after all tests of the file. */
export function atEnd(cleanup: () => unknown): void {
  after(async () => void (await cleanup()));
}

/** A server on a free port, with a fake member. */
export async function serve(options: Partial<ClientListenerOptions> = {}) {
  const member = new FakeMember();
  const logger = options.logger ?? silentLogger;
  const { table, health } = clientServices(member, logger);
  const server = await listenForClients({
    listenUrls: ['http://127.0.0.1:0'],
    table,
    http: httpRoutes({ member, logger, version: '1.2.3' }),
    logger,
    maxRequestBytes: MAX_REQUEST_BYTES,
    ...options,
  });
  atEnd(() => server.close(0));
  return {
    member,
    server,
    health,
    hostAndPort: (server.addresses[0] as string).slice('http://'.length),
  };
}

/** Sends an HTTP request with any Host header, which fetch does not permit. */
export async function ask(
  hostAndPort: string,
  method: string,
  path: string,
  headers = {},
  body = '',
) {
  const [host, port] = hostAndPort.split(':');
  const sent = request({ host, port, method, path, headers: { connection: 'close', ...headers } });
  const [response] = (await once(sent.end(body), 'response')) as [IncomingMessage];
  return { status: response.statusCode, headers: response.headers, text: await text(response) };
}

export function dial(hostAndPort: string): Client {
  const client = new Client(hostAndPort, credentials.createInsecure(), {
    'grpc.max_receive_message_length': -1,
  });
  atEnd(() => client.close());
  return client;
}

const asIs = (bytes: Buffer): Buffer => bytes;

/** Makes a unary call with an encoded request. Rejects with the ServiceError of grpc-js. */
export function callRaw(client: Client, path: string, content: Buffer): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(path, asIs, asIs, content, (error, reply) => {
      if (error) reject(error);
      else resolve(reply as Buffer);
    });
  });
}

/** Makes a unary call. Request and response are objects with the field names of the proto files. */
export async function call(client: Client, path: string, request: object): Promise<object> {
  const method = protoMethods.get(path) ?? assert.fail(`${path} is not in proto/`);
  return method.responseDeserialize(await callRaw(client, path, method.requestSerialize(request)));
}

/** For assert.rejects: the status and the exact text. */
export const failsWith = (code: Status, details: string) => ({ code, details });
