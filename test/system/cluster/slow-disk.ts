import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { missing, shell } from '../../support/programs.js';
import type { Replica, Replicas } from './replicas.js';

/** Longer than any test. */
export const FOR_EVER_MS = 1e9;

/** A delay that makes each sync fail with EIO. */
export const FAILING = -1;

/** Why no disk can be made slow here; false if it can. */
export function whyNoSlowDisk(): string | false {
  return process.platform === 'linux' ? missing('cc') : 'needs Linux';
}

/** Starts replicas whose disks obey `delaySyncs`, and waits until they are ready. */
export async function addWithSlowDisks(replicas: Replicas, count: number): Promise<Replica[]> {
  const library = join(replicas.directory, 'slow-disk.so');
  await shell(`cc -shared -fPIC -o ${library} test/system/cluster/slow-disk.c`);
  const added = await replicas.create(count);
  for (const replica of added) {
    replica.under = ['env', `LD_PRELOAD=${library}`, `SLOW_DISK=${replica.dataDir}.delay`];
  }
  await replicas.run(added);
  return added;
}

/** Also delays the syncs that are in flight. The process keeps running, and answers heartbeats. */
export function delaySyncs({ dataDir }: Replica, ms: number): void {
  writeFileSync(`${dataDir}.new`, String(ms));
  renameSync(`${dataDir}.new`, `${dataDir}.delay`);
}
