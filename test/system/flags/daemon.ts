import { join } from 'node:path';
import { afterEach } from 'node:test';
import { workFolder } from '../../support/programs.js';
import { Running } from '../../unit/cli/processes.js';
import { type Environment, isBuilt } from '../../unit/cli/raftkv.js';
import { freePort } from '../cluster/ports.js';

export { raftkv } from '../../unit/cli/raftkv.js';

/** Options of tests that need the built program. The timeout is only for a test that hangs. */
export const options = { skip: !isBuilt && 'build it first: npm run build', timeout: 300_000 };

/** A cluster with one member. `args` are the arguments of `raftkv server`. */
export type Lone = Awaited<ReturnType<ReturnType<typeof daemons>['place']>>;

/** For one test file: a temporary folder, and processes that are killed after each test. */
export function daemons() {
  const folder = workFolder('flags');
  const running: Running[] = [];
  afterEach(async () => {
    for (const daemon of running.splice(0)) await daemon.kill();
  });

  function start(args: readonly string[], environment?: Environment): Running {
    const started = new Running(args, environment);
    running.push(started);
    return started;
  }

  /** Reserves ports for a member without starting it. */
  async function place(name: string) {
    const [client, peer] = [await freePort(), await freePort()];
    const dataDir = join(folder, name);
    const endpoint = `http://127.0.0.1:${client}`;
    const args = [
      'server',
      `--name=${name}`,
      `--data-dir=${dataDir}`,
      `--listen-client-urls=${endpoint}`,
      `--listen-peer-urls=http://127.0.0.1:${peer}`,
    ];
    return { name, client, peer, dataDir, endpoint, args };
  }

  /** Starts a member and waits until it serves. */
  async function serving(
    { args }: { args: readonly string[] },
    more: readonly string[] = [],
    environment?: Environment,
  ): Promise<Running> {
    const member = start([...args, ...more], environment);
    await member.said(/ready to serve client requests/);
    return member;
  }

  return { folder, start, place, serving };
}

/** The log lines with this message. */
export function logLines(log: string, message: string): Record<string, unknown>[] {
  const lines = log.match(/^\{.*\}$/gm) ?? [];
  return lines
    .filter((line) => line.includes(`"msg":${JSON.stringify(message)}`))
    .map((line) => JSON.parse(line) as Record<string, unknown>);
}
