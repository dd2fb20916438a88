import { readProc, sum } from './contestants.js';

/** For each row of a table, its values. */
export type Rows = Map<string, number[]>;

/** A host that withholds more of the CPU time slows the programs down unequally. */
const MAX_WITHHELD_PERCENT = 2;

/** The ticks of all cores in each state. The last state is the time that the host has withheld. */
const readCoreTicks = () => readProc('stat').split(/\s+/).slice(1, 9).map(Number);

/**
 * Runs the rounds of a benchmark. Afterwards, `results` hold the values of the quiet rounds, or of
 * all rounds if none was quiet. Resolves to a caption that says which.
 *
 * @param measure adds the values of one round to `results`
 */
export async function runRounds(
  count: number,
  results: readonly { readonly rows: Rows }[],
  measure: (round: number) => Promise<void>,
  readTicks = readCoreTicks,
): Promise<string> {
  const rounds = [];
  for (let round = 0; round < count; round++) {
    for (const { rows } of results) rows.clear();
    const before = readTicks();
    await measure(round);
    const ticks = readTicks().map((after, state) => after - before[state]!);
    const percent = (100 * ticks.at(-1)!) / sum(ticks);
    const isBusy = percent > MAX_WITHHELD_PERCENT;
    const figure = Number.isNaN(percent) ? 'unknown' : `${Math.round(10 * percent) / 10} %`;
    const withheld = isBusy ? `${figure} (busy)` : figure;
    console.error(`round ${round + 1} of ${count}: the host withheld ${withheld}`);
    rounds.push({ isBusy, withheld, tables: results.map(({ rows }) => new Map(rows)) });
  }

  const quiet = rounds.filter(({ isBusy }) => !isBusy);
  const kept = quiet.length > 0 ? quiet : rounds;
  for (const [place, { rows }] of results.entries()) {
    rows.clear();
    for (const [row, values] of kept.flatMap(({ tables }) => [...tables[place]!])) {
      rows.set(row, [...(rows.get(row) ?? []), ...values]);
    }
  }
  const kind = quiet.length > 0 ? 'round(s)' : 'BUSY round(s)';
  const withheld = rounds.map((round) => round.withheld).join(', ');
  return `Medians of ${kept.length} ${kind}. CPU time withheld: ${withheld}.`;
}
