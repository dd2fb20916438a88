import { spawnSync } from 'node:child_process';
import { delimiter, join } from 'node:path';

/**
 * The folders with the programs of etcd, by release, such as `3.7.1`. In the order of the PATH, in
 * which scripts/etcd.js puts the release that raftkv is compared with first.
 */
export function etcdReleases(): ReadonlyMap<string, string> {
  const folders = new Map<string, string>();
  for (const folder of process.env['PATH']?.split(delimiter) ?? []) {
    const { stdout } = spawnSync(join(folder, 'etcd'), ['--version']);
    const release = /^etcd Version: (\S+)/.exec(String(stdout))?.[1];
    if (release !== undefined && !folders.has(release)) folders.set(release, folder);
  }
  return folders;
}
