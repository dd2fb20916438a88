import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, renameSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { restoreBackup } from '../../../src/backup/restore/manual.js';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { parseInitialCluster } from '../../../src/config/initial-cluster.js';
import { daemons, type Lone, options, raftkv } from './daemon.js';

const { folder, place, serving, start } = daemons();

async function placeWithLog(
  name: string,
): Promise<Lone & { readonly walDir: string; readonly flag: string }> {
  const walDir = join(folder, `${name}-wal`);
  return { ...(await place(name)), walDir, flag: `--wal-dir=${walDir}` };
}

async function asked<T>({ endpoint }: Lone, ask: (client: RemoteClient) => Promise<T>): Promise<T> {
  const client = new RemoteClient({ endpoints: [endpoint] });
  return ask(client).finally(() => client.close());
}

const stored = (lone: Lone) => asked(lone, (client) => client.put('k', 'v'));

async function holds(lone: Lone, ...flags: string[]): Promise<void> {
  const member = await serving(lone, flags);
  const { kvs } = await asked(lone, (client) => client.get('k'));
  assert.equal(kvs[0]?.value.toString(), 'v');
  member.signal('SIGTERM');
  assert.equal(await member.ended, 0);
}

/** Asserts that the member does not start, and prints one line. */
async function refuses(
  lone: Lone,
  flags: readonly string[],
  code: number,
  said: RegExp,
): Promise<void> {
  const member = start([...lone.args, ...flags]);
  assert.equal(await member.ended, code, member.stderr);
  const lines = member.stderr.split('\n').filter((line) => line.startsWith('raftkv: '));
  assert.equal(lines.length, 1, member.stderr);
  assert.match(lines[0] ?? '', said);
}

test(
  '--wal-dir: the log is stored there only, is locked, survives kill -9, and can be moved',
  options,
  async () => {
    const lone = await placeWithLog('apart');
    const member = await serving(lone, [lone.flag]);
    await stored(lone);
    await refuses(await place('second'), [lone.flag], 1, /apart-wal is in use by another process/);
    member.signal('SIGKILL');
    await member.ended;
    assert.equal(statSync(lone.walDir).mode & 0o777, 0o700);
    await refuses(
      lone,
      [],
      3,
      /apart\/raft does not exist; check --wal-dir.*\(STORAGE_LOG_ELSEWHERE\)$/,
    );
    assert.match((await raftkv(['doctor', ...lone.args.slice(1)])).stdout, /raft does not exist/);
    renameSync(join(lone.walDir, 'raft'), join(lone.dataDir, 'raft'));
    await holds(lone);
  },
);

test('--wal-dir: snapshot restore supports it', options, async () => {
  const lone = await placeWithLog('restored');
  const backup = join(folder, 'backup.db');
  const first = await serving(lone, [lone.flag]);
  await stored(lone);
  assert.equal(
    (await raftkv([`--endpoints=${lone.endpoint}`, 'snapshot', 'save', backup])).code,
    0,
  );
  first.signal('SIGTERM');
  await first.ended;
  const taken = await raftkv([
    'snapshot',
    'restore',
    backup,
    `--data-dir=${join(folder, 'refused')}`,
    lone.flag,
  ]);
  assert.match(taken.stderr, /restored-wal is not empty/);

  const { name, peer } = lone;
  const cluster = {
    name,
    members: parseInitialCluster(`${name}=http://127.0.0.1:${peer}`),
    clusterToken: 'token',
  };
  const restore = (data: string, log: string) =>
    restoreBackup({ ...cluster, backup, dataDir: join(folder, data), walDir: join(folder, log) });
  for (const [data, log] of [
    ['again', 'again-wal'],
    ['outer', 'outer/log'],
    ['outer-log/data', 'outer-log'],
    ['empty', 'empty-wal'],
    ['volume', 'volume/log'],
  ] as const) {
    if (/empty|volume/.test(data)) mkdirSync(join(folder, log, 'lost+found'), { recursive: true });
    await restore(data, log);
    await holds(lone, `--data-dir=${join(folder, data)}`, `--wal-dir=${join(folder, log)}`);
  }
  await assert.rejects(
    restore('refused', 'refused/kv-0'),
    /is a path reserved for the files of --data-dir/,
  );
  await assert.rejects(restore('again', 'refused-wal'), /again is not empty/);
  assert.doesNotMatch(readdirSync(folder).join(), /refused/);
});
