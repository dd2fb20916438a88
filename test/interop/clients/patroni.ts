import assert from 'node:assert/strict';
import { type ChildProcess, execSync, spawn } from 'node:child_process';
import { chownSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { eventually, run, shell, workFolder } from '../../support/programs.js';
import { freePort } from '../../system/cluster/ports.js';
import { type Running, startLogged } from '../../unit/cli/processes.js';

const PASSWORD = 'secret';
/** The defaults of Patroni. The primary renews its lease every `loop_wait` seconds. */
export const LEASE_TTL_MS = 30_000;

const outputOf = (line: string) => execSync(line, { encoding: 'utf8' }).trim();

interface Member {
  readonly name: string;
  readonly role: string;
  readonly state: string;
}

/** Where and as which user the programs run. */
interface Surroundings {
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
}

/** Two PostgreSQL servers with Patroni. */
export class PatroniCluster {
  private constructor(
    readonly nodes: readonly PatroniNode[],
    private readonly surroundings: Surroundings,
  ) {}

  /**
   * Installs a release of Patroni, and starts a new database with one primary and one replica.
   * `etcd3` is the section with this name of Patroni's configuration.
   */
  static async start(version: string, etcd3: object): Promise<PatroniCluster> {
    const cwd = workFolder('patroni');
    const surroundings = { cwd, env: { ...process.env, HOME: cwd } };
    // PostgreSQL does not run as root.
    if (process.getuid?.() === 0) {
      const [uid, gid] = [Number(outputOf('id -u postgres')), Number(outputOf('id -g postgres'))];
      chownSync(cwd, uid, gid);
      Object.assign(surroundings, { uid, gid });
    }
    const install = `python/bin/pip install --quiet 'patroni[etcd3]==${version}' 'psycopg[binary]'`;
    await shell(`python3 -m venv python; ${install}`, surroundings);
    const nodes: PatroniNode[] = [];
    for (const name of ['pg1', 'pg2']) {
      const node = new PatroniNode(name, await freePort(), surroundings);
      await node.configure(etcd3);
      node.start();
      nodes.push(node);
    }
    return new PatroniCluster(nodes, surroundings);
  }

  replicaOf(primary: PatroniNode): PatroniNode {
    return this.nodes.find((node) => node !== primary) ?? assert.fail('there is no replica');
  }

  /** Runs patronictl and returns its output. */
  control(...args: string[]): Promise<string> {
    return run('python/bin/patronictl', ['-c', 'pg1.yml', ...args], this.surroundings);
  }

  /** Waits until Patroni reports a node with this role and state, and returns it. */
  nodeWith(role: string, state: string): Promise<PatroniNode> {
    return eventually(async () => {
      const members = await Promise.any(this.nodes.map((node) => node.members()));
      const member = members.find(
        (candidate) => candidate.role === role && candidate.state === state,
      );
      const node = this.nodes.find(({ name }) => name === member?.name);
      return node ?? assert.fail(`no ${state} ${role} in ${JSON.stringify(members)}`);
    });
  }

  /** Waits for a primary and a replica that follows it. Returns the primary. */
  async healthy(): Promise<PatroniNode> {
    await this.nodeWith('replica', 'streaming');
    return this.nodeWith('leader', 'running');
  }

  async destroy(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
  }
}

/** Patroni and the PostgreSQL server that it manages. */
export class PatroniNode {
  readonly #dataDir: string;
  readonly #connection: string;
  #api = '';
  #patroni?: Running;

  constructor(
    readonly name: string,
    private readonly port: number,
    private readonly surroundings: Surroundings,
  ) {
    this.#dataDir = join(surroundings.cwd, name);
    this.#connection = `host=127.0.0.1 port=${port} user=postgres password=${PASSWORD}`;
  }

  async configure(etcd3: object): Promise<void> {
    this.#api = `127.0.0.1:${await freePort()}`;
    const address = `127.0.0.1:${this.port}`;
    const settings = {
      scope: 'accounts',
      name: this.name,
      restapi: { listen: this.#api, connect_address: this.#api },
      etcd3,
      // pg_rewind needs checksums.
      bootstrap: {
        dcs: { postgresql: { use_pg_rewind: true } },
        initdb: ['data-checksums', { encoding: 'UTF8' }],
      },
      postgresql: {
        listen: address,
        connect_address: address,
        // Debian has only some of the programs in the PATH.
        bin_dir: dirname(outputOf('realpath $(command -v postgres)')),
        data_dir: this.#dataDir,
        pgpass: `${this.#dataDir}.pgpass`,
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
    writeFileSync(`${this.#dataDir}.yml`, JSON.stringify(settings));
  }

  start(): void {
    const command = ['python/bin/patroni', `${this.name}.yml`];
    this.#patroni = startLogged(`${this.#dataDir}.log`, command, this.surroundings);
  }

  async members(): Promise<Member[]> {
    const response = await fetch(`http://${this.#api}/cluster`);
    return ((await response.json()) as { members: Member[] }).members;
  }

  /** Executes a statement and returns its result as text. */
  async query(sql: string): Promise<string> {
    return (await run('psql', [this.#connection, '-XAtc', sql])).trim();
  }

  /** Executes `sql` five times per second until it fails or the returned process is ended. */
  repeat(sql: string): ChildProcess {
    const psql = spawn('psql', [this.#connection, '-Xq', '-v', 'ON_ERROR_STOP=1']);
    psql.stdout.resume();
    psql.stdin.end(`${sql} \\watch 0.2\n`);
    return psql;
  }

  /** Ends Patroni and PostgreSQL with SIGKILL, as when the machine fails. */
  async kill(): Promise<void> {
    if (!this.#patroni?.isRunning) return;
    await this.#patroni.kill();
    // The file begins with the id of the process.
    const pidFile = join(this.#dataDir, 'postmaster.pid');
    if (existsSync(pidFile)) process.kill(parseInt(readFileSync(pidFile, 'utf8')), 'SIGKILL');
  }
}
