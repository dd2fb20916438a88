import assert from 'node:assert/strict';
import { createCipheriv, createHmac } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { Duplex, PassThrough } from 'node:stream';
import { test, type TestContext } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { listenForHttp } from '../../../src/api/http/listen.js';
import { until } from '../../support/until.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { tlsOf } from '../transport/member.js';
import { Authority } from './certificates.js';

const HANDSHAKE = 22;
const APPLICATION_DATA = 23;
const KEY_UPDATE = Buffer.of(24, 0, 0, 1, 0);

/** HKDF-Expand-Label of RFC 8446, 7.1, for at most 32 bytes. */
function expand(secret: Buffer, name: string, length: number): Buffer {
  const label = Buffer.from(`tls13 ${name}`);
  const info = Buffer.concat([Buffer.of(0, length, label.length), label, Buffer.of(0, 1)]);
  return createHmac('sha256', secret).update(info).digest().subarray(0, length);
}

/** The first record that is encrypted with `secret` (RFC 8446, 5.2). */
function record(secret: Buffer, type: number, content: Buffer): Buffer {
  const header = Buffer.of(APPLICATION_DATA, 3, 3, 0, content.length + 17);
  const cipher = createCipheriv('aes-128-gcm', expand(secret, 'key', 16), expand(secret, 'iv', 12));
  const encrypted = cipher.setAAD(header).update(Buffer.concat([content, Buffer.of(type)]));
  return Buffer.concat([header, encrypted, cipher.final(), cipher.getAuthTag()]);
}

/** Updates the key `count` times, and sends a request. Resolves to `served`, or to the log. */
async function requestAfterUpdates(t: TestContext, count: number): Promise<string> {
  const authority = new Authority();
  t.after(() => authority.remove());
  const lines: LogLine[] = [];
  const http = t.mock.fn();
  const listener = await listenForHttp({
    listenUrls: ['https://127.0.0.1:0'],
    tls: (await tlsOf(authority.issue('server'), authority.ca)).server,
    http,
    logger: recordingLogger(lines),
  });
  t.after(() => listener.close(0));
  const tcp = connect(Number(new URL(listener.addresses[0] as string).port), '127.0.0.1');
  tcp.on('error', () => tcp.destroy());
  // Node.js has no method that sends a KeyUpdate, so the records bypass its TLS socket.
  const socket = Duplex.from({ readable: tcp.pipe(new PassThrough()), writable: tcp });
  const ciphers = 'TLS_AES_128_GCM_SHA256';
  const secure = connectTls({ socket, ca: authority.pem, ciphers }).on('error', () => undefined);
  let keys = '';
  await once(secure.on('keylog', (line) => (keys += String(line))).resume(), 'session');
  const [, hex = ''] = /CLIENT_TRAFFIC_SECRET_0 \w+ (\w+)/.exec(keys) ?? [];
  let secret: Buffer = Buffer.from(hex, 'hex');
  for (let sent = 0; sent < count; sent++) {
    tcp.write(record(secret, HANDSHAKE, KEY_UPDATE));
    secret = expand(secret, 'traffic upd', 32);
  }
  tcp.write(record(secret, APPLICATION_DATA, Buffer.from('GET / HTTP/1.0\r\n\r\n')));
  await until('the member has decided', () => tcp.destroyed || http.mock.callCount() > 0);
  return http.mock.callCount() > 0 ? 'served' : JSON.stringify(lines);
}

test('serves a client that updates its key a few times', async (t) => {
  assert.equal(await requestAfterUpdates(t, 100), 'served');
});

test(
  'closes a connection that floods the member with key updates',
  { skip: process.versions.openssl.startsWith('3.0.') && 'OpenSSL 3.0 reports no key updates' },
  async (t) => assert.match(await requestAfterUpdates(t, 2_000), /too many TLS key updates/),
);
