import { SimDisk } from '../../../src/testing/simulation/disk.js';
import type { SeededRandom } from '../../../src/testing/simulation/random.js';
import { Machine, Scheduler } from '../../../src/testing/simulation/scheduler.js';
import { Volume } from '../../../src/testing/simulation/volume.js';

/** An empty disk in memory, whose operations take no time. */
export class InstantDisk extends SimDisk {
  constructor(random: SeededRandom) {
    const speed = { writeMs: 0, syncMs: 0 };
    super(new Scheduler(random), new Machine(0, 'm1'), new Volume(random), speed);
  }

  override later(_delayMs: number, _label: string, run: () => void): void {
    queueMicrotask(run);
  }
}
