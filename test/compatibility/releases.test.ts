// This build reads each format of the data. If a test here fails, change the code and not the
// fixtures: see docs/decisions/0026.
import assert from 'node:assert/strict';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test, type TestContext } from 'node:test';
import { gunzipSync } from 'node:zlib';
import protobuf from 'protobufjs';
import { restoreBackup } from '../../src/backup/restore/manual.js';
import { isBelow, OLDEST_PEER_VERSION } from '../../src/lib/version.js';
import { METHODS } from '../../src/rpc/generated/methods.js';
import { PeerMessage } from '../../src/rpc/generated/raftkv.raft.js';
import { ProtocolText } from '../../src/rpc/status.js';
import { writeJsonFile } from '../../src/storage/checksums.js';
import { LOCK_NAME } from '../../src/storage/leveldb/directory-lock.js';
import { LevelDisk } from '../../src/storage/leveldb/level-disk.js';
import { MEMBER_FILE } from '../../src/storage/member-store.js';
import { decodeMessage, encodeArgs, receivedArgs } from '../../src/transport/messages.js';
import { until } from '../support/until.js';
import { root } from '../support/wire/etcd-messages.js';
import { LONG_ELECTION_TIMEOUT, memberHome, peers } from '../unit/member/support.js';
import { temporaryDirectory } from '../unit/storage/fixtures.js';
import { describeData } from './content.js';
import {
  clientOf,
  describeCluster,
  type Expected,
  filesOf,
  RELEASES,
  ROOT,
  serve,
} from './fixtures.js';
import { isReplayed, kindsOf, parseRecorded, type Recorded, schemaLines } from './wire.js';

/** The release whose fixtures have the latest format, and the messages between members. */
const LATEST = readdirSync(RELEASES).reduce((a, b) => (isBelow(a, b) ? b : a));

const linesOf = (file: string): string[] => readFileSync(file, 'utf8').trim().split('\n');

function start(dataDir: string) {
  const args = ['--name=m1', '--listen-peer-urls=http://127.0.0.1:0', '--unsafe-no-fsync'];
  return serve([...args, `--data-dir=${dataDir}`]);
}

/** Starts a member, and describes what it serves. */
async function contentOf(dataDir: string): Promise<Expected> {
  const server = await start(dataDir);
  const client = clientOf(server, ROOT);
  try {
    return { data: await describeData(client), cluster: describeCluster(server.member) };
  } finally {
    client.close();
    await server.stop();
  }
}

async function copyOf(t: TestContext, dataDir: string): Promise<string> {
  const copy = await temporaryDirectory(t);
  cpSync(dataDir, copy, { recursive: true });
  return copy;
}

async function dataOfBackup(t: TestContext, content: Buffer): Promise<Expected['data']> {
  const folder = await temporaryDirectory(t);
  const [backup, dataDir] = [join(folder, 'backup.db'), join(folder, 'data')];
  writeFileSync(backup, content);
  const members = [{ name: 'm1', peerURLs: ['http://127.0.0.1:9381'] }];
  await restoreBackup({ backup, dataDir, name: 'm1', members, clusterToken: 'restored' });
  return (await contentOf(dataDir)).data;
}

/** Decodes and checks a message as its receiver does, and encodes it as its sender does. */
function encodeAgain({ kinds: [kind = ''], bytes }: Recorded): Buffer {
  const [path = '', direction] = kind.split(':');
  if (direction === 'request' || direction === 'response') {
    const type = METHODS.get(path)![direction];
    return type.encode(type.decode(bytes));
  }
  const message = decodeMessage(bytes);
  if (!message.request) return PeerMessage.encode(message);
  const { case: name, value } = message.request;
  return encodeArgs(name, receivedArgs(name, value), message.number);
}

/** Starts a member that has just joined, and passes it what the leaders have sent. */
async function followerAfter(t: TestContext, messages: readonly Recorded[], clusterId: bigint) {
  // It has an id of its own, because m2 would notice that the start in the log is not its own.
  const joinedMembers = [1n, 2n].map((id) => {
    return { id, name: '', peerURLs: [], clientURLs: [], isLearner: id === 1n };
  });
  const home = await memberHome(t, []);
  const options = { ...LONG_ELECTION_TIMEOUT, clusterId, joinedMembers };
  const { member, failures } = await home.start(peers(), options);
  for (const { bytes } of messages) {
    const { request } = decodeMessage(bytes);
    if (request?.case === 'installSnapshot') {
      await member.peerHandler.installSnapshot(receivedArgs(request.case, request.value));
    } else {
      await member.peerHandler.appendEntries(receivedArgs('appendEntries', request?.value));
    }
  }
  const { consensus } = member;
  await until(
    'it has applied all',
    () => member.isStopped || consensus.lastApplied >= consensus.commitIndex,
  );
  assert.deepEqual(failures, []);
  return member;
}

