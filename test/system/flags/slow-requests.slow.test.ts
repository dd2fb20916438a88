import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { AuthService } from '../../../src/rpc/generated/etcdserverpb.js';
import { daemons, logLines, options } from './daemon.js';

const { place, serving } = daemons();

/** The stages make up the duration. The event loop and garbage collection are parts of it. */
function assertAddsUp(line: Record<string, unknown> = {}, stages: readonly string[]): void {
  const durationMs = Number(line['durationMs']);
  const sum = stages.reduce((ms, stage) => ms + Number(line[stage]), 0);
  assert.ok(Math.abs(sum - durationMs) < 0.5, JSON.stringify(line));
  for (const part of ['eventLoopMs', 'gcMs']) {
    assert.ok(Number(line[part]) >= 0 && Number(line[part]) <= durationMs, JSON.stringify(line));
  }
}

test(
  '--warning-unary-request-duration and --warning-apply-duration log slow requests without values and passwords',
  options,
  async (t) => {
    const lone = await place('slow');
    // Every request is slower than that. The second flag has its name from etcd 3.5.
    const flags = [
      '--warning-unary-request-duration=0s',
      '--experimental-warning-apply-duration',
      '0s',
    ];
    const member = await serving(lone, flags);
    const client = new RemoteClient({ endpoints: [lone.endpoint] });
    t.after(() => client.close());
    await client.put('a-key', 'a-value-5ac1');
    await client.put('a-key', 'a-value-5ac2');
    await client.get('a-', { rangeEnd: 'a.' });
    await client.call(AuthService.UserAdd, { name: 'alice', password: 'a-password-77e0' });
    await member.said(/"method":"\/etcdserverpb.Auth\/UserAdd"/);

    const requests = logLines(member.stderr, 'request took too long');
    const put = requests.find(({ method }) => method === '/etcdserverpb.KV/Put');
    assert.equal(put?.['level'], 'warn');
    assert.ok(Number(put?.['durationMs']) > 0);
    const { expectedMs, requestBytes, outcome, about } = put ?? {};
    assert.deepEqual(
      { expectedMs, requestBytes, outcome, about },
      { expectedMs: 0, requestBytes: 21, outcome: 'OK', about: { keys: [{ key: 'a-key' }] } },
    );
    const range = requests.find(({ method }) => method === '/etcdserverpb.KV/Range');
    assert.ok(Number(range?.['responseBytes']) > 21);
    assertAddsUp(put, ['queueMs', 'logWriteMs', 'peersMs', 'applyMs']);
    assertAddsUp(range, ['peersMs', 'applyMs', 'readMs']);
    const puts = logLines(member.stderr, 'apply request took too long').filter(
      ({ command }) => command === 'put',
    );
    assert.equal(puts.length, 1, 'one of a kind in ten seconds');
    assert.equal(puts[0]?.['requestBytes'], 21);
    assert.doesNotMatch(member.stderr, /a-value|a-password/);
    const metrics = await (await fetch(`${lone.endpoint}/metrics`)).text();
    assert.ok(Number(/^etcd_server_slow_apply_total (\d+)$/m.exec(metrics)?.[1]) >= 3);
  },
);

test('fast requests are not logged', options, async (t) => {
  const lone = await place('quick');
  const member = await serving(lone, [
    '--warning-unary-request-duration=1h',
    '--warning-apply-duration=1h',
  ]);
  const client = new RemoteClient({ endpoints: [lone.endpoint] });
  t.after(() => client.close());
  await client.put('a-key', 'a-value');
  assert.doesNotMatch(member.stderr, /took too long/);
});
