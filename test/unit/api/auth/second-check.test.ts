// The users change while a call is in progress. simulation/permissions.test.ts uses real members.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { responseStream, unary } from '../../../../src/api/services/handler.js';
import { silentLogger } from '../../../../src/lib/logger.js';
import { MaintenanceService } from '../../../../src/rpc/generated/etcdserverpb.js';
import { METHODS } from '../../../../src/rpc/generated/methods.js';
import { intercepting } from '../interceptors/support.js';
import { enableUsers, TestCall, withToken, wordOf } from './support.js';

const EMPTY = Buffer.alloc(0);

for (const method of METHODS.values()) {
  const isChecked = method.access === 'ROOT' || method.access === 'USER';
  if (!isChecked || !method.readOnly || method.serverStreams) continue;
  test(`${method.path} responds only to a caller who is still authorized`, async () => {
    const outcomes = [];
    for (const context of [new TestCall(), withToken('root')]) {
      const { member, call } = intercepting({ isEnabled: false });
      const [path, handler] = unary(method, silentLogger, async () => {
        enableUsers(member.authStore);
        return EMPTY;
      });
      outcomes.push(wordOf(await call(path, context, EMPTY, handler)));
    }
    assert.deepEqual(outcomes, ['user name is empty', 'ok']);
  });
}

test('the end of the request does not replace the second check of a stream', async () => {
  const { member, stream } = intercepting({ isEnabled: false });
  const { Snapshot } = MaintenanceService;
  let hasSent = false;
  const handler = responseStream(Snapshot, silentLogger, async (_request, _send, call) => {
    await Promise.resolve();
    await call.reauthorize?.();
    hasSent = true;
  });
  // This token takes a turn of the event loop to be verified.
  const { client, listener } = stream(Snapshot.path, withToken('late bob'), handler);
  listener.onMessage(EMPTY);
  enableUsers(member.authStore);
  listener.onEnd();
  while (client.ended === undefined) await setImmediate();
  await setImmediate();
  assert.deepEqual([hasSent, wordOf(client.ended)], [false, 'permission denied']);
});
