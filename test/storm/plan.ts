import { SeededRandom } from '../../src/testing/simulation/random.js';
import type { Tokens } from './members.js';
import type { Trouble } from './trouble.js';
import { DATA_TROUBLES } from './troubles/data.js';
import { FAULTS } from './troubles/faults.js';
import { GRPC_TROUBLES } from './troubles/grpc.js';
import { HTTP_TROUBLES } from './troubles/http.js';
import { PEER_TROUBLES } from './troubles/peers.js';

export const TROUBLES: readonly Trouble[] = [
  ...GRPC_TROUBLES,
  ...HTTP_TROUBLES,
  ...PEER_TROUBLES,
  ...DATA_TROUBLES,
  ...FAULTS,
];

const WAVES = 2;
const MAX_TROUBLES_AT_ONCE = 4;

/** What a storm does. */
export interface Plan {
  readonly seed: number;
  readonly tokens: Tokens;
  /** The troubles of a wave run at the same time. */
  readonly waves: readonly (readonly Trouble[])[];
}

/** @param only the names of the troubles for a single wave. Empty: the seed decides */
export function planOf(seed: number, only: readonly string[] = []): Plan {
  const random = new SeededRandom(BigInt(seed));
  const tokens = random.pick<Tokens>(['none', 'simple', 'jwt']);
  if (only.length > 0) {
    const wave = only.map(troubleCalled);
    if (!wave.every((trouble, index) => fits(trouble, wave.slice(0, index)))) {
      throw new RangeError(`these troubles cannot run at the same time: ${only.join(', ')}`);
    }
    const lacksUsers = tokens === 'none' && wave.some(({ needsUsers }) => needsUsers);
    return { seed, tokens: lacksUsers ? 'jwt' : tokens, waves: [wave] };
  }
  let unused = random
    .shuffle(TROUBLES)
    .filter(({ needsUsers }) => !needsUsers || tokens !== 'none');
  const waves: Trouble[][] = [];
  while (waves.length < WAVES) {
    const size = random.between(2, MAX_TROUBLES_AT_ONCE);
    const wave: Trouble[] = [];
    for (const trouble of unused) {
      if (wave.length < size && fits(trouble, wave)) wave.push(trouble);
    }
    unused = unused.filter((trouble) => !wave.includes(trouble));
    waves.push(wave);
  }
  return { seed, tokens, waves };
}

function fits({ takes = [] }: Trouble, others: readonly Trouble[]): boolean {
  const taken = others.flatMap((other) => other.takes ?? []);
  if (taken.includes('everything') || takes.includes('everything')) return others.length === 0;
  return !takes.some((one) => taken.includes(one));
}

function troubleCalled(name: string): Trouble {
  const trouble = TROUBLES.find((one) => one.name === name);
  if (!trouble) throw new RangeError(`unknown trouble "${name}": --help lists the troubles`);
  return trouble;
}
