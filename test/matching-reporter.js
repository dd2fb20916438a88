// The reporter of `node test/run.js WORD`. It leaves out the tests that do not match, which Node.js
// 20 reports as skipped, and fails if no test has run.
import process from 'node:process';
import { inspect } from 'node:util';

/** Node.js reports a program without a matching test as a test that has passed. */
const isProgram = ({ nesting }) => nesting === 0;

export default async function* report(events) {
  const counts = { passed: 0, failed: 0, skipped: 0 };
  for await (const { type, data } of events) {
    if (type === 'test:stdout' || type === 'test:stderr') yield data.message;
    if (type === 'test:fail' && data.details.error?.failureType !== 'subtestsFailed') {
      const { error } = data.details;
      counts.failed++;
      yield `✖ ${data.name}\n${inspect(error?.cause ?? error)}\n`;
    }
    if (type !== 'test:pass' || data.details.type === 'suite' || isProgram(data)) continue;
    if (data.skip === 'test name does not match pattern') continue;
    counts[data.skip ? 'skipped' : 'passed']++;
    yield data.skip ? `- ${data.name} (${data.skip})\n` : `✔ ${data.name}\n`;
  }
  yield `${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped\n`;
  if (counts.passed + counts.failed > 0) return;
  yield 'No test has run. Slow tests need `node test/run.js WORD` instead of `npm test`.\n';
  process.exitCode = 1;
}
