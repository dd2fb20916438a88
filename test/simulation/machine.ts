import { Machine, Scheduler, type SimEvent } from '../../src/testing/simulation/scheduler.js';

/**
 * How a process ends. Every write is synced before it completes, so a disk can lose only the writes
 * that are in progress, in both modes.
 */
export type CrashMode = 'kill' | 'power';

/** A machine whose process can be paused, as by SIGSTOP. */
export class PausableMachine extends Machine {
  /** The events that have arrived while the machine is paused. */
  backlog: SimEvent[] = [];

  pause(): void {
    if (this.status === 'up') this.status = 'paused';
  }

  override postpone(event: SimEvent): void {
    this.backlog.push(event);
  }

  override crash(): void {
    super.crash();
    this.backlog = [];
  }
}

/** A scheduler that can resume a paused machine. */
export class ResumingScheduler extends Scheduler {
  /** Ends the pause of `machine`, if any. The events that it has missed run now, in their order. */
  resume(machine: PausableMachine): void {
    if (machine.status !== 'paused') return;
    machine.status = 'up';
    const missed = machine.backlog.splice(0);
    for (const [position, event] of missed.entries()) {
      event.timeMs = this.nowMs;
      event.tie = position - missed.length;
      this.heap.push(event);
    }
  }
}
