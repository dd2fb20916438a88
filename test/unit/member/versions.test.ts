import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { saveDirectory } from '../../../src/backup/save-directory.js';
import { COMMANDS } from '../../../src/kv/command-table.js';
import {
  COMMAND_HEADER_BYTES,
  COMMAND_VERSION,
  CommandKind,
  encodeCommand,
  FIRST_COMMAND_VERSION,
} from '../../../src/kv/commands.js';
import { loadState, stateWrite } from '../../../src/kv/load.js';
import { encodeMemberKey, encodeMemberRecord } from '../../../src/kv/members.js';
import type { KvStore } from '../../../src/kv/ports.js';
import { lowestVersion } from '../../../src/lib/version.js';
import type { MemberError } from '../../../src/member/errors.js';
import { Member } from '../../../src/member/member.js';
import { CompactionRequest, PutRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { LeaseCheckpoints } from '../../../src/rpc/generated/raftkv.commands.js';
import { Member as MemberMessage } from '../../../src/rpc/generated/raftkv.store.js';
import { kvDatabase } from '../../../src/storage/disk.js';
import { KvStoreOnDisk } from '../../../src/storage/kv-store.js';
import { until } from '../../support/until.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { temporaryDirectory } from '../storage/fixtures.js';
import { testHandshake } from '../transport/member.js';
import { memberHome, put, startLeader, write } from './support.js';

const LATER_KIND = 60;
const NEXT = COMMAND_VERSION + 1;

test('members ignore a committed command that they do not know, and log it', async (t) => {
  const home = await memberHome(t, [1n]);
  const lines: LogLine[] = [];
  const { member, failures } = await home.start(undefined, {}, { logger: recordingLogger(lines) });
  await until('the incarnation is published', () => member.isPublished);
  const unknown = Buffer.alloc(COMMAND_HEADER_BYTES);
  unknown[0] = LATER_KIND;
  for (const payload of [unknown, Buffer.from('no command')]) {
    const { lastIndex } = member.consensus.log;
    Member.inspect(member).node.propose(payload, Infinity, () => undefined);
    await until('it is applied', () => Member.inspect(member).applier.lastApplied > lastIndex);
  }
  assert.equal((await put(member, 'key')).revision, 2);
  const reasons = lines
    .filter(({ message }) => /^ignored a command/.test(message))
    .map(({ fields }) => fields['reason']);
  assert.match(String(reasons[0]), /^command kind 60 is unknown; upgrade all members/);
  assert.match(String(reasons[1]), /^a command of 10 bytes is too short/);
  await member.stop();

  const again = await home.start();
  await until('it is applied', () => again.member.revision === 2);
  assert.equal((await put(again.member, 'key')).revision, 3);
  assert.deepEqual([...failures, ...again.failures], []);
});

test('a member stores a new command version at once', async (t) => {
  const home = await memberHome(t, [1n]);
  const { member } = await home.start(undefined, { tuning: { flushIntervalMs: Infinity } });
  await until('it has the version', () => member.kv().commandVersion === COMMAND_VERSION);
  await until('it is stored', () => !Member.inspect(member).applier.kv.hasChanges);
});

test('a new kind of command is refused until all members understand it', async (t) => {
  const description = COMMANDS[CommandKind.compact];
  const { version } = description;
  Object.assign(description, { version: NEXT });
  t.after(() => Object.assign(description, { version }));
  const { member, home } = await startLeader(t);
  assert.equal((await put(member, 'key')).revision, 2);
  const compaction = CompactionRequest.encode({ revision: 2 });
  await assert.rejects(member.maintenance.compact(compaction), {
    code: 'KV_NOT_CAPABLE',
    message: new RegExp(`cluster has version ${COMMAND_VERSION}; upgrade`),
  });
  // A member that understands the command proposes it anyway. No member may execute it.
  const payload = encodeCommand(CommandKind.compact, 1, 1, compaction);
  const { lastIndex } = member.consensus.log;
  Member.inspect(member).node.propose(payload, Infinity, () => undefined);
  await until('it is applied', () => Member.inspect(member).applier.lastApplied > lastIndex);
  assert.equal(member.kv().compactRevision, -1);
  await member.stop();

  const upgraded = await home.start(undefined, { tuning: { commandVersion: NEXT } });
  await until('the incarnation is published', () => upgraded.member.isPublished);
  assert.equal(upgraded.member.kv().commandVersion, NEXT);
  await upgraded.member.maintenance.compact(compaction);
  await upgraded.member.stop();

  // A downgrade is no longer possible, and nothing was changed.
  await assert.rejects(home.start(), {
    code: 'MEMBER_OUTDATED',
  });
  const { member: last } = await home.start(undefined, { tuning: { commandVersion: NEXT + 1 } });
  await until('the history is compacted', () => last.kv().compactRevision === 2);
});

test('a member that is too old for its cluster stops before the next command, and a newer one continues', async (t) => {
  const { member, failures, home } = await startLeader(t);
  const published = MemberMessage.encode({
    id: 1n,
    name: 'm1',
    commandVersion: NEXT,
    incarnation: member.identity.incarnation,
  });
  const { lastIndex } = member.consensus.log;
  Member.inspect(member).node.propose(
    encodeCommand(CommandKind.publishMember, 1, 1, published),
    Infinity,
    () => undefined,
  );
  const putRequest = PutRequest.encode({ key: 'key' });
  Member.inspect(member).node.propose(
    encodeCommand(CommandKind.put, 1, 2, putRequest),
    Infinity,
    () => undefined,
  );
  await until('the member has stopped', () => failures.length > 0);
  assert.equal((failures[0] as MemberError).code, 'MEMBER_OUTDATED');
  assert.equal(Member.inspect(member).applier.lastApplied, lastIndex + 1);
  await member.stop();

  const again = await home.start();
  await until('the member has stopped', () => again.failures.length > 0);
  assert.equal((again.failures[0] as MemberError).code, 'MEMBER_OUTDATED');
  assert.equal(again.member.revision, 1);
  await again.member.stop();

  const newer = await home.start(undefined, { tuning: { commandVersion: NEXT } });
  await until('it is applied', () => newer.member.revision === 2);
});

test('a new cluster records the time of leases before all its members have started', async (t) => {
  const { member } = await startLeader(t, {}, {}, [1n, 2n, 3n]);
  assert.equal(member.kv().commandVersion, FIRST_COMMAND_VERSION);
  await write(member, CommandKind.leaseCheckpoint, LeaseCheckpoints.encode({}));
});

test('data with an earlier command version are refused, and stay as they are', async (t) => {
  const { member, home } = await startLeader(t);
  await member.stop();
  const withStore = async <T>(use: (store: KvStore) => Promise<T>): Promise<T> => {
    const store = await KvStoreOnDisk.open(home.disk, kvDatabase(0), { create: false });
    return use(store).finally(() => store.close());
  };
  const state = { ...(await withStore(loadState)), commandVersion: 1 };
  await withStore((store) => store.write([stateWrite(state)]));
  await assert.rejects(home.start(), {
    code: 'STORAGE_NEWER_FORMAT',
    message: /command version 1, but this build reads only version 4 and later/,
  });
  assert.deepEqual(await withStore(loadState), state);

  // The first snapshot of a joining member can be older than the entry that adds it.
  const other = { id: 2n, name: '', peerURLs: ['http://m2'], clientURLs: [], isLearner: false };
  await withStore((store) =>
    store.write([
      { table: 'member', key: encodeMemberKey(member.memberId), value: null },
      { table: 'member', key: encodeMemberKey(other.id), value: encodeMemberRecord(other) },
    ]),
  );
  await assert.rejects(home.start(), { code: 'STORAGE_NEWER_FORMAT' });
});

test('the backup of a stopped member applies no entry of an earlier command version', async (t) => {
  const { member, home } = await startLeader(t);
  await member.stop();
  const store = await KvStoreOnDisk.open(home.disk, kvDatabase(0), { create: false });
  const state = { ...(await loadState(store)), commandVersion: 1, appliedIndex: 0, appliedTerm: 0 };
  await store.write([stateWrite(state)]).finally(() => store.close());
  // This process still has the lock of the original.
  const copy = join(await temporaryDirectory(t), 'data');
  cpSync(home.path, copy, { recursive: true });
  await assert.rejects(
    saveDirectory(copy, null, `${copy}.db`, () => undefined),
    /the log has commands of version 1, which this build cannot apply/,
  );
});

test('refuses a peer that is older than the previous release, and names the release to install', () => {
  const introduction = testHandshake(2n).introduce(1n, false);
  assert.equal(testHandshake(1n).checkAnswer(introduction), null);
  const refusalOf = (version: string) =>
    testHandshake(1n).checkAnswer({ ...introduction, version })?.message;
  for (const version of ['1.0.0-rc.6', '1.0.0-rc.10', '1.0.0', '1.1.0-rc.1']) {
    assert.equal(refusalOf(version), undefined, version);
  }
  assert.match(refusalOf('1.0.0-rc.5')!, /runs raftkv 1\.0\.0-rc\.5, .* to 1\.0\.0-rc\.6 first/);
  assert.match(refusalOf('0.4.0')!, /runs raftkv 0\.4\.0, /);
});

test('the cluster version is the lowest version of its members', () => {
  assert.equal(lowestVersion(['0.1.0']), '0.1.0');
  assert.equal(lowestVersion(['0.10.0', '0.9.1', '1.0.0']), '0.9.1');
  assert.equal(lowestVersion(['1.0.0', '1.0.0-rc.1']), '1.0.0-rc.1');
  assert.equal(lowestVersion(['0.1.0', 'unknown']), 'unknown');
});
