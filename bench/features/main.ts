/* Times each feature through each interface, at a usual size and at ten times that size. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { PROJECT } from '../../test/support/programs.js';
import type { Contestant } from '../contestants.js';
import { median } from '../load.js';
import { formatNumber, renderTable } from '../report.js';
import { type Build, type InterfaceName, PARTS } from './interfaces.js';
import { KEY_TASKS } from './keys.js';
import { RECIPE_TASKS } from './recipes.js';
import { SERVICE_TASKS } from './services.js';
import { RESTART_TASKS, STORE_TASKS } from './store.js';
import type { Task } from './task.js';

/** Each group begins with an empty store. Restarts are last, because they undo the warm-up. */
export const GROUPS = [KEY_TASKS, STORE_TASKS, SERVICE_TASKS, RECIPE_TASKS, RESTART_TASKS];
export const GROWTH = 10;
const INTERFACES = Object.keys(PARTS) as InterfaceName[];

export interface Selection {
  /** Only the rows whose `task, interface` contains one of these texts. Empty: all rows. */
  readonly only: readonly string[];
  /** Multiplies all sizes. */
  readonly scale: number;
}

/** The argument of measure.ts. */
export interface Order extends Selection {
  readonly through: InterfaceName;
  readonly build: Build;
  /** A task that fails leaves its cells empty, instead of ending the benchmark. */
  readonly mayLackFeatures: boolean;
}

/** A message of measure.ts. */
export interface Sample {
  readonly name: string;
  readonly factor: number;
  readonly ms: number;
  /** How much the resident memory of the member and its client has risen during the task. */
  readonly mebibytes: number;
}

export const sizeOf = ({ size }: Task, scale: number): number => Math.ceil(size * scale);

function isRow(task: Task, through: InterfaceName, { only }: Selection): boolean {
  const isWanted =
    only.length === 0 || only.some((text) => `${task.name}, ${through}`.includes(text));
  return isWanted && PARTS[through].some((part) => part in task);
}

export function chooseTasks(tasks: readonly Task[], order: Order): Task[] {
  const rows = tasks.filter((task) => isRow(task, order.through, order));
  if (order.build.program === 'raftkv') return rows;
  return order.through === 'embedded' ? [] : rows.filter(({ isOwn }) => !isOwn);
}

const rowOf = (name: string, through: InterfaceName, factor: number, unit: 'ms' | 'MiB'): string =>
  `${name}, ${through}, ${factor}, ${unit}`;

/** Runs one round. */
export async function measureFeatures(
  contestants: readonly Contestant[],
  selection: Selection,
): Promise<void> {
  if (!GROUPS.flat().some((task) => INTERFACES.some((name) => isRow(task, name, selection)))) {
    const tasks = GROUPS.flat().map(({ name }) => name);
    throw new Error(
      `--only ${selection.only.join(', ')}: no row contains this text. The interfaces are ` +
        `${INTERFACES.join(', ')}. The tasks are:\n${tasks.join('\n')}`,
    );
  }
  for (const through of INTERFACES) {
    for (const contestant of contestants) {
      const { options, executable } = contestant;
      const tree = executable === undefined ? PROJECT : join(executable, '../..');
      const build = { program: options.program, tree };
      const order = { ...selection, through, build, mayLackFeatures: executable !== undefined };
      if (chooseTasks(GROUPS.flat(), order).length > 0) await measure(contestant, order);
    }
  }
}

async function measure(contestant: Contestant, order: Order): Promise<void> {
  const script = join(import.meta.dirname, 'measure.js');
  const execArgv = ['--expose-gc', '--enable-source-maps'];
  const child = fork(script, [JSON.stringify(order)], { execArgv });
  child.on('message', ({ name, factor, ms, mebibytes }: Sample) => {
    contestant.report(rowOf(name, order.through, factor, 'ms'), ms);
    contestant.report(rowOf(name, order.through, factor, 'MiB'), mebibytes);
  });
  const [code] = (await once(child, 'close')) as [number | null];
  if (code !== 0) {
    throw new Error(`measuring ${contestant.name} through ${order.through} has failed`);
  }
}

/** A Markdown table with the medians of the first contestant, and the times of the second. */
export function renderFeatures(contestants: readonly Contestant[], selection: Selection): string {
  const [own, other] = contestants as [Contestant, Contestant?];
  const head = ['Task', 'Interface', 'ms', `${other?.name ?? 'etcd'}, ms`, 'Growth', 'Added MiB'];
  const rows: string[][] = [];
  for (const task of GROUPS.flat()) {
    let title = task.name.replace('#', sizeOf(task, selection.scale).toLocaleString('en'));
    for (const through of INTERFACES.filter((name) => isRow(task, name, selection))) {
      const medians = (contestant: Contestant | undefined, unit: 'ms' | 'MiB'): number[] =>
        [1, GROWTH].map((factor) =>
          median(contestant?.rows.get(rowOf(task.name, through, factor, unit)) ?? []),
        );
      const [usualMs = NaN, largeMs = NaN] = medians(own, 'ms');
      const times = [own, other].map((contestant) => pair(medians(contestant, 'ms')));
      const growth = (largeMs / usualMs).toFixed(1);
      rows.push([title, through, ...times, growth, pair(medians(own, 'MiB'))]);
      title = '';
    }
  }
  return `Two figures are for the given size, and for ${GROWTH} times that. "Growth" is the ratio of the two times.
"Added MiB" is how far the resident memory of the member and its client has risen during the task.

${renderTable(head, rows)}`;
}

function pair(values: readonly number[]): string {
  if (values.every(Number.isNaN)) return '';
  return values.map((value) => formatNumber(Math.round(value))).join(' / ');
}
