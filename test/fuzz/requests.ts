import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type EmbeddedNode, startNode } from '../../src/embed/embedded-node.js';
import { PutRequest, RangeRequest, RangeResponse } from '../../src/rpc/generated/etcdserverpb.js';
import { METHODS } from '../../src/rpc/generated/methods.js';
import type { Method } from '../../src/rpc/service.js';
import type { SeededRandom } from '../../src/testing/simulation/random.js';
import {
  callOf,
  DATA,
  END_STREAM,
  frame,
  largeWindow,
  message,
  openCall,
  opening,
  RawClient,
} from '../http2/raw-client.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { damagedMessage } from '../rpc/random-message.js';
import { mutate } from './frames.js';

/** An active alarm would reject the requests of the honest client. */
const LEFT_OUT = ['/etcdserverpb.Maintenance/Alarm'];
const API = [...METHODS.values()].filter(
  ({ path, service }) => !service.startsWith('raftkv.') && !LEFT_OUT.includes(path),
);
const MAX_DATA_BYTES = 16_384;
/** Only for a server that hangs. */
const RELEASE_MS = 60_000;

const METADATA: readonly (readonly [string, string])[] = [
  ['token', 'x.1'],
  ['authorization', 'Bearer x'],
  ['hasleader', 'true'],
  ['grpc-timeout', '1m'],
  ['grpc-timeout', '5S'],
  ['grpc-encoding', 'gzip'],
];

/**
 * Sends random and damaged requests for all methods of the API to a real member, one connection per
 * seed. Another client writes and reads after each connection. Then the member may have no open
 * calls and watches.
 */
export class RequestsTarget {
  readonly #lines: LogLine[] = [];
  readonly #folder = mkdtempSync(join(tmpdir(), 'raftkv-fuzz-'));
  #node!: EmbeddedNode;
  #honest!: RawClient;
  #nextCall = 1;

  static async start(): Promise<RequestsTarget> {
    const target = new RequestsTarget();
    target.#node = await startNode({
      name: 'n1',
      dataDir: target.#folder,
      listenClientUrls: ['http://127.0.0.1:0'],
      logger: recordingLogger(target.#lines),
    });
    await target.#node.ready();
    target.#honest = await target.#connect();
    return target;
  }

  get #url(): string {
    return this.#node.clientUrls[0] as string;
  }

  async #connect(): Promise<RawClient> {
    const client = await RawClient.connect(this.#url.slice('http://'.length));
    client.send(opening, largeWindow);
    return client;
  }

  async run(random: SeededRandom): Promise<void> {
    const client = await this.#connect();
    const frames: Buffer[] = [];
    const answered: number[] = [];
    for (let stream = 1; stream < 2 + 2 * random.below(10); stream += 2) {
      const method = random.pick(API);
      const isEnded = random.below(6) > 0;
      frames.push(...callFrames(random, stream, method, isEnded));
      if (isEnded && !method.serverStreams && !method.blocking) answered.push(stream);
    }
    if (random.below(4) === 0) {
      client.send(mutate(frames, random));
      // The server has received the frames when it answers this request, or has closed the
      // connection.
      await fetch(`${this.#url}/version`);
    } else {
      client.send(...frames);
      for (const stream of answered) await client.outcome(stream);
    }
    client.socket.destroy();
    await this.#check(String(random.seed));
  }

  async #check(value: string): Promise<void> {
    await this.#call(
      '/etcdserverpb.KV/Put',
      PutRequest.encode({ key: 'honest', value: Buffer.from(value) }),
    );
    const read = await this.#call('/etcdserverpb.KV/Range', RangeRequest.encode({ key: 'honest' }));
    assert.equal(
      RangeResponse.decode(read).kvs[0]?.value.toString(),
      value,
      'another client read a wrong value',
    );
    const startedAt = performance.now();
    for (;;) {
      const left = await this.#openCalls();
      if (left.length === 0) break;
      assert.ok(
        performance.now() - startedAt < RELEASE_MS,
        `the member has not ended: ${left.join(', ')}`,
      );
      await sleep(5);
    }
    const errors = this.#lines.filter(({ level }) => level === 'error' || level === 'fatal');
    assert.deepEqual(errors, [], 'the member logged an error');
    this.#lines.length = 0;
  }

  async #call(path: string, request: Buffer): Promise<Buffer> {
    const stream = this.#nextCall;
    this.#nextCall += 2;
    this.#honest.send(callOf(stream, path, request));
    const { status, message: text, body } = await this.#honest.outcome(stream);
    assert.equal(status, 0, `${path} of another client failed: ${text}`);
    this.#honest.frames.length = 0;
    return body.subarray(5);
  }

  /** Methods with open calls, and watches, from the metrics. */
  async #openCalls(): Promise<string[]> {
    const text = await (await fetch(`${this.#url}/metrics`)).text();
    const open = new Map<string, number>();
    for (const [, event, labels = '', count] of text.matchAll(
      /^grpc_server_(started|handled)_total\{(.*)\} (\d+)$/gm,
    )) {
      const method = labels.replace(/grpc_code="\w*",?/, '').replace(/,$/, '');
      open.set(method, (open.get(method) ?? 0) + (event === 'started' ? 1 : -1) * Number(count));
    }
    open.set('watches', Number(/^etcd_debugging_mvcc_watcher_total (\d+)$/m.exec(text)?.[1]));
    return [...open].filter(([, count]) => count !== 0).map(([name, count]) => `${name}: ${count}`);
  }

  async close(): Promise<void> {
    this.#honest.socket.destroy();
    await this.#node.close();
    rmSync(this.#folder, { recursive: true });
  }
}

function callFrames(
  random: SeededRandom,
  stream: number,
  method: Method,
  isEnded: boolean,
): Buffer[] {
  const metadata = random.below(3) === 0 ? [random.pick(METADATA)] : [];
  const count = method.clientStreams ? random.below(4) : 1;
  const body = Buffer.concat(
    Array.from({ length: count }, () =>
      message(damagedMessage(random, method.request), Number(random.below(20) === 0)),
    ),
  );
  const frames = [openCall(stream, method.path, ...metadata)];
  for (let at = 0; at < body.length; at += MAX_DATA_BYTES) {
    frames.push(frame(DATA, 0, stream, body.subarray(at, at + MAX_DATA_BYTES)));
  }
  if (isEnded) frames.push(frame(DATA, END_STREAM, stream));
  return frames;
}