test('the texts by which processes tell each other how to react never change', () => {
  const { restoring, restoreFailed, waiting, noClusterYet, replaced, forgotten } = ProtocolText;
  assert.deepEqual(
    [restoring, restoreFailed, waiting, noClusterYet, replaced, forgotten],
    [
      'raftkv: a backup is being restored, try again later',
      'raftkv: the restore has failed',
      'waiting to join a cluster: ',
      'this member does not know its cluster yet',
      'the cluster was repaired without the member that calls',
      'the leader has lost the entry that added the member that calls',
    ],
  );
});

const expectedOf = (release: string) =>
  JSON.parse(readFileSync(filesOf(release).expected, 'utf8')) as Expected;

for (const release of readdirSync(RELEASES)) {
  describe(`the format of release ${release}`, () => {
    const files = filesOf(release);
    const expected = expectedOf(release);

    test('a member starts with its data directory, and applies the rest of its log', async (t) => {
      assert.deepEqual(await contentOf(await copyOf(t, files.data)), expected);
    });

    test('its backup is restored', async (t) => {
      const backup = gunzipSync(readFileSync(files.backup));
      assert.deepEqual(await dataOfBackup(t, backup), expected.data);
    });
  });
}

for (const release of readdirSync(RELEASES).filter((name) => !isBelow(name, OLDEST_PEER_VERSION))) {
  describe(`the messages of release ${release}`, () => {
    const expected = expectedOf(release);
    const messages = linesOf(filesOf(release).messages).map(parseRecorded);
    const schema = linesOf(filesOf(release).schema);
    const protos = new protobuf.Root();
    protos.resolvePath = (origin, target) => root.resolvePath(origin, target);
    protos.loadSync('join.proto');

    function isReserved(schemaLine: string): boolean {
      const [, type, number] = /^([\w.]+): .* = (\d+)$/.exec(schemaLine) ?? [];
      const ranges = (type && (protos.lookupType(type).reserved as [number, number][])) || [];
      return ranges.some(([first, last]) => first <= Number(number) && Number(number) <= last);
    }

    test('its snapshot and entries give a follower the data of the leader', async (t) => {
      const clusterId = BigInt(expected.cluster.clusterId);
      const member = await followerAfter(t, messages.filter(isReplayed), clusterId);
      assert.deepEqual(describeCluster(member), expected.cluster);
      const backup = await member.openBackup();
      const chunks: Buffer[] = [];
      for (let chunk; (chunk = await backup.nextChunk()) !== null;) chunks.push(chunk);
      assert.deepEqual(await dataOfBackup(t, Buffer.concat(chunks)), expected.data);
    });

    test('its messages have the same kinds, and are encoded in the same way', () => {
      for (const message of messages) {
        const { receiver, kinds, bytes } = message;
        if (receiver !== '-') assert.deepEqual(kindsOf(bytes), kinds);
        assert.deepEqual(encodeAgain(message), bytes, kinds.join());
      }
    });

    test('its methods and fields keep their numbers and types, or their numbers are reserved', () => {
      const current = new Set(schemaLines());
      assert.deepEqual(
        schema.filter((line) => !current.has(line) && !isReserved(line)),
        [],
      );
    });
  });
}

test('a new field has new fixtures: `node scripts/tool.js test/compatibility` writes them', () => {
  const schema = linesOf(filesOf(LATEST).schema);
  assert.deepEqual(
    schemaLines().filter((line) => !schema.includes(line)),
    [],
  );
});

/** The files of a data directory, except for its lock. */
const filesIn = (path: string) =>
  readdirSync(path, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && !entry.parentPath.includes(LOCK_NAME))
    .map(({ parentPath, name }) => [name, readFileSync(join(parentPath, name))]);

async function assertRefused(path: string, message: RegExp): Promise<void> {
  const before = filesIn(path);
  await assert.rejects(start(path), { code: 'STORAGE_NEWER_FORMAT', message });
  assert.deepEqual(filesIn(path), before);
}

test('a data directory of a later format is refused, and stays as it is', async (t) => {
  const disk = new LevelDisk(await copyOf(t, filesOf(LATEST).data));
  await writeJsonFile(disk, MEMBER_FILE, { format: 1000, unknown: true });
  await assertRefused(
    disk.path,
    /has format 1000, but raftkv \S+ reads format \d+\. Nothing was changed; start the version that wrote/,
  );
});
