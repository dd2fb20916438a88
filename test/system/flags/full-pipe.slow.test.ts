import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { RoutineWarning } from '../../../src/lib/logger.js';
import { AuthService } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { executable } from '../../unit/cli/raftkv.js';
import { probe } from '../cluster/harness.js';
import { daemons, logLines, options } from './daemon.js';

const { place } = daemons();
const CRASH_ON_SIGNAL =
  'data:text/javascript,process.on("SIGUSR2", () => { throw new Error("planted"); })';
/** Each log line contains the name of the member. */
const LONG_NAME = 'n'.repeat(100_000);

/** At this rate, the member has no time to write all its lines after a fatal error. */
const SLOW_BYTES_PER_MS = 1_000;

/** Starts a member whose stderr nobody reads, and makes it log `count` lines of 100 kB. */
async function withFullPipe(t: TestContext, name: string, count: number) {
  const { args, endpoint } = await place(name);
  const words = [`--import=${CRASH_ON_SIGNAL}`, executable, ...args, `--name=${LONG_NAME}`];
  const member = spawn(process.execPath, [...words, '--bcrypt-cost=4']);
  t.after(() => member.kill('SIGKILL'));
  const exited = once(member, 'exit');
  await until('it is ready', async () => (await probe(`${endpoint}/readyz`)).status === 200);
  const root = new RemoteClient({ endpoints: [endpoint], commandTimeoutMs: 60_000 });
  t.after(() => root.close());
  await root.call(AuthService.UserAdd, { name: 'root', password: 'right' });
  await root.call(AuthService.UserGrantRole, { user: 'root', role: 'root' });
  await root.call(AuthService.AuthEnable, {});
  for (let line = 0; line < count; line++) {
    const login = root.call(AuthService.Authenticate, { name: 'root', password: 'wrong' });
    await assert.rejects(login, /authentication failed/);
  }
  return { member, exited };
}

test('a member serves and stops while nobody reads its log', options, async (t) => {
  const { member, exited } = await withFullPipe(t, 'unread', 10);
  member.kill('SIGTERM');
  assert.deepEqual(await exited, [0, null]);
});

test('a late reader gets every line', options, async (t) => {
  const { member } = await withFullPipe(t, 'late', 10);
  member.kill('SIGTERM');
  const log = await text(member.stderr);
  assert.equal(logLines(log, RoutineWarning.authFailed).length, 10);
  assert.equal(logLines(log, 'member stopped').length, 1);
});

test('dropped lines are counted, and a fatal error is not among them', options, async (t) => {
  const { member } = await withFullPipe(t, 'fatal', 120);
  member.kill('SIGUSR2');
  let log = '';
  for await (const chunk of member.stderr) {
    log += String(chunk);
    await sleep((chunk as Buffer).length / SLOW_BYTES_PER_MS);
  }
  const kept = logLines(log, RoutineWarning.authFailed).length;
  const reports = logLines(log, 'dropped log lines that were not read in time');
  const dropped = reports.reduce((sum, { lines }) => sum + Number(lines), 0);
  assert.ok(kept < 120 && kept + dropped >= 120, `${kept} kept, ${dropped} dropped`);
  assert.equal(logLines(log, 'unexpected error, exiting').length, 1);
});
