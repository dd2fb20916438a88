// Stands in for the container runtime and the image: the built project and the programs of this
// machine, in a read-only root with a process tree, a host name and a user of its own.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { json } from 'node:stream/consumers';
import { run } from '../../clients/programs.js';
import { PROJECT } from '../support.js';

const IMAGE = [
  ...['/usr', '/bin', '/lib', '/lib64'].flatMap((path) => ['--ro-bind-try', path, path]),
  ['--dir', '/etc', '--ro-bind', '/etc/resolv.conf', '/etc/resolv.conf'],
  ['--dir', '/opt/node', '--ro-bind', join(process.execPath, '../..'), '/opt/node'],
  ['--ro-bind', PROJECT, '/opt/raftkv', '--chdir', '/tmp'],
  ['--proc', '/proc', '--dev', '/dev'],
].flat();

const dockerfile = readFileSync(join(PROJECT, 'Dockerfile'), 'utf8');
const imageVariables = /^ENV ((?:.*\\\n)*.*)/m.exec(dockerfile)?.[1] ?? '';
const IMAGE_ENVIRONMENT = {
  ...Object.fromEntries(
    [...imageVariables.matchAll(/(\w+)=(\S+)/g)].map(([, name = '', value]) => [name, value]),
  ),
  PATH: '/opt/raftkv/bin:/opt/node/bin:/usr/bin:/bin',
};

export interface ContainerOptions {
  readonly hostname: string;
  readonly networkNamespace: string;
  readonly user: number;
  readonly groups: readonly [number, ...number[]];
  readonly mounts: readonly { from: string; to: string; isReadOnly: boolean }[];
  readonly environment: Readonly<Record<string, string>>;
  readonly command: readonly string[];
  readonly logFile: string;
}

export interface RunningContainer {
  /** Resolves to the exit code, which is 128 plus the number of the signal if one ended it. */
  readonly exited: Promise<number>;
  signal(name: NodeJS.Signals): void;
  /** Runs a command in the container, as `kubectl exec` does, and resolves to its output. */
  exec(command: readonly string[]): Promise<string>;
}

export async function startContainer(options: ContainerOptions): Promise<RunningContainer> {
  const { user, groups } = options;
  const variables = Object.entries({ ...IMAGE_ENVIRONMENT, ...options.environment });
  const asUser = [
    ['env', '--ignore-environment', ...variables.map(([name, value]) => `${name}=${value}`)],
    ['setpriv', `--reuid=${user}`, `--regid=${groups[0]}`, `--groups=${groups.join(',')}`],
  ].flat();
  const mounts = options.mounts.flatMap(({ from, to, isReadOnly }) => [
    '--dir',
    to,
    isReadOnly ? '--ro-bind' : '--bind',
    from,
    to,
  ]);
  const log = openSync(options.logFile, 'a');
  const child = spawn(
    'nsenter',
    [
      [`--net=${options.networkNamespace}`, 'bwrap', '--info-fd', '3'],
      ['--unshare-pid', '--as-pid-1', '--unshare-uts', '--hostname', options.hostname],
      ['--cap-add', 'CAP_SETUID', '--cap-add', 'CAP_SETGID'],
      [...IMAGE, ...mounts, '--remount-ro', '/'],
      ...asUser,
      ...options.command,
    ].flat(),
    { stdio: ['ignore', log, log, 'pipe'] },
  );
  closeSync(log);
  const exited = once(child, 'exit').then(([code]) => code as number);
  const { 'child-pid': pid } = (await json(child.stdio[3] as Readable)) as { 'child-pid': number };
  return {
    exited,
    signal(name) {
      try {
        process.kill(pid, name);
      } catch (thrown) {
        if ((thrown as NodeJS.ErrnoException).code !== 'ESRCH') throw thrown;
      }
    },
    exec: (command) => run('nsenter', ['--all', `--target=${pid}`, ...asUser, ...command]),
  };
}
