import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { Running } from '../../unit/cli/processes.js';
import { executable } from '../../unit/cli/raftkv.js';
import { temporaryDirectory } from '../../unit/storage/fixtures.js';
import { daemons, options, raftkv } from './daemon.js';

const { place, serving } = daemons();

const b64 = (text: string): string => Buffer.from(text).toString('base64');
const ENHANCE_YOUR_CALM = 11;
const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 'latin1');
const EMPTY_SETTINGS = Buffer.from('000000040000000000', 'hex');
const PING = 6;

/**
 * Types of the frames that a member sends to a client that does not answer, until it closes the
 * connection.
 */
async function framesToSilent(port: number): Promise<number[]> {
  const socket = connect(port, '127.0.0.1');
  socket.write(Buffer.concat([PREFACE, EMPTY_SETTINGS]));
  let bytes: Buffer = Buffer.alloc(0);
  socket.on('data', (chunk: Buffer) => (bytes = Buffer.concat([bytes, chunk])));
  socket.on('error', () => undefined);
  await once(socket, 'close');
  const types: number[] = [];
  for (let at = 0; at + 9 <= bytes.length; at += 9 + bytes.readUIntBE(at, 3)) {
    types.push(bytes[at + 3] ?? -1);
  }
  return types;
}

/** Makes a streaming call over HTTP and returns its first lines. */
function streamed(endpoint: string, body: object) {
  const giveUp = new AbortController();
  const lines = (async function* () {
    const request = { method: 'POST', body: JSON.stringify(body), signal: giveUp.signal };
    const { body: stream } = await fetch(`${endpoint}/v3/watch`, request);
    let text = '';
    for await (const chunk of stream as unknown as AsyncIterable<Uint8Array>) {
      text += Buffer.from(chunk).toString();
      const parts = text.split('\n');
      text = parts.pop() ?? '';
      for (const part of parts) {
        yield JSON.parse(part) as {
          result: { header: { revision: string }; created?: boolean; events?: unknown[] };
        };
      }
    }
  })();
  return { giveUp: () => giveUp.abort(), next: async () => (await lines.next()).value?.result };
}

test(
  '--max-concurrent-streams, --max-txn-ops, --max-request-bytes, --watch-progress-notify-interval, --metrics',
  options,
  async (t) => {
    const lone = await place('bounded');
    await serving(lone, [
      '--max-concurrent-streams=1',
      '--max-txn-ops=2',
      '--max-request-bytes=2048',
      '--experimental-watch-progress-notify-interval=100ms',
      '--metrics=extensive',
      '--bcrypt-cost=4',
    ]);
    const cli = (args: readonly string[], input?: string) =>
      raftkv([`--endpoints=${lone.endpoint}`, ...args], input === undefined ? {} : { input });

    const session: ClientHttp2Session = connectHttp2(lone.endpoint);
    t.after(() => session.destroy());
    const [settings] = (await once(session, 'remoteSettings')) as [
      { maxConcurrentStreams?: number },
    ];
    assert.equal(settings.maxConcurrentStreams, 1);

    assert.match(
      (await cli(['txn'], '\nput a 1\nput b 2\nput c 3\n\n\n')).stderr,
      /too many operations in txn request/,
    );
    assert.equal((await cli(['txn'], '\nput a 1\nput b 2\n\n\n')).code, 0);
    assert.match((await cli(['put', 'k', 'v'.repeat(3000)])).stderr, /request is too large/);

    const watch = { create_request: { key: b64('k'), progress_notify: true } };
    const first = streamed(lone.endpoint, watch);
    assert.equal((await first.next())?.created, true);
    const progress = await first.next();
    assert.deepEqual(
      [progress?.header.revision, progress?.events],
      ['2', undefined],
      'progress, and nothing happened',
    );
    first.giveUp();

    assert.equal((await cli(['user', 'add', 'alice', '--new-user-password=pw'])).code, 0);
    const metrics = await (await fetch(`${lone.endpoint}/metrics`)).text();
    assert.match(metrics, /^grpc_server_handling_seconds_bucket\{/m);
  },
);

test(
  '--grpc-keepalive-min-time: a client that pings too often is disconnected',
  options,
  async (t) => {
    const lone = await place('calm');
    await serving(lone, ['--grpc-keepalive-min-time=5m']);
    const session = connectHttp2(lone.endpoint);
    t.after(() => session.destroy());
    session.on('error', () => undefined);
    await once(session, 'connect');
    const goAway = once(session, 'goaway') as Promise<[number, number, Buffer | undefined]>;
    for (let count = 0; count < 4 && !session.closed && !session.destroyed; count++) {
      session.ping(() => undefined);
    }
    const [code, , data] = await goAway;
    assert.deepEqual([code, data?.toString()], [ENHANCE_YOUR_CALM, 'too_many_pings']);
  },
);

test(
  '--grpc-keepalive-interval and -timeout: a client that does not answer pings is disconnected',
  options,
  async () => {
    const lone = await place('silent');
    await serving(lone, ['--grpc-keepalive-interval=1s', '--grpc-keepalive-timeout=100ms']);
    assert.ok((await framesToSilent(lone.client)).includes(PING));
  },
);

test('--max-learners limits the number of learners', options, async () => {
  const lone = await place('learning');
  await serving(lone, ['--experimental-max-learners=2']);
  const add = (port: number) =>
    raftkv([
      `--endpoints=${lone.endpoint}`,
      'member',
      'add',
      `n${port}`,
      '--learner',
      `--peer-urls=http://127.0.0.1:${port}`,
    ]);
  assert.equal((await add(1)).code, 0);
  assert.equal((await add(2)).code, 0);
  assert.match((await add(3)).stderr, /too many learner members in cluster/);
});

/**
 * Keeps objects alive for a while, as requests do, and prints the size of a semi-space in MiB. A
 * full semi-space is not measured, because V8 can let it overflow until the next collection.
 */
const GROW_YOUNG_GENERATION = `
console.error('preloaded');
process.on('SIGUSR2', async () => {
  const kept = [];
  let largest = 0;
  for (let turn = 0; turn < 1000; turn++) {
    kept[turn % 100] = Array.from({ length: 10_000 }, () => ({ turn }));
    const space = require('node:v8').getHeapSpaceStatistics().find((s) => s.space_name === 'new_space');
    const hasRoom = space.space_available_size > 2 ** 20;
    if (hasRoom) largest = Math.max(largest, space.space_used_size + space.space_available_size);
    await new Promise(setImmediate);
  }
  console.error('semi-space of ' + Math.round(largest / 2 ** 20) + ' MiB');
});`;

test('a member limits its young generation, unless the size is given', options, async (t) => {
  const preload = join(await temporaryDirectory(t), 'preload.cjs');
  writeFileSync(preload, GROW_YOUNG_GENERATION);
  const sizeWith = async (name: string, flag: string): Promise<number> => {
    const NODE_OPTIONS = `--require ${preload} ${flag}`;
    const member = await serving(await place(name), [], { NODE_OPTIONS });
    assert.equal(member.stderr.match(/preloaded/g)?.length, 1);
    member.signal('SIGUSR2');
    return Number((await member.said(/semi-space of (\d+) MiB/))[1]);
  };
  const size = await sizeWith('plain', '');
  const isLimited = !process.versions.node.startsWith('20.');
  // The member reacts after a collection, which may be one too late. Node.js 24 would reach 64 MiB.
  assert.ok(isLimited ? size >= 6 && size <= 24 : size > 12, `${size} MiB`);
  assert.ok((await sizeWith('own', '--max-semi-space-size=32')) > 16);
});

/** Prints a line for each arena of glibc, after all threads of the pool have allocated memory. */
const LIST_ARENAS = `
process.on('SIGUSR2', async () => {
  const hash = require('node:util').promisify(require('node:crypto').pbkdf2);
  await Promise.all(Array.from({ length: 64 }, () => hash('', '', 10_000, 32, 'sha256')));
  require(process.cwd() + '/node_modules/koffi').load('libc.so.6').func('void malloc_stats()')();
});`;

test('the thread pool of a member has no arenas of its own', options, async (t) => {
  const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } };
  if (header.glibcVersionRuntime === undefined) return t.skip('needs glibc');
  const preload = join(await temporaryDirectory(t), 'preload.cjs');
  writeFileSync(preload, LIST_ARENAS);
  const member = await serving(await place('arenas'), [], { NODE_OPTIONS: `--require ${preload}` });
  member.signal('SIGUSR2');
  await member.said(/max mmap bytes/);
  const arenas = member.stderr.match(/^Arena \d+:/gm) ?? [];
  assert.ok(arenas.length > 0 && arenas.length <= 8, `${arenas.length} arenas`);
});

