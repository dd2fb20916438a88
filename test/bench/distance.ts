import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { copyOf, missing, run } from '../clients/programs.js';
import type { Cluster, Place } from '../cluster/harness.js';
import { freePort } from '../cluster/ports.js';
import { type Contestant, MEMBERS, prepareCluster } from './round.js';

/** Builds a program in test/clients/go. @returns its path */
export async function buildGo(name: 'steady' | 'relay'): Promise<string> {
  const reason = missing('go');
  if (reason) throw new Error(`--steady uses the Go client of etcd, which needs Go (${reason})`);
  const cwd = copyOf('go');
  await run('go', ['build', '-o', `${name}-program`, `./${name}`], { cwd });
  return join(cwd, `${name}-program`);
}

/**
 * A cluster whose members reach each other only through a relay, which adds `rttMs` to each round
 * trip. Clients are next to each member. The members are not started yet.
 */
export async function prepareClusterApart(
  contestant: Contestant,
  scheme: 'http' | 'https',
  rttMs: number,
): Promise<Cluster> {
  const program = await buildGo('relay');
  const ports = new Map<string, number>();
  while (ports.size < MEMBERS) ports.set(`m${ports.size + 1}`, await freePort());
  const urlOf = (name: string) => `${scheme}://127.0.0.1:${ports.get(name)}`;
  const initialCluster = [...ports.keys()].map((name) => `${name}=${urlOf(name)}`).join();
  const pairs: string[] = [];
  const argsOf = ({ name, peer }: Place): string[] => {
    pairs.push(`${ports.get(name)}:${peer}`);
    return ['--initial-advertise-peer-urls', urlOf(name), '--initial-cluster', initialCluster];
  };
  const cluster = await prepareCluster(contestant, { peerScheme: scheme, argsOf });

  const relay = spawn(program, [`--rtt=${rttMs}ms`, ...pairs], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(relay, 'close');
  cluster.onDestroy(async () => {
    relay.kill();
    await ended;
  });
  await Promise.race([once(relay.stdout, 'data'), ended]);
  return cluster;
}
