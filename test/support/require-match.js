import process from 'node:process';

/** Node.js 20 reports the tests that --test-name-pattern excludes as skipped. */
export const FILTERED = 'test name does not match pattern';

/** A reporter that fails the run if --test-name-pattern has selected no test. */
export default async function* requireMatch(events) {
  let hasMatch = false;
  for await (const { type, data } of events) {
    if (type !== 'test:pass' && type !== 'test:fail') continue;
    // A program without tests is itself reported as a test.
    const isTest = data.details.type !== 'suite' && !data.file?.endsWith(data.name);
    hasMatch ||= isTest && data.skip !== FILTERED;
  }
  if (hasMatch) return;
  process.exitCode = 2;
  yield 'no test matches --test-name-pattern\n';
}