test('a member keeps the descriptors that it has inherited', options, async (t) => {
  const folder = await temporaryDirectory(t);
  const [secret, config] = [join(folder, 'secret'), join(folder, 'raftkv.yaml')];
  writeFileSync(secret, 'a'.repeat(64), { mode: 0o600 });
  writeFileSync(config, 'peer-secret-file: /dev/fd/7\n');
  const { args } = await place('inheriting');
  const program = [
    'sh',
    '-c',
    `exec "$@" 7<${secret}`,
    'sh',
    process.execPath,
    executable,
  ] as const;
  const member = new Running([...args, '--config-file', config], {}, { program });
  t.after(() => member.kill());
  await member.said(/ready to serve client requests/);
  member.signal('SIGTERM');
  assert.equal(await member.ended, 0);
});

test('a signal ends a member that waits for a key from a pipe', options, async (t) => {
  const pipe = join(await temporaryDirectory(t), 'pipe');
  assert.equal(spawnSync('mkfifo', [pipe]).status, 0);
  const { args } = await place('waiting');
  for (const flag of [
    `--peer-secret-file=${pipe}`,
    `--auth-token=jwt,sign-method=HS256,priv-key=${pipe}`,
  ]) {
    const member = new Running([...args, flag]);
    t.after(() => member.kill());
    // Returns when the member has opened the other end.
    const writer = await open(pipe, 'w');
    t.after(() => writer.close());
    member.signal('SIGTERM');
    assert.equal(await member.ended, 'SIGTERM');
  }
});

test('a member works with /dev/fd and the permission model', options, async (t) => {
  const path = join(await temporaryDirectory(t), 'raftkv.yaml');
  writeFileSync(path, 'data-dirr: 1\n');
  const descriptor = openSync(path, 'r');
  t.after(() => closeSync(descriptor));
  const errorOf = (nodeFlags: string[], file: string): string =>
    spawnSync(process.execPath, [...nodeFlags, 'bin/raftkv', 'server', '--config-file', file], {
      stdio: ['ignore', 'ignore', 'pipe', descriptor],
      env: { ...process.env, NODE_OPTIONS: '' },
      encoding: 'utf8',
    }).stderr;
  assert.match(errorOf([], '/dev/fd/3'), /data-dirr: unknown key/);
  if (!process.allowedNodeEnvironmentFlags.has('--permission')) return;
  const permissions = ['--permission', '--allow-fs-read=*', '--allow-addons'];
  assert.match(errorOf(permissions, path), /data-dirr: unknown key/);
});

test('a member keeps the address that it has printed for a debugger', options, async () => {
  const member = await serving(await place('debugged'), [], { NODE_OPTIONS: '--inspect=0' });
  assert.equal(member.stderr.match(/Debugger listening/g)?.length, 1);
});
