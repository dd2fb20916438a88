import assert from 'node:assert/strict';
import { Console } from 'node:console';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterEach, test } from 'node:test';
import { RemoteClient } from '../../../src/client/remote-client.js';
import type { Lock } from '../../../src/coordination/index.js';
import { startNode } from '../../../src/embed/embedded-node.js';
import { nodeConfig, type NodeOptions } from '../../../src/embed/node-options.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { until } from '../../support/until.js';
import { atEnd, cleanUp, folder, freeUrl, plan, start } from './support.js';

afterEach(cleanUp);

test('a single node opens no port, and keeps its data', async () => {
  const dataDir = folder();
  const first = await startNode({ name: 'alone', dataDir });
  await Promise.all([first.ready({ timeoutMs: Infinity }), first.ready({ timeoutMs: 2 ** 31 })]);
  assert.deepEqual(first.clientUrls, []);
  await first.coordinator().put('greeting', 'hello');
  await first.close();

  const second = await start({ name: 'alone', dataDir });
  await second.ready();
  const { kvs } = await second.client().get('greeting');
  assert.equal(kvs[0]?.value.toString(), 'hello');
  const { role, leader, members, name, id, clusterId } = second.status();
  assert.deepEqual(
    [role, leader, name, clusterId],
    ['leader', second.id, 'alone', second.clusterId],
  );
  assert.deepEqual(members, [
    { id, name: 'alone', isLearner: false, peerUrls: ['http://localhost:2380'], clientUrls: [] },
  ]);
});

test('a node without data begins with the backup of an earlier one', async () => {
  const [backupDir, dataDir] = [folder(), folder()];
  const first = await start({ dataDir });
  await first.coordinator().put('greeting', 'hello');
  await first.close();
  const writer = await start({ dataDir, server: { 'backup-dir': backupDir } });
  await until('there is a backup', () => readdirSync(backupDir).join().endsWith('.db'));
  await writer.close();

  const restored = await start({ server: { 'restore-from': backupDir } });
  assert.equal((await restored.coordinator().get('greeting'))?.value, 'hello');
});

test('clients of the encrypted client port and the application see the same keys', async () => {
  const url = (await freeUrl()).replace('http:', 'https:');
  const node = await start({ listenClientUrls: [url], server: { 'auto-tls': true } });
  await node.ready();
  assert.deepEqual(node.clientUrls, [url]);
  const remote = new RemoteClient({ endpoints: [url], tls: { insecureSkipVerify: true } });
  await remote.put('from', 'outside');
  assert.equal((await node.coordinator().get('from'))?.value, 'outside');
  remote.close();
});

