import assert from 'node:assert/strict';
import { test } from 'node:test';
import { der, readDer, Tag } from '../../src/tls/der.js';

test('reads a value of 128 bytes, and does not mistake an indefinite length for that', () => {
  const content = Buffer.alloc(128);
  assert.deepEqual(readDer(der(Tag.SEQUENCE, content)), [{ tag: Tag.SEQUENCE, content }]);
  const indefinite = Buffer.concat([Buffer.of(Tag.SEQUENCE, 0x80), content]);
  assert.throws(() => readDer(indefinite), /indefinite length/);
});
