// `npm run image` builds the container image raftkv:VERSION, which is also raftkv:latest. Further
// arguments go to `docker build`.
import { spawnSync } from 'node:child_process';
import process from 'node:process';
import { commitOf } from '../proto/commit.js';

const version = process.env.npm_package_version;
const commit = commitOf('.');
const options = [
  `--tag=raftkv:${version}`,
  '--tag=raftkv:latest',
  `--build-arg=SOURCE_COMMIT=${commit}`,
  `--label=org.opencontainers.image.version=${version}`,
  `--label=org.opencontainers.image.revision=${commit}`,
  ...process.argv.slice(2),
];
const { status, error } = spawnSync('docker', ['build', ...options, '.'], { stdio: 'inherit' });
if (error) throw new Error('cannot run docker: is it installed?', { cause: error });
process.exitCode = status ?? 1;
