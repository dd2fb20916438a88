import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LimitedLog } from '../../../src/lib/logger.js';
import { type LogLine, recordingLogger } from './recording-logger.js';

test('logs the first warning of a kind, then one in ten seconds with the number of suppressed ones', () => {
  const lines: LogLine[] = [];
  let nowMs = 0;
  const log = new LimitedLog(recordingLogger(lines), () => nowMs);
  log.warn('a', { n: 1 }, 'refused');
  log.warn('a', { n: 2 }, 'refused');
  log.warn('b', { n: 3 }, 'refused');
  nowMs = 9_999;
  log.warn('a', { n: 4 }, 'refused');
  nowMs = 10_000;
  log.warn('a', { n: 5 }, 'refused');
  nowMs = 30_000;
  log.warn('a', { n: 6 }, 'refused');
  assert.deepEqual(
    lines.map(({ fields }) => fields),
    [{ n: 1 }, { n: 3 }, { n: 5, suppressed: 2 }, { n: 6 }],
  );
});

test('computes fields only for the lines that it writes', () => {
  const lines: LogLine[] = [];
  const log = new LimitedLog(recordingLogger(lines), () => 0);
  let computed = 0;
  for (let call = 0; call < 3; call++) log.warn('a', () => ({ n: ++computed }), 'refused');
  assert.equal(computed, 1);
  assert.deepEqual(lines[0]?.fields, { n: 1 });
});

test('limits the lines of a client that causes many kinds of warnings', () => {
  const lines: LogLine[] = [];
  let nowMs = 0;
  const log = new LimitedLog(recordingLogger(lines), () => nowMs);
  for (; nowMs < 20_000; nowMs++) log.warn(`at ${nowMs}`, { nowMs }, 'refused');
  assert.equal(lines.length, 202);
  assert.deepEqual(lines.at(-1)?.fields, { nowMs: 10_100, suppressed: 9_899 });
});
