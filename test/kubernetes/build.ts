import { execFile, spawn } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const MODULE = 'k8s.io/kubernetes';
const STORAGE = 'pkg/storage';
/**
 * Kubernetes embeds etcd through this package. A package beside the tests replaces it: see
 * embed/embed.go.
 */
const ETCD = '"go.etcd.io/etcd/server/v3/embed"';
const TEST_SERVER = `${STORAGE}/etcd3/testserver`;

/** For the storage tests, which use a changed copy of k8s.io/apiserver. */
const TESTS_MOD = 'storage-tests.mod';

/**
 * A module of Go that builds Kubernetes, and its storage tests, changed so that they start any
 * server.
 */
export class KubernetesModule {
  private constructor(readonly directory: string) {}

  /** Downloads the modules if necessary. @param version such as `1.37.3` */
  static async download(version: string): Promise<KubernetesModule> {
    const cache = process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache');
    const directory = join(cache, `kubernetes-v${version}`);
    const module = new KubernetesModule(directory);
    mkdirSync(directory, { recursive: true });
    if (!existsSync(join(directory, 'go.mod'))) {
      const { GoMod } = await module.#downloadModule(`${MODULE}@v${version}`);
      const text = goMod(version, readFileSync(GoMod, 'utf8'));
      writeFileSync(
        join(directory, TESTS_MOD),
        text.replace(/(k8s.io\/apiserver => ).*/, '$1./apiserver'),
      );
      writeFileSync(join(directory, 'go.mod'), text);
    }
    const apiServer = join(directory, 'apiserver');
    if (!existsSync(apiServer)) {
      const { Dir } = await module.#downloadModule(`k8s.io/apiserver@${stagingVersion(version)}`);
      // Files in the module cache are read-only.
      await promisify(execFile)('cp', ['-R', Dir, `${apiServer}.new`]);
      await promisify(execFile)('chmod', ['-R', 'u+w', `${apiServer}.new`]);
      renameSync(`${apiServer}.new`, apiServer);
    }
    module.#replaceEtcd();
    return module;
  }

  /** Compiles the tests of a package in `pkg/storage` of k8s.io/apiserver. */
  async buildTests(name: string): Promise<StorageTests> {
    const program = join(this.directory, `${name.replaceAll('/', '-')}.test`);
    await this.#go([
      'test',
      `-modfile=${TESTS_MOD}`,
      '-c',
      '-vet=off',
      '-o',
      program,
      `k8s.io/apiserver/${STORAGE}/${name}`,
    ]);
    return { name, program, directory: join(this.directory, 'apiserver', STORAGE, name) };
  }

  /** Compiles a program such as `kube-apiserver`, and returns its path. */
  async build(name: string): Promise<string> {
    const program = join(this.directory, name);
    await this.#go(['build', '-o', program, `${MODULE}/cmd/${name}`]);
    return program;
  }

  #replaceEtcd(): void {
    const folder = join(this.directory, 'apiserver', TEST_SERVER);
    const file = join(folder, 'test_server.go');
    const source = readFileSync(file, 'utf8').replace(
      ETCD,
      `"k8s.io/apiserver/${TEST_SERVER}/embed"`,
    );
    if (!source.includes(`${TEST_SERVER}/embed"`)) {
      throw new Error(`${file} does not import ${ETCD}: adapt ${import.meta.url}`);
    }
    writeFileSync(file, source);
    rmSync(join(folder, 'embed'), { recursive: true, force: true });
    cpSync(fileURLToPath(new URL('embed', import.meta.url)), join(folder, 'embed'), {
      recursive: true,
    });
  }

  async #downloadModule(module: string): Promise<{ GoMod: string; Dir: string }> {
    const { stdout } = await promisify(execFile)('go', ['mod', 'download', '-json', module], {
      cwd: this.directory,
    });
    return JSON.parse(stdout) as { GoMod: string; Dir: string };
  }

  async #go(args: readonly string[]): Promise<void> {
    const child = spawn('go', args, {
      cwd: this.directory,
      env: { ...process.env, GOFLAGS: '-mod=mod' },
      stdio: ['ignore', 'inherit', 'inherit'],
    });
    const code = await new Promise((resolve, reject) =>
      child.once('error', reject).once('close', resolve),
    );
    if (code !== 0) throw new Error(`go ${args.join(' ')} failed with exit code ${String(code)}`);
  }
}

export interface StorageTests {
  readonly name: string;
  readonly program: string;
  /** The sources, where the tests find their files. */
  readonly directory: string;
}

/** Kubernetes 1.37.3 contains version 0.37.3 of its libraries. */
const stagingVersion = (version: string): string => version.replace(/^1/, 'v0');

/**
 * Kubernetes replaces its libraries by folders of its repository, which its module does not
 * contain.
 */
function goMod(version: string, ofKubernetes: string): string {
  const libraries = [...ofKubernetes.matchAll(/^\t(\S+) => \.\/staging\//gm)].map(
    ([, name = '']) => name,
  );
  const replacements = libraries.map((name) => `${name} => ${name} ${stagingVersion(version)}`);
  const goVersion = /^go .*$/m.exec(ofKubernetes)?.[0] ?? '';
  return `module raftkv.test/kubernetes\n\n${goVersion}\n\nrequire ${MODULE} v${version}\n\nreplace (\n\t${replacements.join('\n\t')}\n)\n`;
}
