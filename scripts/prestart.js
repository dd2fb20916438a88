// Prepares `npm start`.
import './require-install.js';
import { spawnSync } from 'node:child_process';
import console from 'node:console';
import { writeFileSync } from 'node:fs';
import process from 'node:process';

// The start script begins with `exec`, because some shells would not pass npm's signals on to the
// cluster. The shell of Windows lacks that command, so provide one that runs its arguments.
if (process.platform === 'win32') writeFileSync('node_modules/.bin/exec.cmd', '@%*\r\n');

console.log('Building raftkv. The first time takes up to a minute.');
const { status } = spawnSync('npm run --silent build', { shell: true, stdio: 'inherit' });
process.exitCode = status ?? 1;
