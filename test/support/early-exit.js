// Node.js counts a test process that exits with 0 as passed, even if most tests have not run.
import { writeSync } from 'node:fs';
import process from 'node:process';

function fail() {
  writeSync(process.stderr.fd, 'process.exit() was called, or the process has crashed\n');
  process.exitCode ||= 1;
}

process.once('exit', fail);
process.once('beforeExit', () => process.off('exit', fail));
