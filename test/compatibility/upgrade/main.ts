import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT, shell, workFolder } from '../../support/programs.js';
import { executable } from '../../unit/cli/raftkv.js';
import { upgradeJobs } from './jobs.js';
import { upgradeStatic } from './rolling.js';
import { upgradeSelfManaged } from './self-managed.js';

const USAGE = `npm run test:upgrade -- COMMIT [--short]

Builds COMMIT, such as the tag of the last release. Starts three members of that build, upgrades
them one by one to the build in this folder while clients write, and rolls them back: without a
peer secret, with one, with TLS, with --join, and with --leave-on-stop. Fails if an acknowledged
write is lost, or if the members differ. Then upgrades the library of a job. Needs git and tar.

  --short   omits two runs: the one without a peer secret, and the one with TLS`;

const [name, ...others] = process.argv.slice(2);
if (
  name === undefined ||
  name.startsWith('-') ||
  others.some((argument) => argument !== '--short')
) {
  console.log(USAGE);
  process.exit(name === '--help' ? 0 : 2);
}

const commit = (await shell(`git rev-parse --verify --short=12 '${name}^{commit}'`)).trim();
console.log(`building ${commit}`);
const cwd = workFolder('earlier');
await shell(`git archive ${commit} | tar -xf - -C ${cwd}`);
if (await shell(`git diff --name-only ${commit} -- package-lock.json`)) {
  await shell('npm ci', { cwd });
} else {
  symlinkSync(join(PROJECT, 'node_modules'), join(cwd, 'node_modules'));
}
await shell(`SOURCE_COMMIT=${commit} npm run build`, { cwd });

const builds = { earlier: join(cwd, 'bin', 'raftkv'), later: executable };
upgradeStatic(builds, others.includes('--short'));
upgradeSelfManaged(builds);
upgradeJobs(cwd);
