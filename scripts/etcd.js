// Finds the release of etcd whose behaviour raftkv has (ETCD_VERSION in src/lib/version.ts), for
// tests and tools. `node scripts/etcd.js` builds it from its Go modules and prints the folder of
// its programs.
import { execFileSync, spawnSync } from 'node:child_process';
import console from 'node:console';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { delimiter, join, resolve } from 'node:path';
import process from 'node:process';
import { fileURLToPath, URL } from 'node:url';

const source = readFileSync(new URL('../src/lib/version.ts', import.meta.url), 'utf8');
const RELEASE = /ETCD_VERSION = '([^']+)'/.exec(source)[1];
const cache = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), `etcd-v${RELEASE}`);

/** The release of a program `etcd`, such as `3.7.5`. Empty if it cannot be started. */
function releaseOf(program) {
  return (
    /^etcd Version: (\S+)/.exec(
      spawnSync(program, ['--version'], { encoding: 'utf8' }).stdout ?? '',
    )?.[1] ?? ''
  );
}

/**
 * Puts the programs of etcd first in the PATH, so that everything that starts `etcd` or `etcdctl`
 * gets this release: those in the folder ETCD_PROGRAMS, else those that `node scripts/etcd.js` has
 * built, else those that are in the PATH already, which may be of another patch release.
 *
 * @returns whether there are any. If not, the PATH may still contain an earlier release
 */
export function findEtcd() {
  const given = process.env.ETCD_PROGRAMS;
  if (given) return useEtcd(given);
  if (existsSync(join(cache, 'bin'))) return useEtcd(join(cache, 'bin'));
  const minor = RELEASE.replace(/\d+$/, '');
  return releaseOf('etcd').startsWith(minor);
}

function useEtcd(folder) {
  process.env.PATH = `${resolve(folder)}${delimiter}${process.env.PATH ?? ''}`;
  return true;
}

/**
 * Builds the programs, unless they are there. Takes some minutes.
 *
 * @returns their folder
 * @throws Error when a command fails
 */
function buildEtcd() {
  const programs = join(cache, 'bin');
  if (existsSync(programs)) return programs;
  const folder = mkdtempSync(join(tmpdir(), 'etcd-build-'));
  const go = (...args) => execFileSync('go', args, { cwd: folder, stdio: 'pipe' });
  const main = (name, imported, call) => {
    mkdirSync(join(folder, name), { recursive: true });
    writeFileSync(
      join(folder, name, 'main.go'),
      `package main\n\nimport (${imported})\n\nfunc main() { ${call} }\n`,
    );
  };
  console.error(`Building etcd ${RELEASE} in ${cache} with Go. This takes some minutes.`);
  try {
    go('mod', 'init', 'example/etcd');
    main('etcd', '"os"; "go.etcd.io/etcd/server/v3/etcdmain"', 'etcdmain.Main(os.Args)');
    main('etcdctl', '"go.etcd.io/etcd/etcdctl/v3/ctlv3"', 'ctlv3.MustStart()');
    go(
      'get',
      ...['server', 'etcdctl', 'etcdutl'].map(
        (module) => `go.etcd.io/etcd/${module}/v3@v${RELEASE}`,
      ),
    );
    go('build', '-mod=mod', '-o', 'bin/', './etcd', './etcdctl', 'go.etcd.io/etcd/etcdutl/v3');
    // Renamed when complete, because other processes may look for it.
    const copy = `${programs}.${process.pid}`;
    cpSync(join(folder, 'bin'), copy, { recursive: true });
    if (existsSync(programs)) rmSync(copy, { recursive: true });
    else renameSync(copy, programs);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
  return programs;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) console.log(buildEtcd());
