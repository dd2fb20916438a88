import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Coordinator } from '../../../src/client.js';
import { until } from '../../support/until.js';
import { type Method, methods } from '../../support/wire/etcd-messages.js';
import { GrpcConnection } from '../../support/wire/grpc-connection.js';
import type { Decoded, Fields } from '../../support/wire/protobuf.js';
import { call, type Cluster, ignoreOutage, type MemberProcess } from './harness.js';
import { isOutage, mayBeApplied, Workload } from './workloads.js';

/**
 * Without a response, a client continues at the next member after this time. The outcome of the
 * write is unknown then.
 */
const WRITE_TIMEOUT_MS = 3_000;
/**
 * Pause between two writes of one client. It leaves CPU time for other tests, and there are still
 * writes in flight whenever a member is killed.
 */
const PAUSE_MS = 20;
/** The further pause while the test waits for something else, such as the start of a member. */
const BACKGROUND_PAUSE_MS = 40;

export const EVERYTHING = { key: '\0', range_end: '\0' };

const valueOf = (key: string) => `value of ${key}`;

export const revisionOf = ({ header }: Decoded) => (header as { revision: bigint }).revision;

let instances = 0;

/**
 * Clients that write all the time, each to one member after the other. They never repeat a write,
 * so the content of the cluster can be compared with the acknowledged writes.
 */
export class Writers {
  /** Prefix of all keys. */
  readonly prefix = `writers-${instances++}/`;
  /** Keys whose put was acknowledged. */
  readonly acknowledged = new Set<string>();
  /** Keys whose put may have been applied. */
  readonly sent = new Set<string>();
  readonly #workloads: readonly Workload[];
  /** Each connection ends when its member stops. */
  readonly #connections = new Map<MemberProcess, GrpcConnection>();
  /** The highest revision of an acknowledged write. */
  #revision = 0n;
  /** How many acknowledged writes `progress` waits for. */
  #wanted = 0;

  constructor(
    private readonly cluster: Cluster,
    count: number,
  ) {
    cluster.onDestroy(() => this.stop());
    this.#workloads = Array.from({ length: count }, (_, writer) => {
      let turn = writer;
      return new Workload('writes', () => this.#write(writer, turn++), PAUSE_MS);
    });
  }

  /** Resolves when another `count` writes have been acknowledged. */
  async progress(count: number): Promise<void> {
    const wanted = this.acknowledged.size + count;
    this.#wanted = Math.max(this.#wanted, wanted);
    await until(`${count} more writes are acknowledged`, () => this.acknowledged.size >= wanted);
  }

  /** Ends all writers and waits for their last replies. */
  async stop(): Promise<void> {
    await Promise.all(this.#workloads.map((workload) => workload.stop()));
  }

  /**
   * Linearizable reads through each member. None may miss a write that was acknowledged before the
   * read was sent.
   */
  reads(): Workload {
    const stale: string[] = [];
    const read = async (member: MemberProcess, known: bigint) => {
      const revision = await this.#call(member, methods.range, { key: 'any' }).catch(ignoreOutage);
      if (revision && revision < known) stale.push(`${member.name}: ${revision} after ${known}`);
    };
    return new Workload('linearizable reads', async () => {
      assert.deepEqual(stale, []);
      // A paused member answers later. The test does not wait for it, so that it has many reads in
      // its socket when it resumes.
      for (const member of this.cluster.members) void read(member, this.#revision);
    });
  }

  /** Further puts, through the client of raftkv. An error says whether the put had an effect. */
  puts(client: Coordinator): Workload {
    let count = 0;
    return new Workload('puts', async () => {
      const key = `${this.prefix}client/${count++}`;
      this.sent.add(key);
      try {
        await client.put(key, valueOf(key));
        this.acknowledged.add(key);
      } catch (error) {
        if (!isOutage(error)) throw error;
        if (!mayBeApplied(error)) this.sent.delete(key);
      }
    });
  }

  async #write(writer: number, turn: number): Promise<void> {
    const { members } = this.cluster;
    const member = members[turn % members.length] as MemberProcess;
    const key = `${this.prefix}${writer}/${turn}`;
    this.sent.add(key);
    const put = { key, value: valueOf(key) };
    const revision = await this.#call(member, methods.put, put, WRITE_TIMEOUT_MS).catch(
      ignoreOutage,
    );
    if (!revision) return;
    this.acknowledged.add(key);
    if (revision > this.#revision) this.#revision = revision;
    if (this.acknowledged.size > this.#wanted) await sleep(BACKGROUND_PAUSE_MS);
  }

  /** Resolves to the revision in the response. */
  async #call(member: MemberProcess, method: Method, fields: Fields, timeoutMs?: number) {
    let connection = this.#connections.get(member);
    if (!connection?.isOpen) {
      connection = await GrpcConnection.open('127.0.0.1', member.clientPort);
      this.#connections.set(member, connection);
    }
    return revisionOf(await call(connection, method, fields, timeoutMs));
  }
}

/** All keys of a member with their metadata, after it has applied all earlier writes. */
export async function contentOf(member: MemberProcess): Promise<Decoded[]> {
  const { kvs = [] } = await member.call(methods.range, EVERYTHING);
  return kvs as Decoded[];
}

/** Asserts that all members have the same keys and hashes. No client may write meanwhile. */
export async function assertMembersEqual({ members }: Cluster): Promise<void> {
  let expected: object | undefined;
  for (const member of members) {
    const content = await contentOf(member);
    const { hash, compact_revision } = await member.call(methods.hashKv);
    const actual = { content, hash, compact_revision };
    expected ??= actual;
    assert.deepEqual(actual, expected, `${member.name} differs from the first member`);
  }
}

/**
 * Asserts that each acknowledged write exists, that each key was put once and has its value, and
 * that no other key exists.
 */
export async function assertNothingLost(cluster: Cluster, writers: Writers): Promise<void> {
  const lost = new Set(writers.acknowledged);
  for (const kv of await contentOf(cluster.members[0] as MemberProcess)) {
    const key = (kv['key'] as Buffer).toString();
    if (!key.startsWith(writers.prefix)) continue;
    lost.delete(key);
    assert.equal((kv['value'] as Buffer).toString(), valueOf(key));
    assert.equal(kv['version'], 1n, `${key} was put more than once`);
    assert.ok(writers.sent.has(key), `${key} is there and was never sent`);
  }
  assert.deepEqual([...lost], [], `${lost.size} acknowledged writes are missing`);
}
