import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { DEFAULT_BOUNDS, type Model, NECESSARY } from './checks.js';

const MEMORY_LIMIT_MB = 4_000;
/** All actions use shared state, so Spin's partial order reduction would gain nothing. */
const COMPILER_FLAGS = ['-w', '-DSAFETY', '-DNOREDUCE', '-DNOCOMP', `-DMEMLIM=${MEMORY_LIMIT_MB}`];
const VIOLATION =
  /assertion violated (electionSafety|leaderCompleteness|stateMachineSafety|linearizability)/;
const INCOMPLETE = /Search not completed|max search depth too small/;

interface Result {
  readonly states: number;
  /** The violated property, or null if all properties hold in all states. */
  readonly violated: string | null;
  /** The steps that lead to the violation, one on each line. */
  readonly trace: string;
}

/** Says why no model can be checked on this machine, or returns false. */
export function missingPrograms(): string | false {
  const isMissing = spawnSync('spin', ['-V']).error ?? spawnSync('gcc', ['--version']).error;
  return isMissing ? 'the models need Spin and GCC; on Debian, run `apt install spin gcc`' : false;
}

/**
 * Visits all states of a model, or stops at the first violation.
 *
 * @param removed a condition that the members ignore
 * @throws if the search is incomplete, or if the model itself has an error
 */
export function verify(model: Model, removed = 'Nothing'): Result {
  const { file = 'raft.pml', ...bounds } = { ...DEFAULT_BOUNDS, ...model, REMOVED: removed };
  const definitions = Object.entries(bounds).map(([name, value]) => `-D${name}=${macroOf(value)}`);
  const cwd = mkdtempSync(join(tmpdir(), 'raftkv-model-'));
  const run = (program: string, ...args: string[]) =>
    execFileSync(program, args, { cwd, encoding: 'utf8' });
  try {
    cpSync(fileURLToPath(new URL('.', import.meta.url)), cwd, { recursive: true });
    run('spin', ...definitions, '-o2', '-a', file);
    // A counterexample is usually found in less time than the optimizer takes.
    run('gcc', removed in NECESSARY ? '-O0' : '-O1', ...COMPILER_FLAGS, '-o', 'pan', 'pan.c');
    const report = run('./pan', '-n', '-w22');
    const states = Number(/(\S+) states, stored/.exec(report)?.[1]);
    const violated = VIOLATION.exec(report)?.[1];
    if (violated) {
      const [trace = ''] = run('./pan', '-S').split(/^pan:/m);
      return { states, violated, trace };
    }
    if (!report.includes('errors: 0') || INCOMPLETE.test(report)) {
      throw new Error(`Spin has not visited all states:\n${report}`);
    }
    return { states, violated: null, trace: '' };
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

function macroOf(value: string | number | boolean): string | number {
  return typeof value === 'boolean' ? Number(value) : value;
}
