// Runs scripts of package.json at the same time: node test/checks.js lint:code format:check
// Prints the output of each when it has ended.
import { spawn } from 'node:child_process';
import console from 'node:console';
import process from 'node:process';

function check(name) {
  return new Promise((resolve) => {
    // On Windows, `npm` is a script that only a shell can start.
    const child = spawn(`npm run --silent ${name}`, {
      shell: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk) => (output += String(chunk)));
    }
    child.once('error', (error) => resolve({ name, output: error.message, hasPassed: false }));
    child.once('close', (code) => resolve({ name, output, hasPassed: code === 0 }));
  });
}

const done = process.argv.slice(2).map(async (name) => {
  const { output, hasPassed } = await check(name);
  console.log(`${name}: ${hasPassed ? 'passed' : 'FAILED'}\n${output}`);
  return hasPassed;
});
process.exitCode = (await Promise.all(done)).every(Boolean) ? 0 : 1;
