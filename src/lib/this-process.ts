import os from 'node:os';

/** The information that a process reports about itself. Simulations supply their own values. */
export interface ProcessInfo {
  readonly host: string;
  readonly pid: number;
  /** The wall clock. It differs between machines and can jump: no safety rule may rely on it. */
  unixMs(): number;
}

export function thisProcess(): ProcessInfo {
  return { host: os.hostname(), pid: process.pid, unixMs: () => Date.now() };
}

/**
 * Converts a given time to a Date. Some code is not allowed to call `new Date`, because that
 * constructor can read the machine's clock. Such code uses this function instead.
 */
export function toDate(time: number | string): Date {
  return new Date(time);
}
