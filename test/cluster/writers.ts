import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../until.js';
import { methods } from '../wire/etcd-messages.js';
import { GrpcConnection, messagesOf, type Reply } from '../wire/grpc-connection.js';
import { decode, type Decoded, encode } from '../wire/protobuf.js';
import { CallError, callOnce, type Cluster, type MemberProcess } from './harness.js';

/**
 * Without a response, a client continues at the next member after this long. The outcome of the
 * write is unknown then.
 */
const WRITE_TIMEOUT_MS = 3_000;
const PAUSE_AFTER_FAILURE_MS = 20;
/**
 * Pause between two writes of one client. It leaves CPU time for other tests, and there are still
 * writes in flight whenever a member is killed.
 */
const PAUSE_MS = 20;
/** The pause while the test waits for something else, such as the start of a member. */
const BACKGROUND_PAUSE_MS = 60;

/**
 * Clients that write all the time, each to one member after the other. They never repeat a write,
 * so the content of the cluster can be compared with the acknowledged writes.
 */
export class Writers {
  static #instances = 0;
  /** Prefix of all keys. */
  readonly prefix = `writers-${Writers.#instances++}/`;
  /** Keys whose put was acknowledged. */
  readonly acknowledged = new Set<string>();
  /** All keys that were sent. */
  readonly sent = new Set<string>();
  /** The highest revision of an acknowledged write. */
  revision = 0n;
  readonly #running: Promise<void>[] = [];
  #isStopped = false;
  /** How many acknowledged writes `progress` waits for. */
  #wanted = 0;

  constructor(
    readonly cluster: Cluster,
    count: number,
  ) {
    cluster.onDestroy(() => this.stop());
    for (let writer = 0; writer < count; writer++) this.#running.push(this.#write(writer));
  }

  /** Resolves when another `count` writes have been acknowledged. */
  async progress(count: number): Promise<void> {
    const wanted = this.acknowledged.size + count;
    this.#wanted = Math.max(this.#wanted, wanted);
    await until(`${count} more writes are acknowledged`, () => this.acknowledged.size >= wanted);
  }

  /** Ends all writers and waits for their last replies. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
  }

  async #write(writer: number): Promise<void> {
    const connections = new Map<MemberProcess, GrpcConnection>();
    for (let n = 0; !this.#isStopped; n++) {
      const { members } = this.cluster;
      const member = members[(writer + n) % members.length] as MemberProcess;
      const connection = await connected(connections, member);
      const key = `${this.prefix}${writer}/${n}`;
      const message = encode(methods.put.request, { key, value: valueOf(key) });
      if (connection !== null) {
        this.sent.add(key);
        const reply = await connection.call(methods.put.path, message, WRITE_TIMEOUT_MS);
        if (reply.status === 0) {
          this.acknowledged.add(key);
          const revision = revisionOf(reply);
          if (revision > this.revision) this.revision = revision;
          await sleep(this.acknowledged.size <= this.#wanted ? PAUSE_MS : BACKGROUND_PAUSE_MS);
          continue;
        }
      }
      await sleep(PAUSE_AFTER_FAILURE_MS);
    }
    for (const connection of connections.values()) connection.close();
  }
}

/** The value of each key. */
export const valueOf = (key: string) => `value of ${key}`;

/** The revision in the header of any successful reply. */
export function revisionOf({ body }: Reply): bigint {
  const { header } = decode(methods.put.response, messagesOf(body)[0] as Buffer) as {
    header: { revision: bigint };
  };
  return header.revision;
}

/** The open connection to `member`, or a new one. Null if the member is down. */
export async function connected(
  connections: Map<MemberProcess, GrpcConnection>,
  member: MemberProcess,
): Promise<GrpcConnection | null> {
  const known = connections.get(member);
  if (known?.isOpen === true) return known;
  try {
    const connection = await GrpcConnection.open('127.0.0.1', member.clientPort);
    connections.set(member, connection);
    return connection;
  } catch {
    return null;
  }
}

const UNIMPLEMENTED = 12;
const EVERYTHING = { key: Buffer.from([0]), range_end: Buffer.from([0]) };

/** All keys of a member with their metadata, after it has applied all earlier writes. */
export async function contentOf(member: MemberProcess): Promise<Decoded[]> {
  await callOnce(member.clientPort, methods.range, { key: 'barrier' });
  const reply = await callOnce(member.clientPort, methods.range, {
    ...EVERYTHING,
    serializable: true,
  });
  return (reply['kvs'] ?? []) as Decoded[];
}

/** The member's HashKV, or null if it does not implement it. */
async function hashOf(member: MemberProcess): Promise<string | null> {
  try {
    const reply = await callOnce(member.clientPort, methods.hashKv, {});
    return `${reply['hash'] as bigint} at compaction ${reply['compact_revision'] as bigint}`;
  } catch (error) {
    if (error instanceof CallError && error.status === UNIMPLEMENTED) return null;
    throw error;
  }
}

/** Asserts that all members have the same keys and hashes. No client may write meanwhile. */
export async function assertMembersEqual(cluster: Cluster): Promise<void> {
  const [first, ...others] = cluster.members as [MemberProcess, ...MemberProcess[]];
  const expected = await contentOf(first);
  const hash = await hashOf(first);
  for (const member of others) {
    assert.deepEqual(
      await contentOf(member),
      expected,
      `${member.name} differs from ${first.name}`,
    );
    assert.equal(
      await hashOf(member),
      hash,
      `${member.name} and ${first.name} differ in their checksums`,
    );
  }
}

/**
 * Asserts that each acknowledged write exists, that each key was put once and has its value, and
 * that no other key exists.
 */
export async function assertNothingLost(cluster: Cluster, writers: Writers): Promise<void> {
  const found = new Set<string>();
  for (const kv of await contentOf(cluster.members[0] as MemberProcess)) {
    const key = (kv['key'] as Buffer).toString();
    if (!key.startsWith(writers.prefix)) continue;
    found.add(key);
    assert.equal((kv['value'] as Buffer).toString(), valueOf(key));
    assert.equal(kv['version'], 1n, `${key} was put more than once`);
    assert.ok(writers.sent.has(key), `${key} is there and was never sent`);
  }
  const lost = [...writers.acknowledged].filter((key) => !found.has(key));
  assert.deepEqual(
    lost,
    [],
    `${lost.length} of ${writers.acknowledged.size} acknowledged writes are missing`,
  );
}
