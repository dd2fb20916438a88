import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { atEnd } from '../api/server.js';
import { message } from './raw-client.js';
import { ECHO, serveTest } from './served.js';

/* HTTP/2 clients of other projects. */

const run = promisify(execFile);
const { hostAndPort, seen } = await serveTest();
const url = `http://${hostAndPort}${ECHO}`;

const installed = (program: string) =>
  spawnSync(program, ['--version'], { stdio: 'ignore' }).status === 0
    ? {}
    : { skip: `${program} is not installed` };

const directory = mkdtempSync(join(tmpdir(), 'raftkv-h2-'));
atEnd(() => rmSync(directory, { recursive: true }));
const request = join(directory, 'request');
const content = 'x'.repeat(300);
writeFileSync(request, message(content));

test("Node's HTTP/2 client makes 1,010 concurrent calls on one connection, some with large messages", async () => {
  const session = connect(`http://${hostAndPort}`, { maxSessionMemory: 100 });
  const call = (body: Buffer): Promise<[Buffer, string | undefined]> =>
    new Promise((resolve, reject) => {
      const stream = session.request({
        ':method': 'POST',
        ':path': ECHO,
        'content-type': 'application/grpc',
      });
      const parts: Buffer[] = [];
      let status: string | undefined;
      stream.on(
        'trailers',
        (trailers: Record<string, string>) => (status = trailers['grpc-status']),
      );
      stream.on('data', (part: Buffer) => parts.push(part));
      stream.on('end', () => resolve([Buffer.concat(parts), status]));
      stream.on('error', reject);
      stream.end(body);
    });
  const bodies = [
    ...Array.from({ length: 1_000 }, (_, i) => message(`message ${i}`)),
    ...Array.from({ length: 10 }, (_, i) => message(Buffer.alloc(1_500_000, i))),
  ];
  const replies = await Promise.all(bodies.map(call));
  replies.forEach(([body, status], i) => {
    assert.equal(status, '0');
    assert.ok(body.equals(bodies[i] as Buffer));
  });
  await new Promise<void>((resolve) => session.close(resolve));
});

test('h2load gets a response to each request', installed('h2load'), async () => {
  seen.requests.length = 0;
  const grpc = ['-H', 'content-type: application/grpc', '-H', 'te: trailers', '-d', request];
  const { stdout } = await run('h2load', [
    '-n',
    '5000',
    '-c',
    '5',
    '-m',
    '50',
    '-t',
    '1',
    ...grpc,
    url,
  ]);
  assert.match(stdout, /5000 succeeded, 0 failed, 0 errored, 0 timeout/);
  assert.equal(seen.requests.length, 5_000);
  assert.ok(seen.requests.every((body) => body.length === content.length));
});

test('nghttp accepts a response', installed('nghttp'), async () => {
  const grpc = [
    '-H',
    'content-type: application/grpc',
    '-H',
    'te: trailers',
    '-H',
    ':method: POST',
    '-d',
    request,
  ];
  const { stdout } = await run('nghttp', ['-v', ...grpc, url]);
  assert.match(stdout, /:status: 200/);
  assert.match(stdout, /grpc-status: 0/);
  assert.doesNotMatch(stdout, /PROTOCOL_ERROR|COMPRESSION_ERROR|INTERNAL_ERROR/);
});

test(
  'curl can call a method, and gets HTTP status 415 without the gRPC content type',
  installed('curl'),
  async () => {
    const curl = async (...args: string[]) =>
      (await run('curl', ['-sv', '--http2-prior-knowledge', ...args, url], {
        encoding: 'buffer',
      })) as unknown as {
        stdout: Buffer;
        stderr: Buffer;
      };
    const grpc = [
      '-H',
      'content-type: application/grpc',
      '-H',
      'te: trailers',
      '--data-binary',
      `@${request}`,
    ];
    const { stdout, stderr } = await curl(...grpc);
    assert.ok(stdout.equals(message(content)));
    assert.match(stderr.toString(), /grpc-status: 0/i);
    assert.match((await curl('-o', '/dev/null')).stderr.toString(), /HTTP\/2 415/);
  },
);
