// Stands in for the container runtime and the image: the built project and the programs of this
// machine, in a read-only root with a process tree, a host name and a user of its own.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { openSync } from 'node:fs';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { json } from 'node:stream/consumers';
import { PROJECT, readProjectFile, run, succeeds } from '../../../support/programs.js';
import type { Host } from '../../names/sandbox.js';
import type { Pod, Texts } from './objects.js';
import { environmentOf, prepareNames } from './pod-setup.js';

const IMAGE = [
  ...['/usr', '/bin', '/lib', '/lib64'].flatMap((path) => ['--ro-bind-try', path, path]),
  ['--dir', '/etc'],
  ['--dir', '/opt/node', '--ro-bind', join(process.execPath, '../..'), '/opt/node'],
  ['--ro-bind', PROJECT, '/opt/raftkv'],
  ['--proc', '/proc', '--dev', '/dev'],
].flat();

function readImage(dockerfile: string, directory: string) {
  const text = readProjectFile(dockerfile);
  const [variables = ''] = /^ENV (.*\\\n)*.*/m.exec(text) ?? [];
  const environment = [
    ...(variables.match(/\w+=\S+/g) ?? []),
    'PATH=/opt/raftkv/bin:/opt/node/bin:/usr/bin:/bin',
  ];
  const lists = text.match(/(?<=^(ENTRYPOINT|CMD) ).*/gm) ?? [];
  return { directory, environment, command: lists.flatMap((list) => JSON.parse(list) as string[]) };
}

const SERVER = readImage('Dockerfile', '/tmp');
const EXAMPLE = readImage('examples/kubernetes/Dockerfile', '/opt/raftkv/examples');

export type Signal = 'TERM' | 'KILL' | 'STOP' | 'CONT';

export type Container = Awaited<ReturnType<typeof startContainer>>;

/** @param volumes the folder of each volume */
export async function startContainer(pod: Pod, host: Host, volumes: Texts, logFile: string) {
  const image = pod.spec.containers[0].image.startsWith('api:') ? EXAMPLE : SERVER;
  const [{ command = image.command, volumeMounts }] = pod.spec.containers;
  const names = prepareNames(pod, host.ipv4);
  const { runAsUser, runAsGroup, fsGroup } = pod.spec.securityContext;
  const variables = Object.entries(await environmentOf(pod)).map((entry) => entry.join('='));
  const asUser = [
    ['env', '--ignore-environment', ...image.environment, ...variables],
    ['setpriv', `--reuid=${runAsUser}`, `--regid=${runAsGroup}`, `--groups=${fsGroup}`],
  ].flat();
  const mounts = volumeMounts.flatMap(({ name, mountPath, readOnly }) => [
    ['--dir', mountPath],
    [readOnly ? '--ro-bind' : '--bind', volumes[name]!, mountPath],
  ]);
  const words = [
    [...host.enter, 'bwrap', '--info-fd', '3'],
    ['--unshare-pid', '--as-pid-1', '--unshare-uts', '--hostname', pod.metadata.name],
    ['--cap-add', 'CAP_SETUID', '--cap-add', 'CAP_SETGID'],
    IMAGE,
    ['hosts', 'resolv.conf'].flatMap((file) => ['--ro-bind', join(names, file), `/etc/${file}`]),
    ...mounts,
    ['--chdir', image.directory, '--remount-ro', '/', ...asUser, ...command],
  ];
  const log = openSync(logFile, 'a');
  const [program = '', ...args] = words.flat();
  const child = spawn(program, args, { stdio: ['ignore', log, log, 'pipe'] });
  const exited = once(child, 'exit');
  const { 'child-pid': pid } = (await json(child.stdio[3] as Readable)) as { 'child-pid': number };
  return {
    /** Resolves to the exit code, which is 128 plus the number of the signal if one ended it. */
    exited: exited.then(() => child.exitCode),
    /** The container may have ended already. */
    signal: (name: Signal) => succeeds(`kill -${name} ${pid}`),
    /** Runs a command line in the container, as `kubectl exec` does, and resolves to its output. */
    exec: (line: string) =>
      run('nsenter', ['--all', `--target=${pid}`, ...asUser, 'sh', '-c', line]),
  };
}
