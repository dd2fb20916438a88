import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { StorageTests } from './build.js';

type Outcome = 'pass' | 'fail' | 'skip';

/**
 * The outcome and the output of each test, by name. Subtests have names such as `TestList/limit`.
 */
export class Results {
  readonly outcomes = new Map<string, Outcome>();
  readonly output = new Map<string, string>();

  names(outcome: Outcome): string[] {
    return [...this.outcomes].filter(([, one]) => one === outcome).map(([name]) => name);
  }

  get summary(): string {
    const passed = this.names('pass');
    const tests = [...this.outcomes.keys()];
    const isTop = (name: string) => !name.includes('/');
    return `${passed.filter(isTop).length} of ${tests.filter(isTop).length} tests, ${passed.length} of ${tests.length} with subtests`;
  }
}

interface TestEvent {
  readonly Action: string;
  readonly Test?: string;
  readonly Output?: string;
}

/** @param server the command that starts a server, separated by spaces */
export async function runStorageTests(
  tests: StorageTests,
  server: string,
  only: string,
): Promise<Results> {
  const results = new Results();
  const flags = ['-test.v=test2json', '-test.timeout=30m', `-test.run=${only}`];
  // The group contains the servers, which would outlive tests that panic.
  const child = spawn('go', ['tool', 'test2json', tests.program, ...flags], {
    cwd: tests.directory,
    env: { ...process.env, STORAGE_SERVER: server },
    stdio: ['ignore', 'pipe', 'inherit'],
    detached: true,
  });
  const killGroup = () => {
    try {
      process.kill(-(child.pid as number), 'SIGKILL');
    } catch {
      // Nothing is left of the group.
    }
  };
  process.once('exit', killGroup);
  let rest = '';
  for await (const line of createInterface({ input: child.stdout })) {
    const { Action: action, Test: name, Output: output = '' } = JSON.parse(line) as TestEvent;
    if (name === undefined) {
      rest += output;
    } else if (action === 'output') {
      results.output.set(name, (results.output.get(name) ?? '') + output);
    } else if (action === 'pass' || action === 'fail' || action === 'skip') {
      results.outcomes.set(name, action);
    }
  }
  killGroup();
  process.off('exit', killGroup);
  if (results.outcomes.size === 0) {
    throw new Error(`the tests of ${tests.name} did not run: ${rest}`);
  }
  return results;
}
