import { setTimeout as sleep } from 'node:timers/promises';

const REPEAT =
  "for (const name of ['SIGINT', 'SIGTERM']) " +
  'process.once(name, () => setImmediate(() => process.kill(process.pid, name)))';

/**
 * With this environment, a Node.js process receives its first SIGINT or SIGTERM twice, as under
 * `npm start`. Two signals from the test could merge, or be far apart on a slow machine.
 */
export const DOUBLED_SIGNALS = {
  NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(REPEAT)}`,
};

/** Waits until raftkv no longer takes a signal for a copy of one that it has already handled. */
export const beforeSecondSignal = () => sleep(600);
