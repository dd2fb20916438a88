import type { TestRandom } from '../support/random.js';
import type { FaultyLinks } from './faulty-links.js';
import type { PausableMachine } from './machine.js';
import type { Timeline } from './timeline.js';

/** A simulation with its machines. */
interface Scene<M> extends Timeline {
  readonly links: FaultyLinks;
  readonly machines: readonly M[];
}

/** One occurrence of a fault, in a static or a self-managed cluster. */
export class Strike<S extends Scene<M>, M extends PausableMachine> {
  constructor(
    readonly sim: S,
    readonly random: TestRandom,
    readonly target: M,
    /** How long the fault lasts. */
    public holdMs: number,
  ) {}

  /** Ends the fault when its time is over. Faults overlap, so this may end another one too. */
  later(end: () => void): void {
    const { sim } = this;
    sim.scheduler.after(this.holdMs, 'end of a fault', () => sim.phase === 'faults' && end());
  }

  /** At least one machine, and not all. */
  someMachines(): M[] {
    const { random } = this;
    const { machines } = this.sim;
    return random.shuffle(machines).slice(0, random.between(1, Math.max(1, machines.length - 1)));
  }

  cut(isCut: (from: M, to: M) => boolean): void {
    const { machines, links } = this.sim;
    for (const from of machines) {
      for (const to of machines.filter((other) => isCut(from, other))) {
        links.cut(from.index, to.index);
        this.later(() => links.repair(from.index, to.index));
      }
    }
  }

  partition(side: M[] = this.someMachines()): void {
    this.cut((from, to) => side.includes(from) !== side.includes(to));
  }

  partitionOneWay(): void {
    const side = this.someMachines();
    this.cut((from, to) => side.includes(from) && !side.includes(to));
  }
}
