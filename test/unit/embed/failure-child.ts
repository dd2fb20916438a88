/* Run by exit.slow.test.ts: an application without a `failed` listener, whose member fails. */
import { once } from 'node:events';
import type { Worker } from 'node:worker_threads';
import { startNode } from '../../../src/index.js';

const started = once(process, 'worker') as Promise<[Worker]>;
await startNode({ name: 'n1', dataDir: process.argv[2] ?? '' });
const [thread] = await started;
await thread.terminate();
