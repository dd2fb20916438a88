import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach } from 'node:test';
import { Running } from '../cli/processes.js';
import { isBuilt } from '../cli/raftkv.js';
import { freePort } from '../cluster/ports.js';

export { raftkv } from '../cli/raftkv.js';

/** Options of tests that need the built program. The timeout is only for a test that hangs. */
export const options = { skip: !isBuilt && 'build it first: npm run build', timeout: 300_000 };

/** A cluster with one member. */
export interface Lone {
  readonly name: string;
  readonly client: number;
  readonly peer: number;
  readonly dataDir: string;
  readonly endpoint: string;
  /** The arguments of `raftkv server`. */
  readonly args: readonly string[];
}

/** For one test file: a temporary folder, and processes that are killed after each test. */
export function daemons() {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-flags-'));
  const running: Running[] = [];
  afterEach(async () => {
    for (const one of running.splice(0)) await one.kill();
  });
  after(() => rmSync(folder, { recursive: true, force: true }));

  const start = (
    args: readonly string[],
    environment: Readonly<Record<string, string>> = {},
  ): Running => {
    const started = new Running(args, environment);
    running.push(started);
    return started;
  };
  return {
    folder,
    start,
    /** Reserves ports for a member without starting it. */
    place: async (name: string): Promise<Lone> => {
      const [client, peer] = [await freePort(), await freePort()];
      const dataDir = join(folder, name);
      const args = [
        'server',
        `--name=${name}`,
        `--data-dir=${dataDir}`,
        `--listen-client-urls=http://127.0.0.1:${client}`,
        `--listen-peer-urls=http://127.0.0.1:${peer}`,
      ];
      return { name, client, peer, dataDir, endpoint: `http://127.0.0.1:${client}`, args };
    },
    /** Starts a member and waits until it serves. */
    serving: async (
      { args }: Lone,
      more: readonly string[] = [],
      environment: Readonly<Record<string, string>> = {},
    ): Promise<Running> => {
      const member = start([...args, ...more], environment);
      await member.said(/ready to serve client requests/);
      return member;
    },
  };
}

/** The log lines with this message. */
export function logLines(log: string, message: string): Record<string, unknown>[] {
  return log
    .split('\n')
    .filter((line) => line.startsWith('{') && line.endsWith('}'))
    .map((line) => JSON.parse(line) as Record<string, unknown>)
    .filter(({ msg }) => msg === message);
}
