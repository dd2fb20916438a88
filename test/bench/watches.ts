import { type ClientHttp2Session, connect } from 'node:http2';
import { setTimeout as sleep } from 'node:timers/promises';
import { callOnce, Cluster, type Program } from '../cluster/harness.js';
import { messages, methods } from '../wire/etcd-messages.js';
import { framed } from '../wire/grpc-connection.js';
import { encode, type Fields } from '../wire/protobuf.js';
import { usageOf } from './process-usage.js';

const PUTS = 200;
const SETTLE_MS = 3_000;
const TIMEOUT_MS = 60_000;
const MEBIBYTE = 2 ** 20;

/** The number of streams, the watches on each, and the key of watch `n`. */
interface Shape {
  readonly name: string;
  readonly streams: number;
  readonly watches: number;
  readonly request: (n: number) => Fields;
  /** How many of the watches match a put of `k/0`. */
  readonly matching: number;
}

const prefix = { key: 'k/', range_end: 'k0' };

const shapes = (count: number): Shape[] => [
  {
    name: `${count} keys, one stream`,
    streams: 1,
    watches: count,
    request: (n) => ({ key: `k/${n}` }),
    matching: 1,
  },
  {
    name: '1000 times one prefix, one stream',
    streams: 1,
    watches: 1000,
    request: () => prefix,
    matching: 1000,
  },
  {
    name: '1000 times one prefix, a stream each',
    streams: 1000,
    watches: 1,
    request: () => prefix,
    matching: 1000,
  },
];

/**
 * The memory and CPU time that watches need at one member, and the time until all matching ones
 * have received an event.
 */
export async function measureWatches(program: Program, count: number): Promise<string[]> {
  const rows: string[] = [];
  for (const shape of shapes(count)) {
    rows.push(`${program}, ${shape.name}: ${await measure(program, shape)}`);
  }
  return rows;
}

async function measure(
  program: Program,
  { streams, watches, request, matching }: Shape,
): Promise<string> {
  const cluster = await Cluster.start({ program, members: 1 });
  const { clientPort, pid } = await cluster.leader();
  const session = connect(`http://127.0.0.1:${clientPort}`);
  const put = (value: string) => callOnce(clientPort, methods.put, { key: 'k/0', value });
  try {
    for (let i = 0; i < PUTS; i++) await put(''); // warm-up
    await sleep(SETTLE_MS);
    const before = usageOf(pid).residentBytes;
    const all = Array.from({ length: streams }, () => new Stream(session));
    const receivedEvents = () => all.reduce((sum, { messages: count }) => sum + count, 0);
    for (const [place, stream] of all.entries()) {
      for (let i = 0; i < watches; i++) {
        stream.ask({ create_request: request(place * watches + i) });
      }
    }
    await until(() => receivedEvents() === streams * watches);
    await sleep(SETTLE_MS);
    const idle = usageOf(pid).residentBytes;
    const times: number[] = [];
    for (let i = 1; i <= PUTS; i++) {
      const began = performance.now();
      await Promise.all([
        put(String(i)),
        until(() => receivedEvents() >= streams * watches + i * matching),
      ]);
      times.push(performance.now() - began);
    }
    const sorted = times.sort((a, b) => a - b);
    const [p50, p99] = [0.5, 0.99].map((share) =>
      (sorted[Math.floor(share * PUTS)] as number).toFixed(1),
    );
    const perSecond = (PUTS * matching) / (times.reduce((sum, ms) => sum + ms, 0) / 1000);
    const grown = (idle - before) / MEBIBYTE;
    const each = ((idle - before) / (streams * watches)).toFixed(0);
    const delay = `a put until all have the event p50 ${p50} ms, p99 ${p99} ms`;
    return `${grown.toFixed(1)} MiB more (${each} bytes each); ${delay}; ${perSecond.toFixed(0)} events/s, one writer`;
  } finally {
    session.destroy();
    await cluster.destroy();
  }
}

/** Counts the events on a stream. */
class Stream {
  messages = 0;
  readonly #stream: ReturnType<ClientHttp2Session['request']>;
  #rest: Buffer = Buffer.alloc(0);

  constructor(session: ClientHttp2Session) {
    this.#stream = session.request({
      ':method': 'POST',
      ':path': '/etcdserverpb.Watch/Watch',
      te: 'trailers',
      'content-type': 'application/grpc',
    });
    this.#stream.on('error', () => undefined);
    this.#stream.on('data', (chunk: Buffer) => this.#hear(chunk));
  }

  ask(fields: Fields): void {
    this.#stream.write(framed(encode(messages.WatchRequest, fields)));
  }

  #hear(chunk: Buffer): void {
    this.#rest = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    let at = 0;
    while (
      at + 5 <= this.#rest.length &&
      at + 5 + this.#rest.readUInt32BE(at + 1) <= this.#rest.length
    ) {
      at += 5 + this.#rest.readUInt32BE(at + 1);
      this.messages++;
    }
    this.#rest = this.#rest.subarray(at);
  }
}

async function until(holds: () => boolean): Promise<void> {
  const deadline = performance.now() + TIMEOUT_MS;
  while (!holds()) {
    if (performance.now() > deadline) throw new Error('watches did not receive all events');
    await new Promise((resume) => setImmediate(resume));
  }
}
