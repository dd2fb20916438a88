import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chownSync,
  closeSync,
  existsSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from '../cluster/ports.js';
import { run } from './programs.js';

const SCOPE = 'accounts';
const PASSWORD = 'secret';
const POLL_MS = 200;
/** The defaults of Patroni. The primary renews its lease every `loop_wait` seconds. */
export const LEASE_TTL_MS = 30_000;

interface Member {
  readonly name: string;
  readonly role: string;
  readonly state: string;
  readonly timeline?: number;
}

/** PostgreSQL does not run as root. */
const user = process.getuid?.() === 0 ? { uid: idOf('-u'), gid: idOf('-g') } : {};

function idOf(option: string): number {
  return Number(spawnSync('id', [option, 'postgres'], { encoding: 'utf8' }).stdout);
}

/** The folder of initdb, pg_rewind and others. Debian has only some of them in the PATH. */
function postgresFolder(): string {
  return dirname(
    spawnSync('sh', ['-c', 'realpath $(command -v postgres)'], { encoding: 'utf8' }).stdout.trim(),
  );
}

/** Two PostgreSQL servers with Patroni, which stores its state in `endpoints`. */
export class PatroniCluster {
  readonly nodes: PatroniNode[] = [];

  private constructor(
    readonly directory: string,
    readonly environment: NodeJS.ProcessEnv,
  ) {}