test('rejects options that are unknown or do not fit together', async () => {
  const mistakes: readonly (readonly [Partial<NodeOptions> & Record<string, unknown>, RegExp])[] = [
    [
      { listenPeerUrl: [] },
      /listenPeerUrl is not an option of startNode; did you mean listenPeerUrls\?/,
    ],
    [{ logLevel: 'debug' }, /^logLevel is not an option of startNode/],
    [{ cluster: { discover: 'localhost:1' }, voters: 1 }, /^voters is not .* cluster\.voters\?$/],
    [
      { cluster: { discover: 'localhost:1' }, dataDir: undefined },
      /^cluster needs either dataDir or temporary\. /,
    ],
    [
      { cluster: { discover: 'localhost:1' }, dataDir: undefined, temporary: false },
      /needs either/,
    ],
    [{ cluster: { discover: 'localhost:1' }, dataDir: '' }, /^dataDir is empty/],
    [{ cluster: { discover: 'localhost:1' }, temporary: 'test' }, /^dataDir and temporary exclude/],
    [
      { dataDir: undefined, temporary: 'test' },
      /^dataDir is required, unless cluster and temporary/,
    ],
    [{ temporary: true as never }, /temporary of startNode must be the application's name/],
    [{ temporary: '../billing' }, /temporary of startNode must be the application's name/],
    [{ temporary: '' }, /temporary of startNode must be the application's name/],
    [
      { cluster: { discover: 'localhost:1', temporary: 'test' } as never },
      /^cluster.temporary is not an option; pass temporary beside cluster$/,
    ],
    [{ server: { 'cert-file': 'a' } }, /^server.cert-file needs server.key-file$/],
    [
      { backupIntervalMs: 5 },
      /^backupIntervalMs .* pass it as server: { 'backup-interval': ... }$/,
    ],
    // @ts-expect-error The compiler rejects the name too.
    [{ server: { unsafeNoFsync: true } }, /pass it as server: { 'unsafe-no-fsync': ... }$/],
    // @ts-expect-error The compiler rejects the name too.
    [{ server: { 'backup-dri': 'a' } }, /did you mean server.backup-dir\?$/],
    // @ts-expect-error The compiler rejects the name too.
    [{ server: { 'data-dir': 'a' } }, /^server.data-dir is not .* did you mean dataDir\?$/],
    // @ts-expect-error The compiler rejects the name too.
    [{ server: { 'log-level': 'debug' } }, /^server.log-level is not an option/],
    // @ts-expect-error The compiler knows the choices.
    [{ server: { console: 'yes' } }, /^server.console: expected on or/],
    // @ts-expect-error The compiler knows the type.
    [{ server: { 'max-txn-ops': true } }, /^server.max-txn-ops: expected a whole number/],
    [{ server: null as never }, /server of startNode must be an object, not null$/],
    [{ listenClientUrls: ['localhost'] }, /listenClientUrls: expected http:\/\/host:port/],
    [
      { server: { 'election-timeout': 100, 'heartbeat-interval': 50 } },
      /server.election-timeout 100 ms is too short/,
    ],
  ];
  assert.throws(() => nodeConfig({ name: 'n1' }), /^ConfigError: dataDir is required/);
  const cluster = { discover: 'localhost:1' };
  assert.throws(
    () => nodeConfig({ cluster, temporary: 'test', walDir: 'w' }),
    /^ConfigError: server.wal-dir needs dataDir/,
  );
  for (const [options, message] of mistakes) {
    await assert.rejects(startNode({ name: 'n1', dataDir: folder(), ...options }), {
      code: 'CONFIG_INVALID',
      message,
    });
  }
});

test('rejects a logger or a signal of the wrong type', async () => {
  const invalid = (message: RegExp) => ({ code: 'CONFIG_INVALID', message, retryable: false });
  await assert.rejects(
    start({ logger: {} as never }),
    invalid(/logger .* must be an object with the methods warn and error/),
  );
  await assert.rejects(start({ signal: new AbortController() as never }), invalid(/AbortSignal/));
});

test('logs to a console, with the message first and without debug lines', async () => {
  const output = new PassThrough({ encoding: 'utf8' });
  const logger = new Console(output);
  logger.debug = () => assert.fail('a console has no level that could hide this line');
  const node = await start({ logger });
  await node.ready();
  await node.close();
  assert.match(output.read() as string, /^became leader {\s+component: 'raft',/m);
});

test('a node without a port returns the metrics of its member, and none of the process', async () => {
  const node = await start();
  await node.ready();
  await node.coordinator().put('a', 'b');
  const text = await node.metrics();
  assert.match(text, /^etcd_server_has_leader 1$/m);
  assert.match(text, /^etcd_mvcc_put_total 1$/m);
  assert.doesNotMatch(text, /^(process|nodejs)_/m);
  await node.close();
  await assert.rejects(node.metrics(), { code: 'NODE_CLOSED' });
});

test('rejects ports in use and unusable directories, and releases what it has opened', async () => {
  const path = join(folder(), 'file');
  writeFileSync(path, '');
  await assert.rejects(start({ dataDir: path }), {
    code: 'CONFIG_INVALID',
    message: /^dataDir .* is a file/,
  });
  await assert.rejects(
    start({ initialCluster: { other: 'http://127.0.0.1:1' } }),
    /n1 is not in initialCluster/,
  );
  const url = await freeUrl();
  const dataDir = folder();
  const node = await start({ listenClientUrls: [url] });
  await assert.rejects(start({ dataDir, listenClientUrls: [url] }), { code: 'LISTEN_FAILED' });
  await assert.rejects(start({ dataDir, listenPeerUrls: [url], advertisePeerUrls: [url] }), {
    code: 'LISTEN_FAILED',
  });
  await (await start({ dataDir })).ready();
  await node.ready();
});

test('ready rejects only after a close has ended, because its error may end the process', async () => {
  const node = await start({ initialCluster: await plan(3) });
  const ready = node.ready({ timeoutMs: Infinity });
  void node.close();
  await assert.rejects(ready, { code: 'NODE_CLOSED' });
  assert.throws(() => node.client(), { code: 'NODE_CLOSED' });
});

test('a signal cancels the start, and closes a started node', async () => {
  const dataDir = folder();
  const reason = new Error('changed my mind');
  await assert.rejects(start({ dataDir, signal: AbortSignal.abort(reason) }), reason);
  for (const turns of [0, 2, 8]) {
    const stop = new AbortController();
    const starting = start({ dataDir, signal: stop.signal });
    for (let turn = 0; turn < turns; turn++) await new Promise((resolve) => setImmediate(resolve));
    stop.abort(reason);
    await starting.then(
      (node) => node.close(),
      (thrown: unknown) => assert.equal(thrown, reason),
    );
  }
  const stop = new AbortController();
  const node = await start({ dataDir, signal: stop.signal });
  stop.abort();
  await assert.rejects(node.ready(), { code: 'NODE_CLOSED' });
  await node.close();
});

test('ready() fails at its timeout or with its signal while there is no leader', async () => {
  const node = await start({ server: { 'election-timeout': 40_000 } });
  await assert.rejects(node.ready({ timeoutMs: 0 }), {
    code: 'NODE_NOT_READY',
    message:
      /^not ready within 0 ms: there is no leader; none has been known for \d+\.\d s, in term \d+; this is the only member and will become leader after its election timeout$/,
  });
  for (const timeoutMs of [0.5, -1]) {
    await assert.rejects(node.ready({ timeoutMs }), { code: 'NODE_NOT_READY' });
  }
  await assert.rejects(node.ready({ timeout: 1 } as object), /timeout is not an option of ready/);
  const stop = new AbortController();
  const waiting = node.ready({ signal: stop.signal });
  stop.abort(new Error('enough'));
  await assert.rejects(waiting, /enough/);
});

test('close() ends all waiting calls, also before the node is ready, and can be called twice', async () => {
  const node = await start({ server: { 'election-timeout': 40_000 } });
  const coordinator = node.coordinator({ defaultTimeoutMs: 60_000 });
  const waiting = [
    assert.rejects(node.ready(), { code: 'NODE_CLOSED' }),
    assert.rejects(coordinator.put('a', 'b'), { code: 'COORDINATION_CLOSED' }),
    assert.rejects(coordinator.lock('a'), { code: 'COORDINATION_CLOSED' }),
    assert.rejects(node.client().put('a', 'b', {}, { timeoutMs: 60_000 }), {
      code: 'CLIENT_ABORTED',
    }),
  ];
  const watcher = node.client().watch('a');
  const closing = node.close();
  await node.close();
  await Promise.all([closing, ...waiting]);
  for await (const response of watcher) {
    assert.fail(`${response.header.revision} arrived after the end`);
  }
  assert.throws(() => node.coordinator(), { code: 'NODE_CLOSED' });
  await assert.rejects(coordinator.get('a'), { code: 'COORDINATION_CLOSED' });
});

test('the methods of a node reject unknown options', async () => {
  const node = await start();
  const unknown = { code: 'CONFIG_INVALID', message: /^ttl is not an option/ };
  await assert.rejects(node.ready({ ttl: 5 } as never), unknown);
  assert.throws(() => node.client({ ttl: 5 } as never), unknown);
  assert.throws(() => node.coordinator({ ttl: 5 } as never), unknown);
});

test('close() keeps the member running until the work under a lock has ended', async () => {
  const node = await start();
  await node.ready();
  const coordinator = node.coordinator({ closeGraceMs: 0, defaultTimeoutMs: 600_000 });
  const client = node.client({ commandTimeoutMs: 600_000 });
  const idle = node.coordinator({ defaultTimeoutMs: 600_000 });
  const work = async (lock: Lock) => {
    void node.close();
    assert.equal(lock.signal.aborted, true);
    await coordinator.put('progress', 'saved');
    await client.put('progress', 'saved again');
    await idle.once('step', () => 0, { ttlMs: 600_000 });
    return coordinator.get(lock.key);
  };
  assert.notEqual(await coordinator.withLock('job', work, { ttlMs: 600_000 }), undefined);
  await node.close();
});

test('work can use all methods of the node while close() waits for it', async () => {
  const node = await start();
  await node.ready();
  const [patient, lasting] = [{ defaultTimeoutMs: 600_000 }, { ttlMs: 600_000 }];
  const work = async () => {
    void node.close();
    await node.ready();
    assert.match(await node.metrics(), /^etcd_server_has_leader 1$/m);
    await node.client({ commandTimeoutMs: 600_000 }).put('key', 'value');
    const late = node.coordinator(patient);
    const entry = await late.withLock('inner', () => late.get('key'), lasting);
    // This must not wait for the work of the other coordinator, which is the caller.
    await new Promise<void>((resolve) => void late.close().then(() => resolve()));
    return entry?.value;
  };
  assert.equal(await node.coordinator(patient).withLock('outer', work, lasting), 'value');
  await node.close();
});

test('work that keeps starting more work on new coordinators cannot postpone close()', async () => {
  const node = await start();
  await node.ready();
  let [begun, refusal] = [0, ''];
  const work = async () => {
    void node.close();
    const own = ++begun;
    startNext();
    await until('the next work has begun or was refused', () => begun > own || refusal !== '');
  };
  const startNext = () =>
    void node
      .coordinator({ defaultTimeoutMs: 600_000 })
      .withLock(`lock ${begun}`, work, { ttlMs: 600_000 })
      .catch(({ code }: { code: string }) => (refusal = code));
  startNext();
  await until('work is refused', () => refusal !== '');
  await node.close();
  assert.deepEqual([refusal, begun > 1], ['COORDINATION_CLOSED', true]);
});

test('a client that modifies the bytes of an event does not affect other clients', async () => {
  const node = await start();
  await node.ready();
  const watches = [node.client(), node.client()].map((client) => client.watch('shared'));
  await Promise.all(watches.map(({ created }) => created));
  await node.client().put('shared', 'as it was put');
  const values: string[] = [];
  for (const watch of watches) {
    for await (const { events } of watch) {
      const value = events[0]?.kv.value;
      values.push(String(value));
      value?.fill(42);
      break;
    }
  }
  assert.deepEqual(values, ['as it was put', 'as it was put']);
});

test('says what to pass if there are no options', async () => {
  for (const options of [undefined, null, './data']) {
    await assert.rejects(startNode(options as never), {
      code: 'CONFIG_INVALID',
      message: /such as { dataDir/,
    });
  }
});

test('refuses a listener for a change of the leader, and names the alternative', async () => {
  const node = await start();
  assert.throws(() => node.on('leader' as 'failed', () => {}), /use coordinator.lead/);
});

/** Has the methods of Nest's logger, which need `this`. */
class NestLogger {
  readonly lines: string[] = [];
  log(message: string) {
    this.lines.push(message);
  }
  warn(message: string) {
    this.log(message);
  }
  error(message: string) {
    this.log(message);
  }
}

function setVariable(name: string, value: string): void {
  process.env[name] = value;
  atEnd(() => Reflect.deleteProperty(process.env, name));
}

test('a node and its coordinator accept a logger with log instead of info', async () => {
  const logger = new NestLogger();
  const node = await start({ logger });
  await node.ready();
  node.coordinator({ logger });
  await until('the member logs', () => logger.lines.includes('became leader'));
});

test('refuses a data directory that the next deploy of Next.js would replace', async () => {
  const refusal = { code: 'CONFIG_INVALID', message: /in the output of Next.js/ };
  await assert.rejects(start({ dataDir: join(folder(), '.next/standalone/data') }), refusal);
  setVariable('__NEXT_PRIVATE_STANDALONE_CONFIG', '{}');
  await assert.rejects(start({ dataDir: 'raftkv-data' }), refusal);
  await start({ dataDir: folder() });
});

test('warns if PM2 has its default kill timeout', async () => {
  const warns = async () => {
    const logger = new NestLogger();
    await start({ logger });
    return logger.lines.some((line) => line.includes('kill_timeout'));
  };
  setVariable('pm_id', '0');
  assert.equal(await warns(), true);
  setVariable('kill_timeout', '60000');
  assert.equal(await warns(), false);
});

test('after a hot reload, the work of the new coordinator replaces the old work', async () => {
  const dataDir = folder();
  const leaders: string[] = [];
  for (const code of ['first', 'second', 'third']) {
    const node = await start({ dataDir });
    node.coordinator({ logger: silentLogger }).lead('e', () => leaders.push(code));
    await until('the new code leads', () => leaders.at(-1) === code);
  }
});

test('work can await close() of its node, and is still recorded', async () => {
  const dataDir = folder();
  const node = await start({ dataDir, logger: silentLogger });
  await node.ready();
  await node.coordinator().once('task', () => node.close());
  await node.close();
  const next = await start({ dataDir });
  await next.ready();
  assert.deepEqual(await next.coordinator().once('task', () => 0), { ran: false });
});
