import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { formatLine, LogFile, openLogger } from '../../../src/cli/logging.js';
import { logRotation } from '../../../src/config/option.js';
import { isWindows, needs } from '../../support/systems.js';

const folder = mkdtempSync(join(tmpdir(), 'raftkv-logging-'));
// The logs stay open. Windows may keep their folder until the process ends.
after(() => {
  if (!isWindows) rmSync(folder, { recursive: true });
});

const config = {
  name: 'n1',
  logLevel: 'info',
  logFormat: 'json',
  enableLogRotation: false,
} as const;
const rotation = (text: string) => logRotation.parse(text, '');

test('a text line contains time, level, member, message, fields and error, and a stack trace only for errors', () => {
  const line = { time: '2026-11-22T10:42:07.123Z', member: 'n1', msg: 'became leader' };
  assert.equal(
    formatLine({
      ...line,
      level: 'info',
      term: 3,
      peer: 'n2',
      urls: ['a', 'b'],
      detail: 'two words',
    }),
    '10:42:07.123 INFO  n1 became leader  term=3 peer=n2 urls=["a","b"] detail="two words"\n',
  );
  const err = { message: 'disk full', stack: 'Error: disk full\n    at somewhere' };
  assert.equal(
    formatLine({ ...line, level: 'warn', err }),
    '10:42:07.123 WARN  n1 became leader  err="disk full"\n',
  );
  assert.match(
    formatLine({ ...line, level: 'fatal', err }),
    /err="disk full"\nError: disk full\n {4}at somewhere\n$/,
  );
});

test('a text line passes no control characters of a client to the terminal', () => {
  const user = '\x1b[2J\x9b';
  const line = { time: '', level: 'error', member: 'n1', msg: 'failed', user };
  const text = formatLine({ ...line, err: { message: user, stack: user } });
  assert.doesNotMatch(text.replaceAll('\n', ''), /\p{Cc}/u);
});

test('JSON lines have an ISO time, the level as text and exact 64-bit ids, and are appended to the file', () => {
  const path = join(folder, 'below', 'a.log');
  for (const round of [1, 2]) {
    const logger = openLogger({ ...config, logOutputs: [path], logRotation: rotation('') });
    logger.debug({}, 'not asked for');
    logger.child({ component: 'raft' }).warn({ round, id: 18446744073709551615n }, 'something');
  }
  const lines = readFileSync(path, 'utf8').trim().split('\n');
  assert.equal(lines.length, 2);
  assert.match(
    lines[1] ?? '',
    /^\{"level":"warn","time":"\d{4}-[^"]+Z","member":"n1","component":"raft","round":2,"id":18446744073709551615,"msg":"something"\}$/,
  );
  const unusable = {
    ...config,
    logOutputs: [join(process.execPath, 'x')],
    logRotation: rotation(''),
  };
  assert.throws(() => openLogger(unusable), /^ConfigError: --log-outputs .*[\\/]x: /);
});

test('renames a full file, loses no line, keeps maxbackups old files, and compresses them', async () => {
  const path = join(folder, 'full.log');
  writeFileSync(path, 'older\n');
  for (const other of ['full-notes.log', 'other-2026-01-01T00-00-00.000.log']) {
    writeFileSync(join(folder, other), '');
  }
  for (const day of [1, 2]) {
    writeFileSync(join(folder, `full-2026-01-0${day}T00-00-00.000.log`), `${day}`);
  }
  const file = new LogFile(path, rotation('{"maxsize": 1, "MaxBackups": 2, "compress": true}'));
  const large = `${'x'.repeat(1024 * 1024 - 7)}\n`;
  file.write(large);
  file.write('newer\n');
  await file.cleaned;
  assert.equal(readFileSync(path, 'utf8'), 'newer\n');
  const [second, first, ...more] = readdirSync(folder).filter((name) => /^full-2/.test(name));
  assert.deepEqual([second, more], ['full-2026-01-02T00-00-00.000.log.gz', []]);
  assert.equal(gunzipSync(readFileSync(join(folder, first ?? ''))).toString(), `older\n${large}`);
  assert.equal(readdirSync(folder).filter((name) => /notes|other/.test(name)).length, 2);
});

test('lines that cannot be written go to stderr', needs('/dev/full'), (t) => {
  const stderr = t.mock.method(process.stderr, 'write', () => true);
  new LogFile('/dev/full', null).write('lost?\n');
  assert.match(
    String(stderr.mock.calls[0]?.arguments[0]),
    /^raftkv: \/dev\/full: ENOSPC.*\nlost\?\n$/,
  );
});

test('a file that another program has removed is created again', () => {
  const path = join(folder, 'removed.log');
  const file = new LogFile(path, rotation('{"maxsize": 1}'));
  file.write('x'.repeat(1024 * 1024));
  rmSync(path);
  file.write('again\n');
  assert.equal(readFileSync(path, 'utf8'), 'again\n');
});
