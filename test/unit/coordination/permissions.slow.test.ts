import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { AuthService, keyOf, prefixEnd } from '../../../src/etcd.js';
import { startNode } from '../../../src/index.js';
import { Permission_Type } from '../../../src/rpc/generated/authpb.js';
import { until } from '../../support/until.js';

test('each recipe works with a permission for the prefix <name>/ alone', async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'raftkv-permissions-'));
  t.after(() => rmSync(dataDir, { recursive: true }));
  await using node = await startNode({ dataDir });
  await node.ready();
  const root = node.client();
  for (const name of ['root', 'app']) {
    await root.call(AuthService.UserAdd, { name, options: { noPassword: true } });
    await root.call(AuthService.RoleAdd, { name });
    await root.call(AuthService.UserGrantRole, { user: name, role: name });
  }
  const range = { key: 'n/', rangeEnd: keyOf(prefixEnd('n/')) };
  const perm = { permType: Permission_Type.READWRITE, ...range };
  await root.call(AuthService.RoleGrantPermission, { name: 'app', perm });
  await root.call(AuthService.AuthEnable, {});

  const app = node.coordinator({ user: 'app', defaultTimeoutMs: 60_000 });
  assert.equal(await app.holder('n'), undefined);
  await app.withLock('n', async ({ token, lease }) => {
    // The label would be outside of the prefix.
    assert.deepEqual(await app.holder('n'), { token, lease: lease.id });
    await assert.rejects(app.lock('n', { waitMs: 0 }), { code: 'COORDINATION_TIMEOUT' });
  });
  await app.withLock('n/l', async () => assert.equal((await app.holder('n/l'))?.pid, process.pid));
  const done = new Set<string>();
  const soon = (after: Date) => new Date(after.getTime() + 1_000);
  app.job('n', soon, () => done.add('tick'));
  app.assign('n', ['item'], ({ item }) => done.add(item));
  await until('the work has run', () => done.size === 2);

  const refused = new Set<unknown>();
  const onError = (error: Error) => refused.add(error);
  app.job('other', soon, () => 0, { onError: (error) => done.add(`job: ${error.message}`) });
  app.assign('other', ['item'], () => 0, { onError });
  await until('both report the refusal', () => refused.size > 0 && done.size === 3);
  assert.match([...refused, ...done].join('\n'), /permission denied[^]*job: .*permission denied/);
});