  /**
   * Installs a release of Patroni, and starts a new database with one primary and one replica.
   * `etcd3` is the section with this name of Patroni's configuration.
   */
  static async start(version: string, etcd3: object): Promise<PatroniCluster> {
    const directory = mkdtempSync(join(tmpdir(), 'patroni-'));
    if (user.uid !== undefined) chownSync(directory, user.uid, user.gid);
    const cluster = new PatroniCluster(directory, { ...process.env, HOME: directory });
    await cluster.#run('python3', '-m', 'venv', 'python');
    await cluster.#run(
      'python/bin/pip',
      'install',
      '--quiet',
      `patroni[etcd3]==${version}`,
      'psycopg[binary]',
    );
    for (const name of ['pg1', 'pg2']) {
      cluster.nodes.push(await PatroniNode.start(name, cluster, etcd3));
    }
    return cluster;
  }

  #run(command: string, ...args: string[]): Promise<string> {
    return run(command, args, { cwd: this.directory, env: this.environment, ...user });
  }

  node(name: string): PatroniNode {
    const node = this.nodes.find((one) => one.name === name);
    if (node === undefined) throw new Error(`no node is called ${name}`);
    return node;
  }

  replicaOf(primary: PatroniNode): PatroniNode {
    const replica = this.nodes.find((node) => node !== primary);
    if (replica === undefined) throw new Error('there is no replica');
    return replica;
  }

  /** Runs patronictl and returns its output. */
  control(...args: string[]): Promise<string> {
    return this.#run('python/bin/patronictl', '-c', 'pg1.yml', ...args);
  }

  async members(): Promise<Member[]> {
    return this.nodes.find((node) => node.isRunning)?.members() ?? [];
  }

  /** Waits until `isSo` holds for the members of the cluster as Patroni reports them. */
  async until(
    what: string,
    isSo: (members: readonly Member[]) => boolean,
    timeoutMs = 90_000,
  ): Promise<Member[]> {
    const deadline = performance.now() + timeoutMs;
    for (;;) {
      const members = await this.members();
      if (isSo(members)) return members;
      if (performance.now() > deadline || !this.nodes.some((node) => node.isRunning)) {
        const logs = this.nodes.map((node) => `${node.name}:\n${node.log}`).join('\n');
        throw new Error(`not within ${timeoutMs} ms: ${what}\n${JSON.stringify(members)}\n${logs}`);
      }
      await sleep(POLL_MS);
    }
  }

  /** Waits for a primary and a replica that follows it. Returns the primary. */
  async healthy(): Promise<PatroniNode> {
    const members = await this.until(
      'one primary and one streaming replica',
      (all) =>
        all.some(({ role, state }) => role === 'leader' && state === 'running') &&
        all.some(({ role, state }) => role === 'replica' && state === 'streaming'),
    );
    return this.node(members.find(({ role }) => role === 'leader')?.name ?? '');
  }

  async destroy(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Patroni and the PostgreSQL server that it manages. */
export class PatroniNode {
  #patroni: ChildProcess | null = null;

  private constructor(
    readonly name: string,
    readonly port: number,
    readonly apiPort: number,
    readonly cluster: PatroniCluster,
  ) {}

  static async start(name: string, cluster: PatroniCluster, etcd3: object): Promise<PatroniNode> {
    const node = new PatroniNode(name, await freePort(), await freePort(), cluster);
    const settings = {
      scope: SCOPE,
      name,
      restapi: {
        listen: `127.0.0.1:${node.apiPort}`,
        connect_address: `127.0.0.1:${node.apiPort}`,
      },
      etcd3,
      bootstrap: {
        dcs: {
          ttl: LEASE_TTL_MS / 1_000,
          loop_wait: 10,
          retry_timeout: 10,
          postgresql: { use_pg_rewind: true },
        },
        initdb: ['data-checksums', { encoding: 'UTF8' }], // pg_rewind needs checksums
      },
      postgresql: {
        listen: `127.0.0.1:${node.port}`,
        connect_address: `127.0.0.1:${node.port}`,
        bin_dir: postgresFolder(),
        data_dir: join(cluster.directory, name),
        pgpass: join(cluster.directory, `${name}.pgpass`),
        pg_hba: [
          'host all all 127.0.0.1/32 scram-sha-256',
          'host replication replicator 127.0.0.1/32 scram-sha-256',
        ],
        parameters: { unix_socket_directories: '' },
        authentication: {
          superuser: { username: 'postgres', password: PASSWORD },
          replication: { username: 'replicator', password: PASSWORD },
        },
      },
    };
    // YAML includes JSON.
    writeFileSync(join(cluster.directory, `${name}.yml`), JSON.stringify(settings));
    node.start();
    return node;
  }

  start(): void {
    const log = openSync(this.#logFile, 'a');
    this.#patroni = spawn('python/bin/patroni', [`${this.name}.yml`], {
      cwd: this.cluster.directory,
      env: this.cluster.environment,
      stdio: ['ignore', log, log],
      ...user,
    });
    closeSync(log);
  }

  get #logFile(): string {
    return join(this.cluster.directory, `${this.name}.log`);
  }

  get isRunning(): boolean {
    return this.#patroni?.exitCode === null;
  }

  get log(): string {
    return readFileSync(this.#logFile, 'utf8').slice(-8_000);
  }

  async members(): Promise<Member[]> {
    try {
      const response = await fetch(`http://127.0.0.1:${this.apiPort}/cluster`);
      return ((await response.json()) as { readonly members?: Member[] }).members ?? [];
    } catch {
      return []; // Patroni starts.
    }
  }

  get #connection(): string {
    return `host=127.0.0.1 port=${this.port} user=postgres password=${PASSWORD}`;
  }

  /** Executes a statement and returns its result as text. */
  async query(sql: string): Promise<string> {
    return (await run('psql', [this.#connection, '-XAtc', sql])).trim();
  }

  /** Executes `sql` five times per second until it fails or the returned process is ended. */
  repeat(sql: string): ChildProcess {
    const psql = spawn('psql', [this.#connection, '-Xq', '-v', 'ON_ERROR_STOP=1'], {
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    psql.stdin.end(`${sql} \\watch 0.2\n`);
    return psql;
  }

  /** Ends Patroni and PostgreSQL with SIGKILL, as when the machine fails. */
  async kill(): Promise<void> {
    const patroni = this.#patroni;
    if (patroni === null) return;
    this.#patroni = null;
    const ended = once(patroni, 'exit');
    patroni.kill('SIGKILL');
    await ended;
    const pidFile = join(this.cluster.directory, this.name, 'postmaster.pid');
    if (!existsSync(pidFile)) return;
    const [postmaster] = readFileSync(pidFile, 'utf8').split('\n');
    process.kill(Number(postmaster), 'SIGKILL');
  }
}
