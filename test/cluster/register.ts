import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../until.js';
import { methods } from '../wire/etcd-messages.js';
import { type GrpcConnection, messagesOf } from '../wire/grpc-connection.js';
import { decode, type Decoded, encode } from '../wire/protobuf.js';
import type { Cluster, MemberProcess } from './harness.js';
import { connected, revisionOf } from './writers.js';

const KEY = 'register';
const TIMEOUT_MS = 3_000;
const PAUSE_AFTER_FAILURE_MS = 20;

/** A put or a get that has succeeded. */
interface Operation {
  readonly isPut: boolean;
  readonly value: string;
  readonly revision: bigint;
  /** The highest revision in any response before this request was sent. */
  readonly knownBefore: bigint;
}

/**
 * Clients that write and read one key, and nothing else. Each sends its next request to the next
 * member as soon as it has a response.
 */
export class Register {
  readonly #history: Operation[] = [];
  readonly #clients: Promise<unknown>;
  #known = 0n;
  #isStopped = false;

  constructor(
    private readonly cluster: Cluster,
    clients: number,
  ) {
    this.#clients = Promise.all(Array.from({ length: clients }, (_, client) => this.#run(client)));
    cluster.onDestroy(() => this.#stop());
  }

  /** Resolves when another `count` operations have succeeded. */
  async progress(count: number): Promise<void> {
    const wanted = this.#history.length + count;
    await until(`${count} more operations succeed`, () => this.#history.length >= wanted);
  }

  /**
   * Stops the clients. The revisions give the order of the operations. That order must agree with
   * real time, and each get must return the last put before it.
   */
  async assertLinearizable(): Promise<void> {
    await this.#stop();
    const values = new Map<bigint, string>();
    for (const { isPut, value, revision, knownBefore } of this.#history) {
      const text = `${isPut ? 'a put' : 'a get'} of "${value}" has revision ${revision}`;
      assert.ok(revision >= knownBefore + (isPut ? 1n : 0n), `${text}, after ${knownBefore}`);
      assert.equal(value, values.get(revision) ?? value, `${text}, and so has another value`);
      values.set(revision, value);
    }
    assert.equal(new Set(values.values()).size, values.size, 'a value has two revisions');
  }

  async #stop(): Promise<void> {
    this.#isStopped = true;
    await this.#clients;
  }

  async #run(client: number): Promise<void> {
    const connections = new Map<MemberProcess, GrpcConnection>();
    const { members } = this.cluster;
    for (let step = client; !this.#isStopped; step++) {
      const member = members[step % members.length] as MemberProcess;
      const connection = await connected(connections, member);
      const value = step % 2 === 0 ? `${client}/${step}` : null;
      if (!connection || !(await this.#send(connection, value))) {
        await sleep(PAUSE_AFTER_FAILURE_MS);
      }
    }
    for (const connection of connections.values()) connection.close();
  }

  /** @param value null: a get. @returns whether it has succeeded */
  async #send(connection: GrpcConnection, value: string | null): Promise<boolean> {
    const knownBefore = this.#known;
    const { path, request, response } = value === null ? methods.range : methods.put;
    const fields = value === null ? { key: KEY } : { key: KEY, value };
    const reply = await connection.call(path, encode(request, fields), TIMEOUT_MS);
    if (reply.status !== 0) return false;
    const { kvs = [] } = decode(response, messagesOf(reply.body)[0] as Buffer);
    const found = (kvs as Decoded[])[0]?.['value'] as Buffer | undefined;
    const revision = revisionOf(reply);
    if (revision > this.#known) this.#known = revision;
    const seen = value ?? found?.toString() ?? '';
    this.#history.push({ isPut: value !== null, value: seen, revision, knownBefore });
    return true;
  }
}
