import { setTimeout as sleep } from 'node:timers/promises';
import {
  END_HEADERS,
  frame,
  HEADERS,
  largeWindow,
  opening,
  PING,
  RST_STREAM,
  SETTINGS,
  uint32,
} from '../../http2/raw-client.js';
import { collidingStreamIds } from '../../lib/collisions.js';
import { auth, messages, methods } from '../../wire/etcd-messages.js';
import { framed, type GrpcConnection, type Metadata } from '../../wire/grpc-connection.js';
import { encode } from '../../wire/protobuf.js';
import { VICTIM } from '../honest-client.js';
import { below, callOn, KIB, metadataOf, MIB, times, WATCH_PATH } from '../requests.js';
import { LARGE_KEYS, SMALL_KEYS, type Trouble } from '../trouble.js';
import {
  callFrames,
  FIELD_BEFORE_LATEST,
  GZIP,
  gzipMessage,
  headerBlock,
  indexedField,
  LATEST_FIELD,
  METHOD_AND_SCHEME,
  plainField,
  streamOfCall,
} from './frames.js';

const KEEP_ALIVE_PATH = methods.leaseKeepAlive.path;
const CANCEL = uint32(8);
const SMALL_GET = encode(methods.range.request, { key: 'none' });
const LIST = encode(methods.range.request, below(SMALL_KEYS.folder));

/** Sends `body` without ending the request. Resolves when the member ends the call. */
export function leaveOpen(
  connection: GrpcConnection,
  path: string,
  body: Buffer,
  metadata: Metadata,
): Promise<unknown> {
  return new Promise((resolve) => connection.start(path, body, resolve, metadata, true));
}

const tokenFields = (token: string): Buffer[] =>
  metadataOf(token).map(([name, value]) => plainField(name, value));

