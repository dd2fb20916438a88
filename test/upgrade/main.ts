import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { completeBootstrap } from './late-member.js';
import { upgradeAndRollBack } from './rolling.js';
import { upgradeSelfManaged } from './self-managed.js';

const USAGE = `npm run test:upgrade -- COMMIT

Builds COMMIT, such as the tag of the last release. Starts three members of that build, upgrades
them one by one to the build in this folder while clients write, and rolls them back: without a
peer secret, with one, with --join, and with --leave-on-stop. Fails if an acknowledged write is
lost, or if the members differ. Needs git and tar.`;

const root = fileURLToPath(new URL('../..', import.meta.url));
const [commit, ...others] = process.argv.slice(2);
if (commit === undefined || commit.startsWith('-') || others.length > 0) {
  console.log(USAGE);
  process.exit(commit === '--help' ? 0 : 2);
}

const folder = mkdtempSync(join(tmpdir(), 'raftkv-earlier-'));
process.once('exit', () => rmSync(folder, { recursive: true }));
const builds = { earlier: build(commit), later: join(root, 'bin', 'raftkv') };
await completeBootstrap(builds.earlier, builds.later);
await completeBootstrap(builds.later, builds.earlier);
for (const hasSecret of [false, true]) await upgradeAndRollBack(builds, hasSecret);
upgradeSelfManaged(builds);

/** Returns the path of the program. */
function build(name: string): string {
  const run = (cwd: string, program: string, args: string[], env = process.env) =>
    execFileSync(program, args, { cwd, env, stdio: ['ignore', 'pipe', 'inherit'] });
  const idOf = ['rev-parse', '--verify', '--short=12', `${name}^{commit}`];
  const id = run(root, 'git', idOf).toString().trim();
  console.log(`building ${id}`);
  const archive = join(folder, 'sources.tar');
  run(root, 'git', ['archive', `--output=${archive}`, id]);
  run(folder, 'tar', ['-xf', archive]);
  if (dependenciesOf(folder) === dependenciesOf(root)) {
    symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
  } else {
    run(folder, 'npm', ['ci']);
  }
  run(folder, 'npm', ['run', 'build'], { ...process.env, SOURCE_COMMIT: id });
  return join(folder, 'bin', 'raftkv');
}

function dependenciesOf(project: string): string {
  const lock = readFileSync(join(project, 'package-lock.json'), 'utf8');
  const { packages } = JSON.parse(lock) as { readonly packages: object };
  // The entry without a name is raftkv itself.
  return JSON.stringify({ ...packages, '': undefined });
}
