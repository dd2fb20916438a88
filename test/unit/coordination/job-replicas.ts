import type { JobOptions, JobRun, Schedule } from '../../../src/client.js';
import { codeOf, every, type JoinOptions, world } from './support.js';

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
export const minute = (count: number) => new Date(count * MINUTE_MS);
export const minutes = (from: number, to: number) =>
  Array.from({ length: to - from + 1 }, (_, index) => from + index);
export const fail = () => Promise.reject(new Error('down'));

/** Replicas of a job that ticks each minute. The clock begins at one second. */
export async function replicas(options: JobOptions = {}) {
  const here = await world();
  /** The minute of each attempt that has begun, and of each that has returned. */
  const [begun, done]: [number[], number[]] = [[], []];
  const errors: string[] = [];
  const start = (
    work: (run: JobRun) => unknown = () => undefined,
    { schedule = every(MINUTE_MS), ...process }: JoinOptions & { schedule?: Schedule } = {},
  ) => {
    const joined = here.join(process);
    const counted = async (run: JobRun): Promise<void> => {
      begun.push(run.tick.getTime() / MINUTE_MS);
      await work(run);
      done.push(run.tick.getTime() / MINUTE_MS);
    };
    const onError = (error: Error) => errors.push(codeOf(error));
    const job = joined.coordinator.job('j', schedule, counted, { onError, ...options });
    return { ...joined, job };
  };
  const takes = (ms: number) => async (run: JobRun) => {
    await here.clock.sleep(ms, run.signal);
    run.signal.throwIfAborted();
  };
  /** Begins the job, and lets `ms` pass without a replica. */
  const outage = async (ms: number): Promise<void> => {
    const { coordinator } = start();
    await here.clock.run(5_000);
    await coordinator.close();
    here.clock.tick(ms);
  };
  return { ...here, begun, done, errors, start, takes, outage };
}
