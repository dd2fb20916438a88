import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommandKind, decodeCommand, encodeCommand } from '../../../src/kv/commands.js';
import { KvError } from '../../../src/kv/errors.js';
import { SlowApplies } from '../../../src/member/apply/slow-applies.js';
import { ManualClock } from '../../support/manual-clock.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { contextWith } from './context.js';

const command = decodeCommand(encodeCommand(CommandKind.txn, 1, 1, Buffer.alloc(40)));

test('counts and logs each command whose own apply time is too long', () => {
  const clock = new ManualClock();
  const lines: LogLine[] = [];
  const slow = new SlowApplies(contextWith({ clock, logger: recordingLogger(lines) }));
  clock.jump(1000);
  slow.begin();
  for (const [index, tookMs] of [60, 60, 101, 60].entries()) {
    clock.jump(tookMs);
    slow.onApplied(index + 1, command, { revision: 2, body: Buffer.alloc(9) });
  }
  clock.jump(10_000);
  slow.begin();
  clock.jump(150);
  slow.onApplied(5, command, new KvError('KV_KEY_NOT_FOUND', 'etcdserver: key not found'));
  assert.equal(slow.count, 2);
  const common = { command: 'txn', expectedMs: 100, requestBytes: 40 };
  assert.deepEqual(
    lines.map(({ fields }) => fields),
    [
      { ...common, index: 3, durationMs: 101, responseBytes: 9 },
      { ...common, index: 5, durationMs: 150, error: 'etcdserver: key not found' },
    ],
  );
  assert.ok(
    lines.every(
      ({ level, message }) => level === 'warn' && message === 'apply request took too long',
    ),
  );
});
