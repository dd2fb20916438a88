// Run by pm2.slow.test.ts in four workers. Each worker tries to run each tick of a schedule.
import { appendFileSync } from 'node:fs';
import process from 'node:process';
import { clearInterval, setInterval } from 'node:timers';
import { startNode } from 'raftkv';

const TICK_MS = 250;
const record = (...words) => appendFileSync('events.log', `${words.join(' ')}\n`);

const ignore = () => {};
const info = (_fields, message) => {
  if (message === 'starting as member of a cluster') record('member', process.pid);
};
const warn = (_fields, message) => {
  if (message.includes('kill_timeout')) record('warning', process.pid);
};
const logger = { debug: ignore, info, warn, error: ignore, fatal: ignore };
logger.child = () => logger;

const node = await startNode({ name: 'n1', dataDir: 'data', logger });
await node.ready();
const coordinator = node.coordinator({ defaultTimeoutMs: 60_000 });
record('ready', process.pid);
process.send('ready');

let last = Math.floor(Date.now() / TICK_MS);
const timer = setInterval(() => {
  while (last < Math.floor(Date.now() / TICK_MS)) {
    const tick = ++last;
    coordinator
      .once(`ticks/${tick}`, () => record('tick', process.pid, tick), { ttlMs: 30_000 })
      .catch(
        ({ code, message }) =>
          code === 'COORDINATION_CLOSED' || record('error', process.pid, message),
      );
  }
}, TICK_MS / 5);

process.once('SIGINT', async () => {
  clearInterval(timer);
  await node.close();
  record('closed', process.pid);
  process.exit();
});
