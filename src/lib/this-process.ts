import os from 'node:os';

/** What a process tells others about itself. Simulations replace it. */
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
 * Converts a given time to a Date, for code in which `new Date` is forbidden because it can read
 * the machine's clock.
 */
export function toDate(time: number | string): Date {
  return new Date(time);
}
