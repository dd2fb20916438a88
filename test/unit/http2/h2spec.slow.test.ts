import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import { Transform } from 'node:stream';
import { test } from 'node:test';
import type { ServiceTable } from '../../../src/rpc/handlers.js';
import { Relay } from '../../support/relay.js';
import { atEnd, serve } from '../api/server.js';
import { CONTINUATION, END_HEADERS, field, frame, HEADERS, PADDED, PREFACE } from './raw-client.js';

/*
 * Runs h2spec, a conformance test for HTTP/2, against the client port. Its requests are no gRPC
 * calls. The server rejects them with status 415 before they are complete (RFC 9113, 8.1 permits
 * it), so most tests of stream states would test nothing. So a proxy turns them into calls.
 */

/** The tests of h2spec that fail, and why that is correct. */
const EXPECTED_FAILURES: Readonly<Record<string, string>> = {
  'Sends invalid connection preface':
    'The port also serves HTTP/1.1. What does not begin with "PRI " gets the response 400 in HTTP/1.1.',
  'Sends HEADERS frame that depend on itself':
    'RFC 9113, 5.3 has removed the dependencies of streams. They are ignored.',
  'Sends PRIORITY frame that depend on itself': 'The same.',
};

const PATH = '/test.T/Stream';

/** Replies at once with a message, as some tests need DATA from the server. */
const table: ServiceTable = {
  unary: new Map(),
  streams: new Map([
    [
      PATH,
      (stream) => {
        stream.send(Buffer.from('hello'));
        return {
          onMessage: () => undefined,
          onEnd: () => stream.end(null),
          onCancel: () => undefined,
        };
      },
    ],
  ]),
};

const GET = 0x82;
const POST = 0x83;
const CONTENT_TYPE = field('content-type', 'application/grpc');
/** The largest header block that still has space for the content type in its frame. */
const MAX_BLOCK_BYTES = 16_384 - CONTENT_TYPE.length;

/**
 * Turns requests into gRPC calls: replaces GET by POST, and adds the content type. All other frames
 * stay as they are.
 */
class GrpcCalls extends Transform {
  #pending: Buffer = Buffer.alloc(0);
  #hasPreface = false;
  readonly #opened = new Set<number>();

  override _transform(chunk: Buffer, _encoding: string, done: () => void): void {
    this.#pending = Buffer.concat([this.#pending, chunk]);
    if (!this.#hasPreface && this.#pending.length >= PREFACE.length) {
      this.#hasPreface = true;
      this.push(this.#take(PREFACE.length));
    }
    while (this.#hasPreface && this.#pending.length >= 9) {
      const size = 9 + this.#pending.readUIntBE(0, 3);
      if (this.#pending.length < size) break;
      this.push(this.#translated(this.#take(size)));
    }
    done();
  }

  override _flush(done: () => void): void {
    this.push(this.#pending);
    done();
  }

  #take(size: number): Buffer {
    const taken = this.#pending.subarray(0, size);
    this.#pending = this.#pending.subarray(size);
    return taken;
  }

  #translated(bytes: Buffer): Buffer {
    const [type = 0, flags = 0] = bytes.subarray(3, 5);
    const stream = bytes.readUInt32BE(5);
    const isHeaders = type === HEADERS || type === CONTINUATION;
    if (!isHeaders || this.#opened.has(stream) || (flags & PADDED) !== 0) return bytes;
    const block = Buffer.from(bytes.subarray(9));
    if (type === HEADERS && block[0] === GET) block[0] = POST;
    if ((flags & END_HEADERS) === 0) return frame(type, flags, stream, block);
    this.#opened.add(stream);
    return block.length > MAX_BLOCK_BYTES
      ? bytes
      : frame(type, flags, stream, Buffer.concat([block, CONTENT_TYPE]));
  }
}

/** Starts a server, and the proxy in front of it. Returns the port of the proxy. */
async function servedPort(): Promise<number> {
  const { server } = await serve({ table, maxConcurrentStreams: 100 });
  const proxy = await new Relay(server.addresses[0] as string).open();
  atEnd(() => proxy.close());
  proxy.onConnection = (connection) => {
    connection.requests = connection.caller.pipe(new GrpcCalls());
  };
  return proxy.port;
}

const isInstalled = spawnSync('h2spec', ['--version'], { stdio: 'ignore' }).status === 0;
const skip =
  !isInstalled &&
  'h2spec is not installed: go install github.com/summerwind/h2spec/cmd/h2spec@latest';

test('h2spec finds only the differences that are intended', { skip }, async (context) => {
  const args = ['-h', '127.0.0.1', '-p', String(await servedPort()), '-P', PATH, '-o', '5'];
  const output = await new Promise<string>((resolve) => {
    execFile('h2spec', args, (_failure, stdout) => resolve(stdout));
  });
  const summary = /(\d+) tests, \d+ passed.*/.exec(output);
  assert.ok(Number(summary?.[1]) > 100, output);
  context.diagnostic(summary?.[0] ?? '');
  const failures = output.slice(output.indexOf('Failures:'));
  const titles = [...failures.matchAll(/× \d+: (.*)/g)].map(([, title = '']) => title);
  assert.deepEqual(titles.sort(), Object.keys(EXPECTED_FAILURES).sort(), failures);
});
