// Runs the same command lines with etcdctl against etcd and with raftkv against raftkv, and
// compares output and exit codes.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { type EmbeddedNode, startNode } from '../../../src/index.js';
import { cannotCompare, Cluster } from '../../system/cluster/harness.js';
import { command } from './in-process.js';
import { type Ran, run } from './raftkv.js';

const skip = cannotCompare();
const folder = mkdtempSync(join(tmpdir(), 'raftkv-etcdctl-'));
let etcd: Cluster;
let node: EmbeddedNode;
before(async () => {
  if (skip !== false) return;
  etcd = await Cluster.start({ program: 'etcd', members: 1 });
  const listenClientUrls = ['http://127.0.0.1:0'];
  node = await startNode({ name: 'm1', dataDir: join(folder, 'm1'), listenClientUrls });
  await node.ready();
});
after(async () => {
  if (skip !== false) return;
  await etcd.destroy();
  await node.close();
  rmSync(folder, { recursive: true });
});

/** Ids that earlier commands have printed, for {lease}, {member} and {added} in command lines. */
class Side {
  readonly #ids: Record<string, string> = {};

  constructor(readonly execute: (args: readonly string[], input: string) => Promise<Ran>) {}

  async run(args: readonly string[], input: string): Promise<string> {
    const given = args.map((arg) =>
      arg.replace(/\{(\w+)\}/, (_, name: string) => this.#ids[name] ?? name),
    );
    const { code, stdout } = await this.execute(given, input);
    for (const [name, pattern] of [
      ['lease', /^lease (\S{16}) granted with TTL\(\d+s\)$/m],
      ['member', /^([0-9a-f]+), started, m1,/m],
      ['added', /^Member +([0-9a-f]+) added/m],
    ] as const) {
      this.#ids[name] = pattern.exec(stdout)?.[1] ?? this.#ids[name] ?? '';
    }
    return `${masked(stdout)}exit code ${code}`;
  }
}

/**
 * Without what differs between two servers: IDs and their order, addresses, times, sizes, hashes,
 * and positions in the log.
 */
function masked(latin1: string): string {
  return Buffer.from(latin1, 'latin1')
    .toString()
    .replaceAll(/ *│ */g, '|')
    .replaceAll(/─+/g, '-')
    .replaceAll(/^ETCD_/gm, 'RAFTKV_')
    .replaceAll(/^RAFTKV_LISTEN_PEER_URLS=.*\n/gm, '') // etcdctl does not print it
    .replaceAll(/127\.0\.0\.1:\d+|localhost:2380/g, 'ADDRESS')
    .replaceAll(/(?<=INITIAL_CLUSTER=")[^"]+/g, (members) => members.split(',').sort().join())
    .replaceAll(/(?<=Member |cluster )[ 0-9a-f]{16}\b/g, 'ID') // short IDs are padded with spaces
    .replaceAll(/\b\d{15,20}\b|\b(?=[0-9a-f]*[1-9a-f])[0-9a-f]{13,16}\b/g, 'ID')
    .replaceAll(/((?:raft|db|ttl|hash)\w*"? ?: ?)\d+/gi, '$1N')
    .replaceAll(/("TTL" : )\d+(\n"GrantedTTL")/g, '$1N$2')
    .replaceAll(/remaining\(\d+s\)/g, 'remaining(N)')
    .replaceAll(/(?<=[|, ])\d+(\.\d)? [kMG]?B\b|\d+%/g, 'SIZE')
    .replaceAll(/(true|false)([|,] ?)(?:\d+[|,] ?){3}/g, '$1$2POSITIONS')
    .replaceAll(/(ADDRESS[|,] ?)\d+/g, '$1HASH')
    .replaceAll(/[\d.]+[mµ]?s\b/g, 'TIME');
}

const theirs = new Side((args, input) =>
  run('etcdctl', args, { input, environment: { ETCDCTL_ENDPOINTS: etcd.endpoints.join() } }),
);
const ours = new Side((args, input) =>
  command(args, {
    input,
    environment: { ETCDCTL_ENDPOINTS: node.clientUrls.join().replace('http://', '') },
  }),
);

type Line = string | readonly [line: string, input: string];

/** Compares all lines before it fails. `""` is an empty argument. */
async function compare(...lines: readonly Line[]): Promise<void> {
  const expected: Record<string, string> = {};
  const found: Record<string, string> = {};
  for (const entry of lines) {
    const [line, input] = typeof entry === 'string' ? [entry, ''] : entry;
    const args = line.split(' ').map((word) => (word === '""' ? '' : word));
    [expected[line], found[line]] = await Promise.all([
      theirs.run(args, input),
      ours.run(args, input),
    ]);
  }
  assert.deepEqual(found, expected);
}

/** The line once for each format. */
const inAll = (line: string, formats = ['simple', 'json', 'fields']): string[] =>
  formats.map((format) => `${line} -w ${format}`);

test('keys', { skip }, async () => {
  await compare(
    'put a 1',
    ...inAll('put a 2 --prev-kv'),
    'put b 0x10 --prev-kv=false',
    'put -- -k -v',
    ['put stdin', 'from stdin\n'],
    'put absent --ignore-value',
    'put a --ignore-value --prev-kv -wjson',
    'put a x --lease=1234',
    'put "" x',
    'put',
    ...inAll('get a'),
    ...inAll('get nothing'),
    ...inAll('get "" --prefix'),
    ...inAll('get a z --keys-only --hex', ['simple', 'json']),
    'get --limit 1 --from-key a',
    'get a z --order DESCEND --sort-by MODIFY',
    'get a z --sort-by version',
    'get a --rev 0x2',
    'get a --rev 9999',
    'get a --consistency x',
    'get a z --min-mod-rev 4 --max-create-rev=9 -w json',
    'get a z --count-only -w fields',
    'get a z --print-value-only',
    'get a z --stream -w json',
    'get a --print-value-only -w json',
    'get a -w table',
    'get a --bogus',
    'get a b --prefix',
    ['txn', 'mod("a") > "0"\n\nput a 1 --prev-kv\nget b\nput t "x y"\ndel stdin --prev-kv\n\n\n'],
    ['txn -w json', 'ver("a") = "0"\n\nput a 2\n\nget a\nget b\n\n'],
    ['txn -w fields', 'val("t") = "x y"\n\nget a\n\nget a\n\n'],
    ['txn', 'garbage\n\nget a\n\n\n'],
    ['txn', '\nput a\n\n\n'],
    ['txn', ''],
    'compaction 3',
    'compaction 3',
    'compaction abc',
    'get a --rev 2',
    ...inAll('del a --prev-kv'),
    'del --from-key ""',
    'del',
  );
});

test('leases', { skip }, async () => {
  await compare(
    ...inAll('lease list'),
    'lease grant 600',
    'put leased x --lease={lease}',
    ...inAll('lease timetolive {lease} --keys'),
    ...inAll('lease timetolive 1234'),
    ...inAll('lease keep-alive --once {lease}'),
    ...inAll('lease list'),
    'lease revoke {lease}',
    'lease revoke {lease}',
    'lease keep-alive {lease}',
    'lease keep-alive --once {lease}',
    'lease grant -w json 60',
    'lease grant 0',
    'lease grant abc',
    'lease revoke zz',
  );
});

test('members, endpoints and maintenance', { skip }, async () => {
  await compare(
    ...inAll('member list', ['simple', 'json', 'table']),
    'member list --hex -w json',
    ...inAll('endpoint health', ['simple', 'table']),
    ...inAll('endpoint hashkv', ['simple', 'json', 'table']),
    'endpoint --cluster health',
    'member add n2 --peer-urls=http://127.0.0.1:1234 --learner',
    'member promote {added}',
    'member remove {added}',
    'member remove {added}',
    'member remove zz',
    'member add n2',
    'member update {member} --peer-urls=http://127.0.0.1:1236',
    'defrag',
    'move-leader {member}',
    'move-leader 1',
    ...inAll('alarm list'),
    'alarm disarm -w json',
    'endpoint status --endpoints 127.0.0.1:1 --command-timeout 300ms',
    'get a --endpoints 127.0.0.1:1 --command-timeout 300ms',
  );
});

test('users and roles', { skip }, async () => {
  const alice = '--user alice:other';
  await compare(
    ['user add root --interactive=false', 'secret\n'],
    'user add alice:pw',
    'role add app',
    'role grant-permission app readwrite --prefix app/',
    'role grant-permission app write --from-key z',
    'role grant-permission app read k',
    'user grant-role alice app',
    'user get alice --detail',
    ...inAll('role get app', ['simple', 'json']),
    ...inAll('role list', ['simple', 'json']),
    ...inAll('user list', ['simple', 'json']),
    ...inAll('auth status', ['simple', 'json']),
    'role revoke-permission app --from-key z',
    'role revoke-permission app missing',
    'role add app',
    'role get missing',
    ['user passwd alice --interactive=false', 'other\n'],
    'auth enable',
    'get k',
    'get k --user root:wrong',
    `put app/1 x ${alice}`,
    `put k x ${alice}`,
    `endpoint health ${alice}`,
    `member list ${alice}`,
    `role list ${alice}`,
    'auth disable --user root:secret',
    'user revoke-role alice app',
    'user delete alice',
    'user delete alice',
    'role delete app',
  );
});

test('snapshots', { skip }, async () => {
  const path = join(folder, 'backup.db');
  await compare('snapshot save');
  const saved = await theirs.run(['snapshot', 'save', path], '');
  assert.equal(await ours.run(['snapshot', 'save', path], ''), saved);
});
