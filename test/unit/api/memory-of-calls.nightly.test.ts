import assert from 'node:assert/strict';
import { test } from 'node:test';
import { start } from './memory-of-calls.js';

test('no method holds uncharged memory, whether its calls are open or abandoned', async (t) => {
  const { checkMethods, methods } = await start(t);
  assert.deepEqual(await checkMethods(methods), []);
});
