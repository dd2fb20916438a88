import assert from 'node:assert/strict';
import { cpSync, mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { openMemberDisk } from '../../../src/member/member-disk.js';
import { storedIdentity } from '../../../src/storage/data-directory.js';
import { LevelDisk } from '../../../src/storage/leveldb/level-disk.js';
import { shell } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { daemons, options } from '../flags/daemon.js';
import { callOnce } from './harness.js';
import { whyNoSlowDisk } from './slow-disk.js';

const { folder, place, serving, start } = daemons();

const skip = options.skip || whyNoSlowDisk();

const KEYS = 10;
/** `FILES='*.log' node test/run.js failing-start` fails only the calls on some files. */
const FILES = process.env['FILES'] ?? '*';

/** Creates the data of a killed member. Both databases have tables and a write-ahead log. */
async function crashedMember(name: string) {
  const lone = await place(name);
  for (const run of ['a', 'b']) {
    const member = await serving(lone);
    for (let number = 0; number < KEYS / 2; number++) {
      await callOnce(
        lone.client,
        methods.put,
        { key: run + number, value: 'v'.repeat(8000) },
        60_000,
      );
      // This flushes the key space, so only the later keys are in the Raft log alone.
      const compaction = { revision: run === 'a' ? 1 : 2, physical: true };
      if (number === 1) await callOnce(lone.client, methods.compact, compaction, 60_000);
    }
    await member.kill();
  }
  return lone;
}

/** Opens the data as the next start would. Rejects if they are damaged. */
async function storedEntries(dataDir: string) {
  const identity = { ...(await storedIdentity(dataDir))!, initialMembers: [] };
  const data = await openMemberDisk(identity, new LevelDisk(dataDir));
  await data.close();
  return data.loaded.entries;
}

/**
 * Starts a single member from the same data again and again, and each time fails the next system
 * call on its files. The member must serve all keys, or exit with code 1 and a
 * plain message. In both cases its data must stay complete.
 */
async function failEachCall(t: TestContext, code: 'EIO' | 'EMFILE') {
  const library = join(folder, 'failing-file.so');
  await shell(`cc -shared -fPIC -pthread -o ${library} test/system/cluster/failing-file.c`);
  const { args, client, dataDir } = await crashedMember(code);
  const original = join(folder, `original-${code}`);
  cpSync(dataDir, original, { recursive: true });
  const entries = await storedEntries(dataDir);
  const problems: string[] = [];
  let failed = 0;
  for (; ; failed++) {
    rmSync(dataDir, { recursive: true });
    cpSync(original, dataDir, { recursive: true });
    const member = start(args, {
      LD_PRELOAD: library,
      FAIL_PATHS: dataDir + FILES,
      FAIL_AT: String(failed + 1),
      FAIL_WITH: String(constants.errno[code]),
      UV_USE_IO_URING: '0',
    });
    const isDecided = () => !member.isRunning || member.stderr.includes('ready to serve');
    await until('the member serves or exits', isDecided);
    if (member.stderr.includes('seccomp is not available')) return t.skip(member.stderr);
    const call = /injected: (.*)/.exec(member.stderr.split('ready to serve')[0]!)?.[1];
    if (call === undefined) {
      assert.match(member.stderr, /ready to serve/);
      break;
    }
    try {
      const all = { key: 'a', range_end: 'c' };
      const read = await callOnce(client, methods.range, all, 60_000).catch(() => null);
      await until('the member exits', () => read !== null || !member.isRunning);
      if (read) assert.equal((read['kvs'] as unknown[]).length, KEYS, 'keys are missing');
      else assert.equal(await member.ended, 1, member.stderr.trim().split('\n').at(-1));
      assert.doesNotMatch(member.stderr, /^ +at |^Node\.js v/m, 'it has printed a stack');
      await member.kill();
      const kept = (await storedEntries(dataDir)).slice(0, entries.length);
      assert.deepEqual(kept, entries, 'entries are missing');
    } catch (error) {
      problems.push(`${call}: ${String(error)}`);
      await member.kill();
    }
  }
  t.diagnostic(`failed ${failed} calls`);
  assert.ok(failed > 0, 'no call has failed');
  assert.equal(problems.length, 0, problems.join('\n'));
}

for (const error of ['EIO', 'EMFILE'] as const) {
  test(`a start survives the failure of any file operation (${error})`, { skip }, (t) =>
    failEachCall(t, error),
  );
}

test(
  'an I/O error in a configured file lets the supervisor restart the member',
  { skip },
  async () => {
    // Reading this file from its beginning always fails with EIO.
    const unreadable = '/proc/self/mem';
    const { args, client, dataDir } = await place('configured');
    mkdirSync(join(dataDir, 'fixtures/client'), { recursive: true });
    symlinkSync(unreadable, join(dataDir, 'fixtures/client/key.pem'));
    const withTls = args.map((arg) =>
      arg.endsWith(`:${client}`) ? arg.replace('http', 'https') : arg,
    );
    for (const line of [
      ['server', `--config-file=${unreadable}`],
      [...args, `--peer-secret-file=${unreadable}`],
      [...args, `--initial-root-password-file=${unreadable}`],
      [...withTls, `--cert-file=${unreadable}`, `--key-file=${unreadable}`],
      [...withTls, '--auto-tls'],
    ]) {
      const member = start(line);
      await member.said(/EIO/);
      assert.equal(await member.ended, 1, member.stderr);
    }
  },
);
