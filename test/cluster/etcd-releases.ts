import { spawnSync } from 'node:child_process';
import { delimiter, join } from 'node:path';

/**
 * The folders with the programs of etcd, by release, such as `3.7.1`. In the order of the PATH, in
 * which test/etcd.js puts the release that raftkv is compared with first.
 */
export function etcdReleases(): ReadonlyMap<string, string> {
  const folders = new Map<string, string>();
  for (const folder of new Set((process.env['PATH'] ?? '').split(delimiter))) {
    const stdout = spawnSync(join(folder, 'etcd'), ['--version'], { encoding: 'utf8' }).stdout as
      string | null;
    const release = /^etcd Version: (\S+)/.exec(stdout ?? '')?.[1];
    if (release !== undefined && !folders.has(release)) folders.set(release, folder);
  }
  return folders;
}
