import { Transform } from 'node:stream';
import { clearInterval, setInterval } from 'node:timers';
import { inspect } from 'node:util';
import { FILTERED } from './require-match.js';

/** How much of the output of a test process is kept for its next failure. */
const MAX_OUTPUT_LENGTH = 20_000;
const PROGRESS_SECONDS = 30;

let output = '';
let passed = 0;
let seconds = 0;

function describe({ type, data }) {
  if (type === 'test:stdout' || type === 'test:stderr') {
    output = (output + data.message).slice(-MAX_OUTPUT_LENGTH);
  } else if (type === 'test:diagnostic') {
    return `# ${data.message}\n`;
  } else if (type === 'test:pass' && !data.skip) {
    if (data.details.type !== 'suite') passed++;
  } else if (type === 'test:pass' && data.skip !== FILTERED) {
    return `skipped: ${data.name}${data.skip === true ? '' : ` (${data.skip})`}\n`;
  } else if (type === 'test:fail' && data.details.error.failureType !== 'subtestsFailed') {
    const { error } = data.details;
    const details = inspect(typeof error.cause === 'object' ? error.cause : error);
    const text = `${output}\nnot ok - ${data.name}\n  at ${data.file}:${data.line}\n${details}\n\n`;
    output = '';
    return text;
  }
  return undefined;
}

/** A reporter for logs. It prints progress, failures, skipped tests, diagnostics and a summary. */
const reporter = new Transform({
  writableObjectMode: true,
  transform: (event, _encoding, done) => done(null, describe(event)),
  flush(done) {
    clearInterval(timer);
    done();
  },
});
const timer = setInterval(() => {
  seconds += PROGRESS_SECONDS;
  reporter.push(`running for ${seconds} s; passed so far: ${passed}\n`);
}, PROGRESS_SECONDS * 1000).unref();

export default reporter;
