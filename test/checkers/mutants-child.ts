// Each file with mutants imports this one. It records the IDs of those whose code the process ran.
import { appendFileSync } from 'node:fs';

const globals = globalThis as { __stryker__?: { mutantCoverage?: { static: object } } };

process.once('exit', () => {
  const file = process.env['REACHED_MUTANTS'];
  const ids = Object.keys(globals.__stryker__?.mutantCoverage?.static ?? {});
  if (file) appendFileSync(file, `${ids.join('\n')}\n`);
});
