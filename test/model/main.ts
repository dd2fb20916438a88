import { parseArgs } from 'node:util';
import { type ModelName, MODELS, NECESSARY, PRECAUTIONS } from './checks.js';
import { missingPrograms, verify } from './spin.js';

const USAGE = `npm run model -- [--trace] [NAME...]

Checks the models of consensus with Spin, and then removes each condition in turn.

  NAME      check only this model, or remove only this condition (see test/model/README.md)
  --trace   also print the counterexamples that are expected
`;

interface Check {
  readonly model: ModelName;
  readonly removed?: string;
  readonly isSafe: boolean;
}

const CHECKS: readonly Check[] = [
  ...(Object.keys(MODELS) as ModelName[]).map((model) => ({ model, isSafe: true })),
  ...Object.entries(NECESSARY).map(([removed, model]) => ({ model, removed, isSafe: false })),
  ...Object.entries(PRECAUTIONS).flatMap(([removed, models]) =>
    models.map((model) => ({ model, removed, isSafe: true })),
  ),
];

const { values: options, positionals: names } = parseArgs({
  options: { trace: { type: 'boolean' }, help: { type: 'boolean' } },
  allowPositionals: true,
});

function checksNamed(name: string): Check[] {
  const checks = CHECKS.filter(({ model, removed }) => name === (removed ?? model));
  if (checks.length === 0) throw new Error(`test/model/checks.ts has no check named ${name}`);
  return checks;
}

function main(): void {
  const missing = missingPrograms();
  if (missing) throw new Error(missing);
  const checks = names.length > 0 ? names.flatMap(checksNamed) : CHECKS;
  let failures = 0;
  for (const { model, removed, isSafe } of checks) {
    const { states, violated, trace } = verify(MODELS[model], removed);
    const isExpected = isSafe === (violated === null);
    const title = removed ? `${model} without ${removed}` : model;
    const outcome = violated ? `violates ${violated}` : 'no violation';
    const count = states.toLocaleString('en-US');
    console.log(`${isExpected ? 'ok    ' : 'FAILED'} ${title}: ${outcome} (${count} states)`);
    if (violated && (options.trace || !isExpected)) console.log(trace);
    if (!isExpected) failures++;
  }
  console.log(`${checks.length} checks: ${failures} failed`);
  process.exitCode = failures > 0 ? 1 : 0;
}

if (options.help) console.log(USAGE);
else main();
