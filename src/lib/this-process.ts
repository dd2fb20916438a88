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

/** For code that must not read the clock of the machine, as `new Date()` would. */
export function toDate(time: number | string): Date {
  return new Date(time);
}
