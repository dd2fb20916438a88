import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readDer, Tag } from '../../../src/tls/der.js';

test('reads a value of 128 bytes, and does not mistake an indefinite length for that', () => {
  const content = Buffer.alloc(128);
  const definite = Buffer.concat([Buffer.of(Tag.SEQUENCE, 0x81, 0x80), content]);
  assert.deepEqual(readDer(definite), [{ tag: Tag.SEQUENCE, content }]);
  const indefinite = Buffer.concat([Buffer.of(Tag.SEQUENCE, 0x80), content]);
  assert.throws(() => readDer(indefinite), /indefinite length/);
});
