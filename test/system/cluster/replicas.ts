import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { createPeerSecret } from '../../../src/config/peer-secret.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { isBuilt } from '../../unit/cli/raftkv.js';
import { findLeader, type ListedMember, MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { freePort } from './ports.js';
import { Increments } from './workloads.js';

/** Clients know the ports of this many replicas, as if they were behind a load balancer. */
const CLIENT_PORTS = 7;

/** A process that runs with `--join`. */
export class Replica extends MemberProcess {
  /** The peer address for the next start. */
  peerHost = '127.0.0.1';
  peerPort = 0;
  /** A command that starts the program, such as `env`. */
  under: readonly string[] = [];

  get address(): string {
    return `${this.peerHost}:${this.peerPort}`;
  }

  get peerUrl(): string {
    return `http://${this.address}`;
  }

  ready(): Promise<void> {
    return this.until('is ready', async () => (await this.probe('/readyz')).status === 200);
  }
}

/** The replicas of a self-managed cluster on this machine, operated as an orchestrator would. */
export class Replicas {
  /** The replicas that discovery returns. */
  all: Replica[] = [];
  readonly directory = mkdtempSync(join(tmpdir(), 'raftkv-replicas-'));
  readonly #clientPorts: number[] = [];
  readonly #created: Replica[] = [];

  private constructor(
    private readonly t: TestContext,
    private readonly flags: readonly string[],
  ) {}

  /** Creates a cluster without replicas. Everything is removed after the test. */
  static async prepare(t: TestContext, flags: readonly string[] = []): Promise<Replicas> {
    const replicas = new Replicas(t, flags);
    t.after(async () => {
      await Promise.all(replicas.#created.map((replica) => replica.kill()));
      rmSync(replicas.directory, { recursive: true, force: true });
    });
    createPeerSecret(join(replicas.directory, 'secret'));
    while (replicas.#clientPorts.length < CLIENT_PORTS) {
      replicas.#clientPorts.push(await freePort());
    }
    return replicas;
  }

  /** The output of all replicas, in the order of time. */
  get log(): string {
    const timeOf = (line: string) => /"time":"(.*?)"/.exec(line)?.[1] ?? 'last';
    const lines = this.#created.flatMap(({ log }) => log.trim().split('\n'));
    return lines.sort((a, b) => timeOf(a).localeCompare(timeOf(b))).join('\n');
  }

  /** New replicas with new names, new peer addresses and empty directories. They do not run yet. */
  async create(count: number, { hasSecret = true } = {}): Promise<Replica[]> {
    const created: Replica[] = [];
    while (created.length < count) {
      const name = `r${this.#created.length + 1}`;
      const isFree = (port: number) => !this.all.some(({ clientPort }) => clientPort === port);
      const port = this.#clientPorts.find(isFree) ?? (await freePort());
      const dataDir = join(this.directory, name);
      const replica = new Replica(name, port, dataDir, 'raftkv', [
        `--name=${name}`,
        `--data-dir=${dataDir}`,
        `--listen-client-urls=http://127.0.0.1:${port}`,
        ...(hasSecret ? [`--peer-secret-file=${join(this.directory, 'secret')}`] : []),
        ...this.flags,
      ]);
      replica.peerPort = await freePort();
      for (const list of [created, this.all, this.#created]) list.push(replica);
    }
    return created;
  }

  /** Does not wait. A `--join` in `flags` would add to `addresses`, and not replace them. */
  start(
    replica: Replica,
    flags: readonly string[] = [],
    addresses: string = this.all.map(({ address }) => address).join(),
  ): void {
    const own = [`--join=${addresses}`, `--listen-peer-urls=${replica.peerUrl}`];
    replica.start([...own, ...flags], replica.under);
  }

  /** Starts replicas at once, and waits until they are ready. */
  async run(replicas: readonly Replica[]): Promise<void> {
    for (const replica of replicas) this.start(replica);
    await Promise.all(replicas.map((replica) => replica.ready()));
  }

  async add(count: number): Promise<Replica[]> {
    const added = await this.create(count);
    await this.run(added);
    return added;
  }

  /** Stops replicas permanently, all at the same time. */
  async remove(replicas: readonly Replica[]): Promise<void> {
    const endings = await Promise.all(replicas.map((replica) => replica.terminate()));
    replicas.forEach(({ log }, index) => assert.equal(endings[index], 0, log));
    this.all = this.all.filter((replica) => !replicas.includes(replica));
  }

  leader(): Promise<Replica> {
    return findLeader(this.all);
  }

  /** The replicas that have a vote, as `asked` knows them. */
  async voters(asked: Replica): Promise<Replica[]> {
    const members = await listMembers(asked);
    return this.all.filter(({ name }) =>
      members.some((member) => member.name === name && !member.isLearner),
    );
  }

  /** Waits until `count` members vote, all of them running, and all replicas are members. */
  async hasVoters(count: number): Promise<void> {
    const [asked] = this.all as [Replica];
    await asked.until(`knows ${count} running voters`, async () => {
      const ids = await Promise.all(this.all.map(async (replica) => (await replica.status()).id));
      const members = await listMembers(asked);
      const voters = members.filter(({ isLearner }) => !isLearner);
      const isAt = ({ peerUrl }: Replica, index: number) =>
        members.some(({ ID, peerURLs }) => ID === ids[index] && peerURLs[0] === peerUrl);
      return (
        voters.length === count &&
        voters.every(({ ID }) => ids.includes(ID)) &&
        this.all.every(isAt)
      );
    });
  }

  /** Its clients end with the test. */
  async startIncrements(): Promise<Increments> {
    const endpoints = this.#clientPorts.map((port) => `127.0.0.1:${port}`);
    const increments = await Increments.start({ endpoints });
    this.t.after(() => increments.close());
    return increments;
  }
}

async function listMembers(asked: Replica): Promise<ListedMember[]> {
  return (await asked.call(methods.memberList))['members'] as ListedMember[];
}

export type Three = [Replica, Replica, Replica];

/**
 * A test that shows the logs of its replicas when it fails.
 *
 * @param skip why it cannot run here
 */
export function scenario(
  title: string,
  flags: readonly string[],
  run: (replicas: Replicas, t: TestContext) => Promise<void>,
  skip: string | false = false,
): void {
  test(
    title,
    { timeout: TEST_TIMEOUT_MS, skip: isBuilt ? skip : 'needs npm run build' },
    async (t) => {
      const replicas = await Replicas.prepare(t, flags);
      await run(replicas, t).catch((thrown: unknown) => {
        throw new Error(`${String(thrown)}\nAll replicas:\n${replicas.log}`, { cause: thrown });
      });
    },
  );
}

export async function loseVolume(replica: Replica): Promise<void> {
  await replica.kill();
  rmSync(replica.dataDir, { recursive: true });
}
