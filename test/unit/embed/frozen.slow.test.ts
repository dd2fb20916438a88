// Nodes whose member is in another process, which is suspended or still waits for its cluster.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { afterEach, test } from 'node:test';
import { memberSocket } from '../../../src/embed/member-socket.js';
import { startNode } from '../../../src/index.js';
import { SystemClock } from '../../../src/lib/clock.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { until } from '../../support/until.js';
import { Application } from './applications.js';
import { atEnd, cleanUp, folder, freeUrl } from './support.js';

afterEach(cleanUp);

function recordWarnings() {
  const warnings: string[] = [];
  const warn = (fields: object, line: string) => void warnings.push(line + JSON.stringify(fields));
  return { warnings, logger: { ...silentLogger, warn } };
}

test('a node shows that the process with its member is suspended, and that it is back', async () => {
  const options = { name: 'n1', dataDir: folder() };
  const host = new Application(options);
  await host.ask('ready');
  const { warnings, logger } = recordWarnings();
  const node = await startNode({ ...options, logger });
  atEnd(() => node.close());
  const coordinator = node.coordinator({ defaultTimeoutMs: 60_000 });
  const mirror = await coordinator.mirror('', { staleAfterMs: 2_000, onStale() {} });

  host.signal('SIGSTOP');
  await until('the node knows no leader', () => node.status().leader === null);
  assert.equal(node.status().role, 'follower');
  const message = /process \d+, which runs the member, does not answer/;
  assert.match(warnings.join(), message);
  const call = coordinator.put('key', 'lost', { timeoutMs: 100 });
  await assert.rejects(call, { code: 'CLIENT_UNREACHABLE', maybeApplied: false, message });
  await assert.rejects(node.ready({ timeoutMs: 100 }), { code: 'NODE_NOT_READY', message });
  assert.equal(mirror.isStale, true);

  const waiting = coordinator.put('key', 'value');
  host.signal('SIGCONT');
  await mirror.waitFor((await waiting).revision);
  await until('the node leads again', () => node.status().role === 'leader' && !mirror.isStale);
});

test('a start says that it waits for another process, and gives up if that is suspended', async (t) => {
  const options = { dataDir: folder(), cluster: { discover: await freeUrl() } };
  const host = new Application(options);
  await until('the other process listens', () => existsSync(memberSocket(options.dataDir)));
  const { warnings, logger } = recordWarnings();
  const stop = new AbortController();
  const starting = startNode({ ...options, logger, signal: stop.signal });
  await until('the node logs', () => /process \d+ is starting the member/.test(warnings.join()));
  stop.abort();
  await assert.rejects(starting, { name: 'AbortError' });

  host.signal('SIGSTOP');
  // A millisecond counts as a second.
  const sleep = SystemClock.prototype.sleep.bind(new SystemClock());
  const sleepBriefly: typeof sleep = (ms, signal) => sleep(ms / 1_000, signal);
  t.mock.method(SystemClock.prototype, 'sleep', sleepBriefly);
  const message = /the process that runs the member does not answer/;
  await assert.rejects(startNode({ ...options, logger }), { code: 'NODE_NOT_READY', message });
  assert.match(warnings.join(), message);
});
