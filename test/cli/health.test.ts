import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkHealth } from '../../src/cli/commands/cluster.js';
import { readGlobals } from '../../src/cli/globals.js';
import { Status } from '../../src/rpc/status.js';
import { fail, FakeMember, ok } from '../client/fake-member.js';

test('a member is healthy if a linearizable read succeeds or is denied, and without alarms', async (t) => {
  const timeouts = { dialTimeoutMs: 60_000, commandTimeoutMs: 60_000 };
  const globals = { ...(await readGlobals(new Map(), false)), ...timeouts };
  const noAlarm = { 'Maintenance/Alarm': ok({}) };
  const errorOf = async (answers: Parameters<typeof FakeMember.start>[1]) => {
    const { endpoint } = await FakeMember.start(t, answers);
    return (await checkHealth(globals, endpoint)).error;
  };
  assert.equal(await errorOf({ 'KV/Range': ok({}), ...noAlarm }), undefined);
  const denied = fail(Status.PERMISSION_DENIED, 'etcdserver: permission denied');
  assert.equal(await errorOf({ 'KV/Range': denied, ...noAlarm }), undefined);
  const late = 'etcdserver: request timed out';
  assert.equal(await errorOf({ 'KV/Range': fail(Status.UNAVAILABLE, late) }), late);
  const alarms = ok({ alarms: [{ memberID: '1', alarm: 'NOSPACE' }] });
  assert.equal(
    await errorOf({ 'KV/Range': ok({}), 'Maintenance/Alarm': alarms }),
    'Active Alarm(s): NOSPACE ',
  );
});
