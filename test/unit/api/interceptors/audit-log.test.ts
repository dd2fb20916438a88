import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { AuditLog } from '../../../../src/api/interceptors/audit-log.js';
import { assertMode, needs } from '../../../support/systems.js';
import { until } from '../../../support/until.js';
import { type LogLine, recordingLogger } from '../../lib/recording-logger.js';

const folder = mkdtempSync(join(tmpdir(), 'raftkv-audit-'));
after(() => rmSync(folder, { recursive: true }));
let files = 0;

async function auditLog(maxFileBytes = Infinity) {
  const path = join(folder, `${files++}.log`);
  const options = { path, member: 'n1', logger: recordingLogger([]), maxFileBytes };
  return { path, log: await AuditLog.open(options), again: () => AuditLog.open(options) };
}

/** Empty if there is no such file, for example while it is being renamed. */
function textIn(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

const numbersIn = (path: string): unknown[] =>
  textIn(path)
    .trimEnd()
    .split('\n')
    .map((line) => (JSON.parse(line) as { number?: unknown }).number);

test('appends JSON lines with time and member to a file that only its owner can read', async () => {
  const { path, log, again } = await auditLog();
  log.record({ number: 1 });
  await log.close();
  const second = await again();
  second.record({ number: 2 });
  await second.close();
  assert.deepEqual(numbersIn(path), [1, 2]);
  assert.match(
    textIn(path),
    /^\{"time":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z","member":"n1","number":1\}\n/,
  );
  assertMode(path, 0o600);
});

test('opens a new file after log rotation without losing an entry', async () => {
  const { path, log } = await auditLog();
  log.record({ number: 1 });
  await until('it is written', () => textIn(path) !== '');
  renameSync(path, `${path}.old`);
  log.record({ number: 2 });
  log.reopen();
  log.record({ number: 3 });
  await log.close();
  assert.deepEqual([...numbersIn(`${path}.old`), ...numbersIn(path)], [1, 2, 3]);
});

test('rotates a large file and keeps five old ones', async () => {
  const { path, log } = await auditLog(100);
  for (let number = 0; number < 10; number++) {
    log.record({ number });
    log.record({ number });
    await until(
      'the next file is open',
      () => textIn(`${path}.1`).includes(`"number":${number}`) && existsSync(path),
    );
  }
  await log.close();
  const old = [5, 4, 3, 2, 1].flatMap((age) => numbersIn(`${path}.${age}`));
  assert.deepEqual(old, [5, 5, 6, 6, 7, 7, 8, 8, 9, 9]);
  assert.ok(!existsSync(`${path}.6`));
});

test('measures the size of the file in bytes, not in characters', async () => {
  const { path, log } = await auditLog(200);
  log.record({ key: '鍵'.repeat(100) });
  await until('the file is rotated', () => existsSync(`${path}.1`));
  await log.close();
});

test('fails at the start and names the file when it cannot be written', async () => {
  const options = {
    path: join(folder, 'no', 'such.log'),
    member: 'n1',
    logger: recordingLogger([]),
  };
  const message = /such\.log: ENOENT.*; set --audit-log to a writable file$/;
  await assert.rejects(AuditLog.open(options), { code: 'AUDIT_BAD_FILE', message });
});

test(
  'a full disk is logged, and does not prevent closing the audit log',
  needs('/dev/full'),
  async () => {
    const path = join(folder, 'full.log');
    symlinkSync('/dev/full', path);
    const lines: LogLine[] = [];
    const log = await AuditLog.open({ path, member: 'n1', logger: recordingLogger(lines) });
    log.record({ number: 1 });
    await until('it is logged', () => lines.length > 0);
    assert.equal(lines[0]?.message, 'audit log cannot be written');
    await log.close();
  },
);
