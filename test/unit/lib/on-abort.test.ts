import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { test } from 'node:test';
import { onAbort } from '../../../src/lib/on-abort.js';

test('any number of callbacks share one event listener, which is removed with the last one', () => {
  const { signal } = new AbortController();
  const letGo = Array.from({ length: 20 }, () => onAbort(signal, () => undefined));
  assert.equal(getEventListeners(signal, 'abort').length, 1);
  for (const release of letGo) release();
  assert.equal(getEventListeners(signal, 'abort').length, 0);
});

test('a callback that is added again later is called once', () => {
  const controller = new AbortController();
  const told: string[] = [];
  const first = onAbort(controller.signal, () => told.push('first'));
  first();
  onAbort(controller.signal, () => told.push('second'));
  first();
  controller.abort();
  assert.deepEqual(told, ['second']);
  onAbort(controller.signal, () => told.push('late'))();
  assert.deepEqual(told, ['second', 'late']);
});
