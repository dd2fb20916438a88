import assert from 'node:assert/strict';
import { TestRandom } from '../../support/random.js';
import { times } from './requests.js';
import type { Trouble } from './trouble.js';
import { FAULTS } from './troubles/faults.js';
import { GRPC_TROUBLES } from './troubles/grpc.js';
import { HTTP_TROUBLES } from './troubles/http.js';

export const TROUBLES = [...GRPC_TROUBLES, ...HTTP_TROUBLES, ...FAULTS];

const WAVES = 2;
const MAX_TROUBLES_AT_ONCE = 4;

/** What a storm does. */
export interface Plan {
  readonly seed: number;
  /** Whether the cluster has users, and their kind of tokens. */
  readonly tokens: 'none' | 'simple' | 'jwt';
  /** The troubles of a wave run at the same time. */
  readonly waves: readonly (readonly Trouble[])[];
}

/** @param only the names of the troubles for a single wave. By default the seed decides */
export function planOf(seed: number, only?: readonly string[]): Plan {
  const random = new TestRandom(BigInt(seed));
  const tokens = random.pick<Plan['tokens']>(['none', 'simple', 'jwt']);
  const canRun = ({ needsUsers }: Trouble) => !needsUsers || tokens !== 'none';
  if (only) {
    const wave = compatible(TROUBLES.filter(({ name }) => only.includes(name)));
    assert.ok(wave.length === only.length, `unknown or incompatible troubles: ${only.join()}`);
    return { seed, tokens: wave.every(canRun) ? tokens : 'jwt', waves: [wave] };
  }
  let unused = random.shuffle(TROUBLES).filter(canRun);
  const waves = times(WAVES, () => {
    const wave = compatible(unused).slice(0, random.between(2, MAX_TROUBLES_AT_ONCE));
    unused = unused.filter((trouble) => !wave.includes(trouble));
    return wave;
  });
  return { seed, tokens, waves };
}

/** Leaves out each trouble that cannot run at the same time as those before it. */
function compatible(troubles: readonly Trouble[]): Trouble[] {
  const wave: Trouble[] = [];
  for (const trouble of troubles) {
    const taken = [...wave, trouble].flatMap(({ takes = [] }) => takes);
    const hasConflict = taken.includes('everything') || new Set(taken).size < taken.length;
    if (wave.length === 0 || !hasConflict) wave.push(trouble);
  }
  return wave;
}
