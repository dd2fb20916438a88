/*
 * Puts and gets a key with a standard gRPC client and the shipped .proto files, without raftkv's
 * library. It is an ES module. Start a cluster with `npm start`.
 * Then run in a second terminal: npx tsx examples/plain-grpc.ts
 */
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { credentials, makeGenericClientConstructor } from '@grpc/grpc-js';
import { load, type ServiceDefinition } from '@grpc/proto-loader';

interface RangeResponse {
  kvs: { value: Buffer; modRevision: string }[];
}

const protoFile = new URL('proto/rpc.proto', import.meta.resolve('raftkv/package.json'));
const definitions = await load(fileURLToPath(protoFile), { longs: String, defaults: true });
const KV = makeGenericClientConstructor(definitions['etcdserverpb.KV'] as ServiceDefinition, 'KV');

const endpoint = process.env['RAFTKV_ENDPOINTS']?.split(',')[0] ?? '127.0.0.1:2379';
const client = new KV(endpoint, credentials.createInsecure());
const call = (method: string, request: object): Promise<unknown> =>
  promisify(client[method]!.bind(client) as (request: object, done: () => void) => void)(request);

// Keys and values are bytes. The loader would read a string as base64.
const key = Buffer.from('examples/greeting');
await call('Put', { key, value: Buffer.from('hello, gRPC') });
const { kvs } = (await call('Range', { key })) as RangeResponse;
for (const kv of kvs) console.log(`${kv.value.toString()} (revision ${kv.modRevision})`);
client.close();
