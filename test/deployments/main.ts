// Runs the shipped files with the programs that they are written for. README.md explains how.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { missing } from '../clients/programs.js';

interface Suite {
  /** Why the suite cannot run on this machine, or false. */
  obstacle(): string | false;
  /** A command that runs the suite's process. */
  readonly wrapper: readonly string[];
}

/** The ports, addresses and mounts of a suite stay in it, and its processes end with it. */
const SANDBOX = ['unshare', '--net', '--mount', '--pid', '--mount-proc', '--kill-child'];

const KUBERNETES_PROGRAMS = [
  'kubectl',
  'kube-apiserver',
  'kube-controller-manager',
  'kube-scheduler',
];
const LINUX_PROGRAMS = ['bwrap', 'ip', 'unshare', 'nsenter', 'setpriv'];

const fails = ([program = '', ...args]: readonly string[]): boolean =>
  spawnSync(program, args).status !== 0;

/** @param why what the suite does as root */
const withoutSandbox = (why: string): string | false =>
  (process.getuid?.() !== 0 && `needs root, to ${why}`) ||
  (fails([...SANDBOX, 'true']) && 'this system does not allow namespaces');

const IN_KUBERNETES: Suite = {
  obstacle: () =>
    missing('helm', ...KUBERNETES_PROGRAMS, ...LINUX_PROGRAMS) ||
    withoutSandbox('give each pod a network of its own'),
  wrapper: SANDBOX,
};

const SUITES: Readonly<Record<string, Suite>> = {
  compose: {
    obstacle: () =>
      missing('docker') ||
      (fails(['docker', 'compose', 'version']) && 'not installed: docker compose') ||
      (fails(['docker', 'info']) && 'no Docker engine answers'),
    wrapper: [],
  },
  s3: { obstacle: () => missing('minio'), wrapper: [] },
  templates: { obstacle: () => missing('helm'), wrapper: [] },
  chart: IN_KUBERNETES,
  upgrades: IN_KUBERNETES,
  systemd: {
    obstacle: () =>
      missing('systemctl', 'systemd-nspawn', 'useradd', 'pgrep', 'ip', 'unshare', 'nsenter') ||
      (!existsSync('/usr/bin/node') && 'the machines need Node.js in /usr/bin') ||
      withoutSandbox('boot three machines'),
    wrapper: SANDBOX,
  },
  alerts: {
    obstacle: () =>
      missing('prometheus', 'promtool', 'strace', 'prlimit', 'ip', 'unshare') ||
      withoutSandbox('give members small disks'),
    wrapper: SANDBOX,
  },
};

const USAGE = `Usage: npm run test:deployments -- [SUITE...] [--name-pattern=REGEXP]
Suites: ${Object.keys(SUITES).join(', ')}. Default: all that can run here.`;

function main(): number {
  const { values, positionals } = parseArgs({
    options: { 'name-pattern': { type: 'string' }, help: { type: 'boolean' } },
    allowPositionals: true,
  });
  if (values.help || positionals.some((name) => !(name in SUITES))) {
    console.log(USAGE);
    return values.help ? 0 : 2;
  }
  const node = [process.execPath, '--enable-source-maps', '--test-reporter=spec'];
  // The servers of a suite run until its process ends.
  node.push('--test-force-exit');
  if (values['name-pattern']) node.push(`--test-name-pattern=${values['name-pattern']}`);
  const results = Object.entries(SUITES)
    .filter(([name]) => positionals.length === 0 || positionals.includes(name))
    .map(([name, suite]) => {
      const obstacle = suite.obstacle();
      if (obstacle) return { name, result: `skipped (${obstacle})` };
      const script = join(dirname(process.argv[1] ?? ''), `${name}.js`);
      const [program = '', ...args] = [...suite.wrapper, ...node, script];
      const { status } = spawnSync(program, args, { stdio: 'inherit' });
      return { name, result: status === 0 ? 'passed' : 'FAILED' };
    });
  for (const { name, result } of results) console.log(`${name}: ${result}`);
  const has = (wanted: string) => results.some(({ result }) => result === wanted);
  return has('passed') && !has('FAILED') ? 0 : 1;
}

process.exitCode = main();
