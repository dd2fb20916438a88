import { inspect } from 'node:util';

/** How much of the output of a test process is kept for its next failure. */
const MAX_OUTPUT_LENGTH = 20_000;
/** Node.js 20 reports the tests that --test-name-pattern excludes as skipped. */
const FILTERED = 'test name does not match pattern';

/** A reporter for logs. It prints failures, skipped tests, diagnostics and the summary. */
export default async function* briefReporter(events) {
  let output = '';
  for await (const { type, data } of events) {
    if (type === 'test:stdout' || type === 'test:stderr') {
      output = (output + data.message).slice(-MAX_OUTPUT_LENGTH);
    } else if (type === 'test:diagnostic') {
      yield `# ${data.message}\n`;
    } else if (type === 'test:pass' && data.skip && data.skip !== FILTERED) {
      yield `skipped: ${data.name}${data.skip === true ? '' : ` (${data.skip})`}\n`;
    } else if (type === 'test:fail' && data.details.error.failureType !== 'subtestsFailed') {
      const { error } = data.details;
      const details = inspect(typeof error.cause === 'object' ? error.cause : error);
      yield `${output}\nnot ok - ${data.name}\n  at ${data.file}:${data.line}\n${details}\n\n`;
      output = '';
    }
  }
}