export const GRPC_TROUBLES: readonly Trouble[] = [
  {
    name: 'impatient-lists',
    description: 'thousands of lists at once, which time out or are cancelled while they wait',
    async run(scene) {
      const connections = scene.between('connections', 10, 30);
      const calls = scene.between('calls', 150, 400);
      const end = scene.pick('end', ['deadline', 'reset', 'disconnect']);
      const deadline = end === 'deadline' ? [plainField('grpc-timeout', '1S')] : [];
      const block = headerBlock(
        methods.range.path,
        ...deadline,
        ...tokenFields(await scene.logIn()),
      );
      const lists = Buffer.concat(times(calls, (call) => callFrames(call, block, LIST)));
      const sockets = times(connections, () => scene.send([opening, largeWindow, lists]).resume());
      await sleep(1_000);
      const resets = Buffer.concat(
        times(calls, (call) => frame(RST_STREAM, 0, streamOfCall(call), CANCEL)),
      );
      for (const socket of sockets) {
        if (end === 'reset') socket.write(resets);
        else if (end === 'disconnect') socket.destroy();
      }
    },
  },
  {
    name: 'header-hoard',
    description: 'calls with 60 KB of headers from HPACK references, and no message',
    async run(scene) {
      const connections = scene.between('connections', 19, 40);
      const calls = scene.between('calls', 1_100, 1_500);
      const path = scene.pick('path', [methods.range.path, WATCH_PATH, auth.authenticate.path]);
      const first = headerBlock(path, indexedField('padding', 'x'.repeat(3_900)));
      const block = headerBlock(path, ...times(15, () => LATEST_FIELD));
      const frames = Buffer.concat(
        times(calls, (call) => callFrames(call, call === 0 ? first : block)),
      );
      await scene.waitUntilSent(times(connections, () => scene.send([opening, frames]).resume()));
    },
  },
  {
    name: 'colliding-ids',
    description: 'calls whose stream ids fall into one bucket of a Map, and then a disconnect',
    async run(scene) {
      const connections = scene.between('connections', 1, 3);
      const ids = collidingStreamIds(scene.between('calls', 20_000, 30_000));
      const block = headerBlock(scene.pick('path', [methods.range.path, WATCH_PATH]));
      const frames = Buffer.concat(ids.map((id) => frame(HEADERS, END_HEADERS, id, block)));
      const sockets = times(connections, () => scene.send([opening, frames]).resume());
      await scene.waitUntilSent(sockets);
      await sleep(500);
      for (const socket of sockets) socket.end();
    },
  },
  {
    name: 'unknown-methods',
    description: 'thousands of calls of an unknown method with a long name',
    async run(scene) {
      const connections = scene.between('connections', 1, 4);
      const calls = scene.between('calls', 5_000, 10_000);
      const name = scene.pick('letter', ['%', '\xe9']).repeat(3_900);
      const path = scene
        .pick('path', ['/etcdserverpb.KV/NAME', '/NAME/Range', 'NAME'])
        .replace('NAME', name);
      const type = indexedField('content-type', 'application/grpc');
      const first = Buffer.concat([METHOD_AND_SCHEME, indexedField(':path', path), type]);
      const block = Buffer.concat([METHOD_AND_SCHEME, FIELD_BEFORE_LATEST, LATEST_FIELD]);
      const frames = Buffer.concat(
        times(calls, (call) => callFrames(call, call === 0 ? first : block)),
      );
      await scene.waitUntilSent(times(connections, () => scene.send([opening, frames]).resume()));
    },
  },
  {
    name: 'gzip-streams',
    description: 'hundreds of small messages on streams, each of which inflates to megabytes',
    async run(scene) {
      const streams = scene.between('streams', 1, 8);
      const count = scene.between('messages', 300, 600);
      const path = scene.pick('path', [WATCH_PATH, KEEP_ALIVE_PATH]);
      const token = scene.pick('loggedIn', [false, true]) ? await scene.logIn() : '';
      // Field 15 is unknown. It is a number, so the member has to skip each one.
      const bomb = gzipMessage(Buffer.alloc(1.5 * MIB, Buffer.of(0x78, 0x00)));
      const body = Buffer.concat(times(Math.ceil(count / streams), () => bomb));
      const [connection] = (await scene.connections(1)) as [GrpcConnection];
      await scene.waitFor(
        times(streams, () => leaveOpen(connection, path, body, [...GZIP, ...metadataOf(token)])),
      );
    },
  },
  {
    name: 'half-messages',
    description: 'hundreds of large messages whose last byte never arrives',
    async run(scene) {
      const count = scene.pick('connections', [2, 20, 200]);
      const body = framed(Buffer.alloc(scene.between('KiB', 1_000, 1_500) * KIB)).subarray(0, -1);
      const path = scene.pick('path', [methods.put.path, WATCH_PATH]);
      const metadata = metadataOf(scene.pick('loggedIn', [false, true]) ? await scene.logIn() : '');
      const connections = await scene.connections(count);
      await scene.waitFor(
        connections.flatMap((one) =>
          times(200 / count, () => leaveOpen(one, path, body, metadata)),
        ),
      );
    },
  },
  {
    name: 'unread-replies',
    description: 'asks for large ranges, transactions or backups, and never reads',
    async run(scene) {
      const count = scene.between('connections', 10, 60);
      const calls = scene.between('calls', 5, 30);
      const name = scene.pick('method', ['range', 'txn', 'snapshot']);
      const range = below(LARGE_KEYS.folder);
      const write = { success: [{ request_put: { key: 'unread' } }, { request_range: range }] };
      const { path, request } = methods[name];
      const body = framed(encode(request, { range, txn: write, snapshot: {} }[name]));
      const metadata = metadataOf(await scene.logIn());
      for (const connection of await scene.connections(count)) {
        connection.stopReading();
        times(calls, () => connection.start(path, body, () => undefined, metadata));
      }
    },
  },
  {
    name: 'unread-watches',
    description: 'many watches of a key with large values, which are never read',
    async run(scene) {
      const count = scene.between('connections', 10, 100);
      const watches = scene.between('watches', 1, 50);
      const value = Buffer.alloc(scene.between('KiB', 100, 900) * KIB);
      const { honest } = scene.stage;
      const watch = { key: 'unread/0', prev_kv: true, start_revision: await honest.revision() };
      const create = framed(encode(messages.WatchRequest, { create_request: watch }));
      const metadata = metadataOf(await scene.logIn());
      for (const connection of await scene.connections(count)) {
        connection.stopReading();
        void leaveOpen(
          connection,
          WATCH_PATH,
          Buffer.concat(times(watches, () => create)),
          metadata,
        );
      }
      for (let round = 0; round < 8; round++) await honest.fill('unread/', 1, value);
    },
  },
  {
    name: 'write-flood',
    description: 'thousands of writes at once',
    async run(scene) {
      const count = scene.between('connections', 1, 20);
      const writes = scene.pick('writes', [100, 1_000, 5_000]);
      const value = Buffer.alloc((16 * MIB) / writes);
      const token = await scene.logIn();
      const connections = await scene.connections(count);
      const write = (index: number) =>
        scene.stage.ledger.write('write-flood', (key) =>
          callOn(connections[index % count] as GrpcConnection, methods.put, { key, value }, token),
        );
      await scene.waitFor(times(writes, write));
    },
  },
  {
    name: 'frame-flood',
    description: 'pings, settings, or calls that are reset at once, without reading',
    async run(scene) {
      const connections = scene.between('connections', 1, 10);
      const block = headerBlock(methods.range.path);
      const kinds = {
        ping: () => frame(PING, 0, 0, Buffer.alloc(8)),
        settings: () => frame(SETTINGS),
        reset: (call: number) =>
          Buffer.concat([
            callFrames(call, block, SMALL_GET),
            frame(RST_STREAM, 0, streamOfCall(call), CANCEL),
          ]),
      };
      const frames = Buffer.concat(
        times(40_000, kinds[scene.pick('kind', ['ping', 'settings', 'reset'])]),
      );
      await scene.waitUntilSent(times(connections, () => scene.send([opening, frames])));
    },
  },
  {
    name: 'bad-tokens',
    description: '100,000 calls with a forged token',
    needsUsers: true,
    async run(scene) {
      const connections = scene.pick('connections', [4, 20, 100]);
      const parts = [
        '{"alg":"HS256","typ":"JWT"}',
        '{"username":"root","revision":1}',
        'x'.repeat(32),
      ];
      const jwt = parts.map((part) => Buffer.from(part).toString('base64url')).join('.');
      // A simple token names the entry of the log that the member has to wait for.
      const token =
        scene.pick('form', ['jwt', 'simple']) === 'jwt' ? jwt : 'abcdefghijklmnop.99999999';
      const block = headerBlock(methods.range.path, ...tokenFields(token));
      const frames = Buffer.concat(
        times(100_000 / connections, (call) => callFrames(call, block, SMALL_GET)),
      );
      await scene.waitUntilSent(times(connections, () => scene.send([opening, frames]).resume()));
    },
  },
  {
    name: 'password-guesses',
    description: 'thousands of logins with wrong passwords',
    needsUsers: true,
    async run(scene) {
      const connections = scene.between('connections', 1, 20);
      const calls = scene.between('calls', 100, 1_000);
      const hangsUp = scene.pick('hangsUp', [false, true]);
      const block = headerBlock(auth.authenticate.path);
      const guess = (call: number) =>
        callFrames(
          call,
          block,
          encode(auth.authenticate.request, { name: VICTIM, password: `guess ${call}` }),
        );
      const frames = Buffer.concat(times(calls, guess));
      const sockets = times(connections, () => scene.send([opening, frames]).resume());
      await scene.waitUntilSent(sockets);
      if (hangsUp) sockets.forEach((socket) => socket.end());
    },
  },
  {
    name: 'long-labels',
    description: 'many long values of client-api-version, then unread requests for /metrics',
    async run(scene) {
      const letter = scene.pick('letter', ['x', '"']);
      const scrapes = scene.between('scrapes', 60, 120);
      const token = tokenFields(await scene.logIn());
      const version = (call: number) =>
        plainField('client-api-version', `${call}${letter.repeat(60_000)}`);
      const calls = times(120, (call) =>
        callFrames(call, headerBlock(methods.range.path, version(call), ...token), SMALL_GET),
      );
      await scene.waitUntilSent([scene.send([opening, ...calls]).resume()]);
      await sleep(500);
      const scrape = 'GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n';
      await scene.waitUntilSent(times(scrapes, () => scene.send([scrape])));
    },
  },
];
