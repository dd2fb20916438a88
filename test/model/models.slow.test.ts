import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MODELS, QUICK_MODELS } from './checks.js';
import { missingPrograms, verify } from './spin.js';

const skip = missingPrograms();

for (const name of QUICK_MODELS) {
  test(`the model ${name} violates no property`, { skip }, () => {
    const { violated, trace } = verify(MODELS[name]);
    assert.equal(violated, null, `these steps violate ${violated}:\n${trace}`);
  });
}

test('the model finds a stale read if the read index omits announced entries', { skip }, () => {
  assert.equal(verify(MODELS.reads, 'ReadCoversAnnounced').violated, 'linearizability');
});
