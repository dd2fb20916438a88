import { spawnSync } from 'node:child_process';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Replica, Replicas } from './replicas.js';

const SOURCE = fileURLToPath(new URL('slow-disk.c', import.meta.url));

/** Longer than any test. */
export const FOR_EVER_MS = 1e9;

/** A delay that makes each sync fail with EIO. */
export const FAILING = -1;

/** Why no disk can be made slow here; false if it can. */
export function whyNoSlowDisk(): string | false {
  const hasCompiler = process.platform === 'linux' && spawnSync('cc', ['--version']).status === 0;
  return !hasCompiler && 'needs Linux and a C compiler';
}

/** Starts replicas whose disks obey `delaySyncs`, and waits until they are ready. */
export async function addWithSlowDisks(replicas: Replicas, count: number): Promise<Replica[]> {
  const library = join(replicas.directory, 'slow-disk.so');
  const { status, stderr } = spawnSync('cc', ['-shared', '-fPIC', '-o', library, SOURCE]);
  if (status !== 0) throw new Error(`failed to compile ${SOURCE}: ${stderr.toString()}`);
  const added = await replicas.create(count);
  for (const replica of added) {
    replica.under = ['env', `LD_PRELOAD=${library}`, `SLOW_DISK=${delayFileOf(replica)}`];
  }
  await replicas.run(added);
  return added;
}

/** Also for the syncs that are under way. The process goes on, and answers heartbeats. */
export function delaySyncs(replica: Replica, ms: number): void {
  const file = delayFileOf(replica);
  writeFileSync(`${file}.new`, String(ms));
  renameSync(`${file}.new`, file);
}

function delayFileOf({ dataDir }: Replica): string {
  return `${dataDir}.delay`;
}
