import assert from 'node:assert/strict';
import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { MemoryBudget } from '../../../../src/admission/memory-budget.js';
import { ResponseWriter } from '../../../../src/api/gateway/response-writer.js';
import { collectGarbage } from '../heap.js';

test('frees the messages of an evicted client while its task still waits for a turn', async (t) => {
  const budget = new MemoryBudget();
  // The mock keeps the task, as the queue of a busy scheduler does.
  t.mock.method(budget.scheduler, 'run', () => undefined);
  const response = new ServerResponse(new IncomingMessage(new Socket()));
  const memory = budget.open({
    peerAddress: '10.0.0.1:1',
    rejectRequests() {},
    evict: () => response.emit('close'),
  });
  const text = new WeakRef(['{}'].values());
  new ResponseWriter(response, memory, assert.ifError).write(2, text.deref()!);
  memory.evict();
  await turn();
  collectGarbage();
  assert.equal(text.deref(), undefined);
});
