import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unpackError } from '../../../src/embed/errors.js';
import type { LogLine } from '../../../src/embed/protocol.js';
import { LogSender, MAX_WAITING_LINES } from '../../../src/embed/thread/thread-logger.js';
import { warningLogger } from '../../../src/embed/warning-logger.js';
import { NodeError, RaftkvError } from '../../../src/index.js';
import { DirectoryLockedError } from '../../../src/storage/errors.js';

function recorded() {
  const lines: LogLine[] = [];
  return { lines, sender: new LogSender((line) => lines.push(structuredClone(line))) };
}

test('drops log lines while the application is blocked, and then says how many', () => {
  const { lines, sender } = recorded();
  for (let line = 0; line < MAX_WAITING_LINES + 7; line++) sender.logger.info({}, 'a line');
  assert.equal(lines.length, MAX_WAITING_LINES);
  for (let line = 0; line < MAX_WAITING_LINES; line++) sender.onLogged();
  assert.deepEqual(
    lines.slice(MAX_WAITING_LINES).map(({ level, fields }) => [level, fields]),
    [['warn', { lines: 7 }]],
  );
});

test('log lines keep their bindings and errors, and survive values that cannot be cloned', () => {
  const { lines, sender } = recorded();
  const cause = new DirectoryLockedError('/data', 'another process');
  const err = new NodeError('NODE_FAILED', 'stopped', { cause });
  sender.logger
    .child({ a: 1 })
    .child({ b: 2 })
    .error({ err, callback() {} }, 'failed');
  const { errors, fields } = lines[0] ?? assert.fail();
  assert.match(String(fields['fields']), /a: 1, b: 2, callback/);
  const copy = unpackError(errors['err'] ?? assert.fail());
  assert.ok(copy instanceof NodeError && copy.cause instanceof RaftkvError);
  assert.deepEqual(
    [copy.code, copy.stack, copy.cause.name, copy.cause.code],
    ['NODE_FAILED', err.stack, 'DirectoryLockedError', 'STORAGE_LOCKED'],
  );
});

test('without a logger, errors and important warnings are emitted once, and routine messages are not', (t) => {
  const emitted: unknown[] = [];
  t.mock.method(process, 'emitWarning', (text: string) => emitted.push(text));
  const logger = warningLogger().child({ component: 'member' });
  for (let time = 0; time < 2; time++) {
    logger.info({}, 'became leader');
    logger.warn({ peer: 'a' }, 'peer is unreachable');
    logger.warn({ freeBytes: 5n }, 'disk is almost full');
    logger.error({ err: new Error('no space') }, 'backup failed');
  }
  assert.deepEqual(emitted, [
    'disk is almost full {"freeBytes":"5"}',
    'backup failed {"err":"no space"}',
  ]);
});
