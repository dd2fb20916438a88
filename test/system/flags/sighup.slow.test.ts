import assert from 'node:assert/strict';
import { existsSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Cluster, type MemberProcess } from '../cluster/harness.js';
import { options } from './daemon.js';

test('SIGHUP reopens the log file, and does not end a member', options, async (t) => {
  const cluster = await Cluster.prepare({ program: 'raftkv', members: 1 });
  t.after(() => cluster.destroy());
  const [member] = cluster.members as [MemberProcess];
  const log = join(cluster.directory, 'member.log');
  member.start([`--log-outputs=${log}`]);
  await cluster.ready();
  renameSync(log, `${log}.old`);
  process.kill(member.pid, 'SIGHUP');
  await member.until('has a new log file', () => existsSync(log));
  assert.equal(await member.terminate(), 0);
  assert.match(readFileSync(log, 'utf8'), /member stopped/);
});

// This is the situation after a terminal hangs up.
test('a member outlives SIGHUP while its standard error cannot be written', options, async (t) => {
  if (!existsSync('/dev/full')) return t.skip('needs /dev/full');
  const cluster = await Cluster.prepare({ program: 'raftkv', members: 1 });
  t.after(() => cluster.destroy());
  const [member] = cluster.members as [MemberProcess];
  member.start([], ['sh', '-c', 'exec "$@" 2>/dev/full', 'sh']);
  await cluster.ready();
  process.kill(member.pid, 'SIGHUP');
  assert.equal(await member.terminate(), 0);
});
