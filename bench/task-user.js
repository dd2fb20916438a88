// An application that connects, starts all calls of one task of tasks.ts, and prints their cost.
import assert from 'node:assert/strict';
import { performance } from 'node:perf_hooks';
import process from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';

const PERMITS = 5;
const WORK_MS = 5;
const { tree, endpoint, task, calls, keys, limitMs } = JSON.parse(process.argv[2]);
const { connect } = await import(pathToFileURL(`${tree}/dist/esm/client.js`).href);

const begunAt = performance.now();
const cpuBefore = process.cpuUsage();
const coordinator = await connect({ endpoints: [endpoint] });

const TASKS = {
  update: () => coordinator.update('counter', (old) => String(Number(old ?? 0) + 1)),
  async semaphore() {
    const permit = await coordinator.semaphore('permits', PERMITS).acquire();
    await sleep(WORK_MS);
    await permit.release();
  },
  list: async () => assert.equal((await coordinator.list('large/')).length, keys),
  mirror: async () => assert.equal((await coordinator.mirror('large/')).size, keys),
};

let failed = calls;
let error;
const call = () =>
  TASKS[task]().then(
    () => failed--,
    (thrown) => (error ??= String(thrown)),
  );
await Promise.race([Promise.all(Array.from({ length: calls }, call)), sleep(limitMs)]);
const { user, system } = process.cpuUsage(cpuBefore);
const result = { ms: performance.now() - begunAt, cpuMs: (user + system) / 1000, failed, error };
process.stdout.write(JSON.stringify(result), () => process.exit());
