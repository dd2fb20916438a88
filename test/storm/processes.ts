import { readFileSync } from 'node:fs';
import { KIB } from './requests.js';

/* What Linux knows about a process. */

/** The clock must go on also if some process always waits. */
const MAX_SUBTRACTED_PART = 0.9;
const MAX_UNSUBTRACTED_MS = 1_000;

/** Empty if the process has ended. */
function procFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'latin1');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ESRCH') return '';
    throw error;
  }
}

/** Resident memory in bytes, without mapped files, which the kernel can drop. */
export function anonymousMemoryOf(pid: number): number {
  return Number(/^RssAnon:\s*(\d+)/m.exec(procFile(pid, 'status'))?.[1] ?? 0) * KIB;
}

/** How long the main thread has waited for a CPU since its start. */
function waitedMsOf(pid: number): number {
  const [, nanoseconds = 0] = procFile(pid, 'schedstat').split(' ');
  return Number(nanoseconds) / 1e6;
}

/** Measures time without the part in which a busy machine has kept processes waiting. */
export class RunTime {
  #lastMs = performance.now();
  /** Linux counts a wait when it ends, so it can be longer than the time between two calls. */
  #unsubtractedMs = 0;
  #waitedMs = new Map<number, number>();

  /** The time since the last call, less the longest wait of one of these processes. */
  sinceLastCall(pids: readonly number[]): number {
    const nowMs = performance.now();
    const waitedMs = new Map(pids.map((pid) => [pid, waitedMsOf(pid)]));
    const newWaitsMs = [...waitedMs].map(([pid, ms]) => ms - (this.#waitedMs.get(pid) ?? ms));
    const passedMs = nowMs - this.#lastMs;
    this.#lastMs = nowMs;
    this.#waitedMs = waitedMs;
    const waitMs = this.#unsubtractedMs + Math.max(0, ...newWaitsMs);
    const subtractedMs = Math.min(waitMs, MAX_SUBTRACTED_PART * passedMs);
    this.#unsubtractedMs = Math.min(waitMs - subtractedMs, MAX_UNSUBTRACTED_MS);
    return passedMs - subtractedMs;
  }
}
