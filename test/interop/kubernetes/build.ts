// A Go module that builds Kubernetes, and its storage tests, changed so that they start any server.
import assert from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CACHE, shell } from '../../support/programs.js';

const VERSION = '1.37.3';
/** Kubernetes 1.37.3 contains version 0.37.3 of its libraries. */
const LIBRARY_VERSION = VERSION.replace(/^1/, 'v0');
/**
 * Kubernetes embeds etcd through this package. A package beside the tests replaces it: see
 * embed/embed.go.
 */
const ETCD = 'go.etcd.io/etcd/server/v3/embed';
const TEST_SERVER = 'apiserver/pkg/storage/etcd3/testserver';

const MODULE = join(CACHE, `kubernetes-v${VERSION}`);
const inModule = (script: string) => shell(`export GOFLAGS=-mod=mod\n${script}`, { cwd: MODULE });

async function download(module: string) {
  const description = await inModule(`go mod download -json ${module}`);
  return JSON.parse(description) as { GoMod: string; Dir: string };
}

/** Downloads the modules, unless an earlier run has done so. */
export async function prepareModule(): Promise<void> {
  mkdirSync(MODULE, { recursive: true });
  if (!existsSync(join(MODULE, 'go.mod'))) {
    const { Dir } = await download(`k8s.io/apiserver@${LIBRARY_VERSION}`);
    // Files in the module cache are read-only.
    await inModule(`rm -rf apiserver; cp -R '${Dir}' apiserver; chmod -R u+w apiserver`);
    const file = join(MODULE, TEST_SERVER, 'test_server.go');
    const source = readFileSync(file, 'utf8');
    assert.ok(source.includes(ETCD), `${file} does not import ${ETCD}`);
    writeFileSync(file, source.replace(ETCD, `k8s.io/${TEST_SERVER}/embed`));
    const { GoMod } = await download(`k8s.io/kubernetes@v${VERSION}`);
    const text = goMod(readFileSync(GoMod, 'utf8'));
    const withCopy = text.replace(/(?<=k8s.io\/apiserver => ).*/, './apiserver');
    writeFileSync(join(MODULE, 'storage-tests.mod'), withCopy);
    writeFileSync(join(MODULE, 'go.mod'), text);
  }
  cpSync(new URL('embed', import.meta.url), join(MODULE, TEST_SERVER, 'embed'), {
    recursive: true,
  });
}

/**
 * Kubernetes replaces its libraries by folders of its repository, which its module does not
 * contain.
 */
function goMod(ofKubernetes: string): string {
  const libraries = ofKubernetes.match(/\S+(?= => \.\/staging\/)/g) ?? [];
  return [
    'module raftkv.test/kubernetes',
    /^go .*$/m.exec(ofKubernetes)?.[0],
    `require k8s.io/kubernetes v${VERSION}`,
    ...libraries.map((name) => `replace ${name} => ${name} ${LIBRARY_VERSION}`),
  ].join('\n');
}

/**
 * Compiles the tests of a package in `pkg/storage` of the changed copy of k8s.io/apiserver. Returns
 * the folder with the program `storage.test` and the files that it reads.
 */
export async function buildTests(name: string) {
  const sources = `apiserver/pkg/storage/${name}`;
  await inModule(
    `go test -modfile=storage-tests.mod -c -vet=off -o ${sources}/storage.test k8s.io/${sources}`,
  );
  return join(MODULE, sources);
}

/** Returns the path of the program. */
export async function buildApiServer(): Promise<string> {
  await inModule('go build k8s.io/kubernetes/cmd/kube-apiserver');
  return join(MODULE, 'kube-apiserver');
}
