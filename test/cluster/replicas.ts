import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { createPeerSecret } from '../../src/config/peer-secret.js';
import { connect } from '../../src/coordination/connect.js';
import type { Coordinator } from '../../src/coordination/coordinator.js';
import { until } from '../until.js';
import { methods } from '../wire/etcd-messages.js';
import type { Decoded } from '../wire/protobuf.js';
import { callOnce, isInstalled, MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { freePort } from './ports.js';

/** Clients know the ports of so many replicas, as if they were behind a load balancer. */
const CLIENT_PORTS = 7;

/** A process that runs with `--join`. */
export class Replica extends MemberProcess {
  /** Of the next start. */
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

  /** The status is 0 if nothing answers. */
  async probe(path: string): Promise<{ readonly status: number; readonly text: string }> {
    try {
      const response = await fetch(`http://127.0.0.1:${this.clientPort}${path}`);
      return { status: response.status, text: await response.text() };
    } catch (thrown) {
      return { status: 0, text: String(thrown) };
    }
  }

  ready(): Promise<void> {
    return this.until('is ready', async () => (await this.probe('/readyz')).status === 200);
  }

  async status(): Promise<{ id: bigint; clusterId: bigint; isLeader: boolean }> {
    const status = await callOnce(this.clientPort, methods.status, {});
    const header = status['header'] as { member_id: bigint; cluster_id: bigint };
    const isLeader = header.member_id === status['leader'];
    return { id: header.member_id, clusterId: header.cluster_id, isLeader };
  }
}

/** The replicas of a self-managed cluster on this machine, operated as an orchestrator would. */
export class Replicas {
  /** Those that discovery shows. */
  all: Replica[] = [];
  readonly directory = mkdtempSync(join(tmpdir(), 'raftkv-replicas-'));
  readonly clientPorts: number[] = [];
  readonly #created: Replica[] = [];

  private constructor(private readonly flags: readonly string[]) {}

  /** Without replicas. Everything is removed after the test. */
  static async prepare(t: TestContext, flags: readonly string[] = []): Promise<Replicas> {
    const replicas = new Replicas(flags);
    t.after(async () => {
      await Promise.all(replicas.#created.map((replica) => replica.kill()));
      rmSync(replicas.directory, { recursive: true, force: true });
    });
    createPeerSecret(join(replicas.directory, 'secret'));
    while (replicas.clientPorts.length < CLIENT_PORTS) replicas.clientPorts.push(await freePort());
    return replicas;
  }

  /** The output of all replicas, in the order of time. */
  get log(): string {
    const timeOf = (line: string) => /"time":"(.*?)"/.exec(line)?.[1] ?? 'last';
    const lines = this.#created.flatMap(({ log }) => log.trim().split('\n'));
    return lines.sort((a, b) => timeOf(a).localeCompare(timeOf(b))).join('\n');
  }

  /** New replicas with new names, new peer addresses and empty directories. They do not run yet. */
  async create(count: number): Promise<Replica[]> {
    const created: Replica[] = [];
    while (created.length < count) {
      const name = `r${this.#created.length + 1}`;
      const isFree = (port: number) => !this.all.some(({ clientPort }) => clientPort === port);
      const port = this.clientPorts.find(isFree) ?? (await freePort());
      const dataDir = join(this.directory, name);
      const replica = new Replica(name, port, dataDir, 'raftkv', [
        `--name=${name}`,
        `--data-dir=${dataDir}`,
        `--listen-client-urls=http://127.0.0.1:${port}`,
        `--peer-secret-file=${join(this.directory, 'secret')}`,
        ...this.flags,
      ]);
      replica.peerPort = await freePort();
      for (const list of [created, this.all, this.#created]) list.push(replica);
    }
    return created;
  }

  /** Does not wait. */
  start(replica: Replica, flags: readonly string[] = []): void {
    const addresses = this.all.map(({ address }) => address).join();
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

  /** Stops replicas at once and for good. */
  async remove(replicas: readonly Replica[]): Promise<void> {
    const endings = await Promise.all(replicas.map((replica) => replica.terminate()));
    replicas.forEach(({ log }, place) => assert.equal(endings[place], 0, log));
    this.all = this.all.filter((replica) => !replicas.includes(replica));
  }

  async leader(): Promise<Replica> {
    let leader: Replica | undefined;
    await until('a replica leads', async () => {
      for (leader of this.all) if ((await leader.status()).isLeader) return true;
      return false;
    });
    return leader as Replica;
  }

  /** The replicas that have a vote, as `asked` knows them. */
  async voters(asked: Replica): Promise<Replica[]> {
    const { members } = await callOnce(asked.clientPort, methods.memberList, {});
    const voters = (members as Decoded[]).filter(({ isLearner }) => isLearner !== true);
    return this.all.filter(({ name }) => voters.some((voter) => voter['name'] === name));
  }

  /** Waits until `count` members vote, all of them running, and all replicas are members. */
  async hasVoters(count: number): Promise<void> {
    const [asked] = this.all as [Replica];
    await asked.until(`knows ${count} running voters`, async () => {
      const ids = await Promise.all(this.all.map(async (replica) => (await replica.status()).id));
      const { members } = await callOnce(asked.clientPort, methods.memberList, {});
      const voters = (members as Decoded[]).filter(({ isLearner }) => isLearner !== true);
      const isAt = ({ peerUrl }: Replica, place: number) =>
        (members as Decoded[]).some(
          ({ ID, peerURLs }) => ID === ids[place] && (peerURLs as string[])[0] === peerUrl,
        );
      return (
        voters.length === count &&
        voters.every(({ ID }) => ids.includes(ID as bigint)) &&
        this.all.every(isAt)
      );
    });
  }

  connect(): Promise<Coordinator> {
    const endpoints = this.clientPorts.map((port) => `127.0.0.1:${port}`);
    return connect({ endpoints, defaultTimeoutMs: 60_000, closeGraceMs: 0 });
  }
}

export type Three = [Replica, Replica, Replica];

const options = { timeout: TEST_TIMEOUT_MS, skip: !isInstalled('raftkv') && 'needs npm run build' };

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
  test(title, { ...options, skip: options.skip || skip }, async (t) => {
    const replicas = await Replicas.prepare(t, flags);
    await run(replicas, t).catch((thrown: unknown) => {
      throw new Error(`${String(thrown)}\nAll replicas:\n${replicas.log}`, { cause: thrown });
    });
  });
}

export async function loseVolume(replica: Replica): Promise<void> {
  await replica.kill();
  rmSync(replica.dataDir, { recursive: true });
}

/** How long a client holds the lock. It leaves CPU time for the replicas. */
const PAUSE_MS = 60;
const LOCK = { ttlMs: 120_000 };

/**
 * Two clients that increment a counter under a lock, with a read and a write. An increment is lost
 * if both hold the lock, or if the cluster forgets a write.
 */
export class Increments {
  #count = 0;
  #lastAt = performance.now();
  #longestPauseMs = 0;
  #lastToken = 0;
  #isOver = false;
  #failure: Error | null = null;
  readonly #clients: Promise<unknown>;

  private constructor(
    private readonly t: TestContext,
    private readonly coordinators: readonly [Coordinator, Coordinator],
  ) {
    this.#clients = Promise.all(coordinators.map((one) => this.#run(one))).catch(
      (thrown: Error) => (this.#failure = thrown),
    );
    t.after(async () => {
      this.#isOver = true;
      await Promise.all(coordinators.map((one) => one.close()));
    });
  }

  static async start(t: TestContext, replicas: Replicas): Promise<Increments> {
    return new Increments(t, [await replicas.connect(), await replicas.connect()]);
  }

  /** Runs a step, waits for further increments, and reports the longest pause. */
  async during(what: string, step: () => Promise<unknown>): Promise<void> {
    this.#longestPauseMs = 0;
    await step();
    const wanted = this.#count + 4;
    await until(`the clients go on after ${what}`, () => {
      if (this.#failure) throw this.#failure;
      return this.#count >= wanted;
    });
    this.t.diagnostic(`${what}: longest pause ${Math.round(this.#longestPauseMs)} ms`);
  }

  /** Stops the clients, and checks that no increment was lost or doubled. */
  async verify(): Promise<void> {
    this.#isOver = true;
    await this.#clients;
    if (this.#failure) throw this.#failure;
    assert.equal(Number((await this.coordinators[0].get('counter'))?.value), this.#count);
    await Promise.all(this.coordinators.map((one) => one.close()));
  }

  async #run(coordinator: Coordinator): Promise<void> {
    while (!this.#isOver) {
      const lock = await coordinator.lock('counter-lock', LOCK);
      assert.ok(lock.token > this.#lastToken, 'fencing tokens rise');
      this.#lastToken = lock.token;
      const value = Number((await coordinator.get('counter'))?.value ?? 0);
      assert.equal(value, this.#count);
      await untilApplied(() => coordinator.put('counter', String(value + 1)));
      this.#count++;
      const now = performance.now();
      this.#longestPauseMs = Math.max(this.#longestPauseMs, now - this.#lastAt);
      this.#lastAt = now;
      await sleep(PAUSE_MS);
      await lock.release();
      // A release gives up while all members are down, and the lock would stay for its TTL.
      await untilApplied(() => coordinator.delete(lock.key));
    }
  }
}

/** The outcome of a write is unknown if its member is killed. The lock allows a repetition. */
async function untilApplied(write: () => Promise<unknown>): Promise<void> {
  for (;;) {
    try {
      await write();
      return;
    } catch (thrown) {
      if ((thrown as { maybeApplied?: boolean }).maybeApplied !== true) throw thrown;
    }
  }
}
