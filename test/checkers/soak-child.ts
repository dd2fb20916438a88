// The application of the soak test. It runs until it is killed, and writes a key below `app/done/`
// whenever a job has run or it has held a lock.
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type ConnectOptions } from '../../src/client.js';
import { isOutage } from '../system/cluster/workloads.js';

const JOBS = 5;
const TICK_MS = 2_000;
const LOCK_PAUSE_MS = 500;

const options = JSON.parse(process.argv[2]!) as ConnectOptions;
const c = await connect({ ...options, namespace: 'app/', logger: console });

const nextTick = (after: Date) => new Date((Math.floor(after.getTime() / TICK_MS) + 1) * TICK_MS);
for (let job = 0; job < JOBS; job++) {
  c.job(`jobs/${job}`, nextTick, async () => void (await c.put(`done/job-${job}`, '')));
}

// Two callers compete for each lock. New names reveal whatever is kept for each name.
for (let round = 0; ; round++) {
  const use = () =>
    c
      .withLock(`locks/${round}`, () => c.put('done/lock', ''))
      .catch((error: unknown) => {
        if (!isOutage(error)) throw error;
      });
  await Promise.all([use(), use(), sleep(LOCK_PAUSE_MS)]);
}
