import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { touchFiles } from '../../../src/embed/temporary-directory.js';
import { hostMember } from '../../../src/embed/thread/host.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { until } from '../../support/until.js';
import { atEnd, cleanUp, folder, freeUrl } from './support.js';

afterEach(cleanUp);

test('touched files look new to a cleaner of /tmp, also in folders', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'raftkv-touch-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const lock = join(directory, 'log', 'LOCK');
  mkdirSync(join(directory, 'log'));
  writeFileSync(lock, '');
  utimesSync(lock, 1, 1);
  await touchFiles(directory);
  assert.ok(statSync(lock).mtimeMs > 1_000);
  await touchFiles(join(directory, 'gone'));
});

test('a temporary member touches its files each hour until it stops', async (t) => {
  const started = t.mock.method(globalThis, 'setInterval').mock;
  const cleared = t.mock.method(globalThis, 'clearInterval').mock;
  const dataDir = join(folder(), 'data');
  const options = { dataDir, cluster: { discover: await freeUrl(), voters: 1 } };
  const stop = new AbortController();
  // The member runs in this thread, because the test cannot see the timers of a worker.
  const ended = hostMember({
    options,
    isTemporary: true,
    logger: silentLogger,
    signal: stop.signal,
  });
  const stopMember = () => {
    stop.abort();
    return ended;
  };
  atEnd(stopMember);
  await until('the member has its files', () => existsSync(join(dataDir, 'member.meta')));
  const hourly = started.calls.find(({ arguments: [, ms] }) => ms === 3_600_000);
  assert.ok(hourly, 'no timer runs each hour');

  // The member never writes to this file, so only the timer can change its time.
  const idle = join(dataDir, 'idle');
  writeFileSync(idle, '');
  utimesSync(idle, 1, 1);
  const [onHour] = hourly.arguments;
  onHour();
  await until('the file is touched', () => statSync(idle).mtimeMs > 1_000);

  await stopMember();
  assert.ok(cleared.calls.some(({ arguments: [timer] }) => timer === hourly.result));
});
