import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { type Contestant, readProc, sum } from './contestants.js';

/** For each row of a table, its values. */
export type Rows = Map<string, number[]>;

/** A host that withholds more of the CPU time slows the programs down unequally. */
const MAX_WITHHELD_PERCENT = 2;

/** The ticks of all cores in each state. The last state is the time that the host has withheld. */
const readCoreTicks = () => readProc('stat').split(/\s+/).slice(1, 9).map(Number);

type Results = readonly { readonly rows: Rows }[];

interface Round {
  readonly isBusy: boolean;
  readonly withheld: string;
  /** The rows of each of the results. */
  readonly tables: [row: string, values: number[]][][];
}

async function runRound(
  title: string,
  results: Results,
  measure: () => Promise<void>,
  readTicks: () => number[],
): Promise<Round> {
  for (const { rows } of results) rows.clear();
  const before = readTicks();
  await measure();
  const ticks = readTicks().map((after, state) => after - before[state]!);
  const percent = (100 * ticks.at(-1)!) / sum(ticks);
  const isBusy = percent > MAX_WITHHELD_PERCENT;
  const text = Number.isNaN(percent) ? 'unknown' : `${Math.round(10 * percent) / 10} %`;
  const withheld = isBusy ? `${text} (busy)` : text;
  console.error(`${title}: the host withheld ${withheld}`);
  return { isBusy, withheld, tables: results.map(({ rows }) => [...rows]) };
}

const isQuiet = ({ isBusy }: Round) => !isBusy;

function quietOrAll<T extends Round>(rounds: readonly T[]): readonly T[] {
  return rounds.some(isQuiet) ? rounds.filter(isQuiet) : rounds;
}

/** Replaces the values in `results` with those of `rounds`. */
function fill(results: Results, rounds: readonly Round[]): void {
  for (const [index, { rows }] of results.entries()) {
    rows.clear();
    for (const [row, values] of rounds.flatMap(({ tables }) => tables[index]!)) {
      rows.set(row, [...(rows.get(row) ?? []), ...values]);
    }
  }
}

/**
 * Runs the rounds of a benchmark. Afterwards, `results` hold the values of the quiet rounds, or of
 * all rounds if none was quiet. Resolves to a caption that says which.
 *
 * @param measure adds the values of one round to `results`
 */
export async function runRounds(
  count: number,
  results: Results,
  measure: (round: number) => Promise<void>,
  readTicks = readCoreTicks,
): Promise<string> {
  // The tables of a round are matched by their places, and `measure` may reorder `results`.
  const inOrder = [...results];
  const rounds = [];
  for (let round = 0; round < count; round++) {
    const title = `round ${round + 1} of ${count}`;
    rounds.push(await runRound(title, inOrder, () => measure(round), readTicks));
  }
  const kept = quietOrAll(rounds);
  fill(inOrder, kept);
  const kind = rounds.some(isQuiet) ? 'round(s)' : 'BUSY round(s)';
  const withheld = rounds.map((round) => round.withheld).join(', ');
  return `Medians of ${kept.length} ${kind}. CPU time withheld: ${withheld}.`;
}

/** A part of a long benchmark. It has its own rounds, so that a busy minute spoils only one. */
export interface Measurement {
  readonly name: string;
  /** Measures one round, with the contestants in the given order. */
  readonly measure: (inTurn: readonly Contestant[]) => Promise<void>;
}

/** The rounds of earlier runs. */
interface Saved {
  readonly setup: string;
  readonly build: string;
  readonly rounds: (Round & { readonly name: string; readonly isReversed: boolean })[];
}

export interface GatherOptions extends Omit<Saved, 'rounds'> {
  /** The number of quiet rounds that each measurement needs. */
  readonly count: number;
  /** Keeps the rounds between runs. All of them must have the same `setup` and `build`. */
  readonly file?: string | undefined;
}

/** For each quiet round that is needed, a run tries at most this many. */
const ATTEMPTS = 2;

/**
 * Repeats each measurement until it has enough quiet rounds. Afterwards, the contestants hold the
 * values of these rounds, and of the others in the file. Resolves to the rows that have no quiet
 * round, and therefore hold the values of busy ones.
 */
export async function gatherRounds(
  measurements: readonly Measurement[],
  contestants: readonly Contestant[],
  options: GatherOptions,
  readTicks = readCoreTicks,
): Promise<Set<string>> {
  const { count, file } = options;
  const saved = readSaved(options);
  const { rounds } = saved;
  for (const { name, measure } of measurements) {
    for (let attempt = 0; attempt < ATTEMPTS * count; attempt++) {
      const earlier = rounds.filter((round) => round.name === name);
      const done = earlier.filter(isQuiet).length;
      if (done >= count) break;
      // The order alternates among the rounds that count.
      const isReversed = quietOrAll(earlier).at(-1)?.isReversed === false;
      const inTurn = isReversed ? contestants.toReversed() : contestants;
      const title = `${name}, round ${done + 1} of ${count}`;
      const round = await runRound(title, contestants, () => measure(inTurn), readTicks);
      rounds.push({ ...round, name, isReversed });
      if (file !== undefined) writeFileSync(file, JSON.stringify(saved));
    }
  }

  const rowsOf = ({ tables }: Round) => tables[0]!.map(([row]) => row);
  const quietRows = new Set(rounds.filter(isQuiet).flatMap(rowsOf));
  const busyRows = new Set(rounds.flatMap(rowsOf).filter((row) => !quietRows.has(row)));
  const withBusyRowsOnly = (round: Round): Round => ({
    ...round,
    tables: round.tables.map((table) => table.filter(([row]) => busyRows.has(row))),
  });
  const kept = rounds.map((round) => (round.isBusy ? withBusyRowsOnly(round) : round));
  fill(contestants, kept);
  return busyRows;
}

function readSaved({ file, count, setup, build }: GatherOptions): Saved {
  if (file === undefined || !existsSync(file)) return { setup, build, rounds: [] };
  const saved = JSON.parse(readFileSync(file, 'utf8')) as Saved;
  if (saved.setup !== setup) {
    throw new Error(`${file} has results of\n${saved.setup}\nnot of\n${setup}\nUse another file.`);
  }
  if (saved.build !== build && count > 0) {
    throw new Error(
      `${file} has results of another build: use another file, or print them with --rounds 0`,
    );
  }
  return saved;
}
