import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { type Contestant, readProc, sum } from './contestants.js';

/** For each row of a table, its values. */
export type Rows = Map<string, number[]>;

/** A host that withholds more of the CPU time slows the programs down unequally. */
const MAX_WITHHELD_PERCENT = 2;

/** The ticks of all cores in each state. The last state is the time that the host has withheld. */
const readCoreTicks = () => readProc('stat').split(/\s+/).slice(1, 9).map(Number);

/** Collects the values of one program or library. */
interface Result {
  readonly rows: Rows;
}

interface Round {
  readonly isBusy: boolean;
  readonly withheld: string;
  /** The rows of each of the results. */
  readonly tables: [row: string, values: number[]][][];
}

async function runRound(
  title: string,
  results: readonly Result[],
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
function fill(results: readonly Result[], rounds: readonly Round[]): void {
  for (const [index, { rows }] of results.entries()) {
    rows.clear();
    for (const [row, values] of rounds.flatMap(({ tables }) => tables[index]!)) {
      rows.set(row, [...(rows.get(row) ?? []), ...values]);
    }
  }
}

/** A part of a benchmark. It has its own rounds, so that a busy minute spoils only one. */
export interface Measurement<T = Contestant> {
  readonly name: string;
  /** Measures one round, with the contestants in the given order. */
  readonly measure: (inTurn: readonly T[]) => Promise<void>;
}

/** The rounds of earlier runs. */
interface Saved {
  readonly setup: string;
  readonly build: string;
  readonly rounds: (Round & { readonly name: string; readonly isReversed: boolean })[];
}

/** Keeps the rounds between runs. All of them must have the same `setup` and `build`. */
export interface ResultsFile extends Omit<Saved, 'rounds'> {
  readonly path: string;
}

export interface RoundOptions {
  /** The number of rounds of each measurement. */
  readonly count: number;
  /** Whether only quiet rounds count, so that a busy one is repeated. */
  readonly repeatsBusy?: boolean;
  readonly file?: ResultsFile | undefined;
}

/** For each quiet round that is needed, a run that repeats busy ones tries at most this many. */
const ATTEMPTS = 2;

/**
 * Runs the rounds of each measurement. Afterwards, `results` hold the values of the quiet rounds,
 * including those in the file. Resolves to a caption that describes the rounds, and to the rows
 * that have no quiet round, and therefore hold the values of busy ones.
 */
export async function runRounds<T extends Result>(
  measurements: readonly Measurement<T>[],
  results: readonly T[],
  { count, repeatsBusy = false, file }: RoundOptions,
  readTicks = readCoreTicks,
): Promise<{ caption: string; busyRows: Set<string> }> {
  // The tables of a round are matched by their places, and `measure` may reorder `results`.
  const inOrder = [...results];
  const saved = file && readSaved(file, count);
  const rounds = saved?.rounds ?? [];
  for (const { name, measure } of measurements) {
    for (let attempt = 0; attempt < ATTEMPTS * count; attempt++) {
      const earlier = rounds.filter((round) => round.name === name);
      const done = (repeatsBusy ? earlier.filter(isQuiet) : earlier).length;
      if (done >= count) break;
      // The order alternates among the rounds that count.
      const isReversed = quietOrAll(earlier).at(-1)?.isReversed === false;
      const inTurn = isReversed ? inOrder.toReversed() : inOrder;
      const title = `${name}, round ${done + 1} of ${count}`;
      const round = await runRound(title, inOrder, () => measure(inTurn), readTicks);
      rounds.push({ ...round, name, isReversed });
      if (file !== undefined) writeFileSync(file.path, JSON.stringify(saved));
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
  fill(inOrder, kept);
  return { caption: captionOf(rounds, inOrder[0]!, busyRows), busyRows };
}

function captionOf(rounds: readonly Round[], { rows }: Result, busyRows: Set<string>): string {
  const counts = new Set(Array.from(rows.values(), ({ length }) => length));
  const count = [...counts].sort((a, b) => a - b).join(' or ');
  const withheld = `CPU time withheld: ${rounds.map((round) => round.withheld).join(', ')}.`;
  if (!rounds.some(isQuiet)) return `Medians of ${count} BUSY round(s). ${withheld}`;
  const exceptions = [...busyRows].map((row) => `\nOnly BUSY rounds: ${row}`);
  return `Medians of ${count} round(s). ${withheld}${exceptions.join('')}`;
}

function readSaved({ path, setup, build }: ResultsFile, count: number): Saved {
  if (!existsSync(path)) return { setup, build, rounds: [] };
  const saved = JSON.parse(readFileSync(path, 'utf8')) as Saved;
  if (saved.setup !== setup) {
    throw new Error(`${path} has results of\n${saved.setup}\nnot of\n${setup}\nUse another file.`);
  }
  if (saved.build !== build && count > 0) {
    throw new Error(
      `${path} has results of another build: use another file, or print them with --rounds 0`,
    );
  }
  return saved;
}
