import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { after, test, type TestContext } from 'node:test';
import { connect, type PeerCertificate, TLSSocket } from 'node:tls';
import { listenForClients } from '../../../src/api/http/listen.js';
import { ClusterDescription } from '../../../src/rpc/generated/raftkv.raft.js';
import { DEFAULT_RULES } from '../../../src/tls/certificate-files.js';
import { ANY_NAME } from '../../../src/tls/peer-certificate.js';
import { openTls, type PortTls } from '../../../src/tls/port-tls.js';
import { openPeerPort } from '../../../src/transport/server.js';
import { until } from '../../support/until.js';
import { ACK, callOf, opening, RawClient } from '../http2/raw-client.js';
import { ECHO, testTable } from '../http2/served.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { Authority } from './certificates.js';

const authority = new Authority();
after(() => authority.remove());
const server = authority.issue('server');
const alice = authority.issue('alice', { commonName: 'alice', usages: ['client'] });

function tlsOf(port: 'client' | 'peer', revoked: readonly string[]): Promise<PortTls> {
  const file = (path: string) => ({ option: '--file', path });
  const plan = {
    cert: file(server.cert),
    key: file(server.key),
    clientCert: null,
    clientKey: null,
    ca: file(authority.ca),
    crl: file(authority.revoke('list.crl', revoked)),
    isAuto: false,
    autoValidityYears: 1,
    requiresClientCertificate: true,
    allowed: ANY_NAME,
    checksOrigin: port === 'peer',
    rules: DEFAULT_RULES,
  };
  return openTls(plan, { dataDir: authority.folder, port, hosts: [] }, recordingLogger([]));
}

/** Opens a port, and connects to it as alice with TLS 1.2. */
async function connectTo(t: TestContext, port: 'client' | 'peer', revoked: readonly string[] = []) {
  const { table, seen } = testTable();
  const lines: LogLine[] = [];
  const logger = recordingLogger(lines);
  const options = { listenUrls: ['https://127.0.0.1:0'], tls: (await tlsOf(port, revoked)).server };
  const describeCluster = t.mock.fn(() => ClusterDescription.decode(Buffer.alloc(0)));
  const listener =
    port === 'client'
      ? await listenForClients({ ...options, table, logger, http() {}, maxRequestBytes: 1024 })
      : await openPeerPort({ logger }, { ...options, describeCluster });
  const socket = connect(Number(new URL(listener.addresses[0] as string).port), '127.0.0.1', {
    ca: authority.pem,
    cert: readFileSync(alice.cert),
    key: readFileSync(alice.key),
    maxVersion: 'TLSv1.2',
    ALPNProtocols: ['h2'],
  });
  t.after(() => socket.destroy());
  t.after(() => listener.close(0));
  await once(socket, 'secureConnect');
  socket.resume().on('error', () => socket.destroy());
  return { socket, seen, lines, describeCluster };
}

/**
 * Imitates a runtime that allows renegotiation: once the code that first reads alice's certificate
 * has yielded, her socket shows a server certificate for root.
 */
function forgeAfterFirstRead(t: TestContext): void {
  const read = Reflect.get(TLSSocket.prototype, 'getPeerCertificate');
  const forged = { subject: { CN: 'root' }, ext_key_usage: undefined, serialNumber: '01' };
  let isForged = false;
  t.mock.method(TLSSocket.prototype, 'getPeerCertificate', function (this: TLSSocket, all = false) {
    const certificate = read.call(this, all) as PeerCertificate | null;
    if (certificate?.subject.CN !== 'alice') return certificate;
    queueMicrotask(() => (isForged = true));
    return isForged ? { ...certificate, ...forged } : certificate;
  });
}

for (const port of ['client', 'peer'] as const) {
  test(`the ${port} port closes a connection that renegotiates`, async (t) => {
    const { socket } = await connectTo(t, port);
    // After the server's first frames, no data interrupt the second handshake.
    const client = new RawClient(socket);
    client.send(opening);
    await client.until(() => client.frames.some(({ flags }) => flags === ACK));
    const hasRenegotiated = await new Promise((resolve) => {
      socket.once('close', () => resolve(false)).renegotiate({}, (error) => resolve(!error));
    });
    assert.equal(hasRenegotiated, false);
    assert.doesNotMatch(
      String(socket.errored),
      /no renegotiation/,
      'an alert allows more attempts',
    );
  });

  test(`the ${port} port looks up the verified certificate in the revocation list`, async (t) => {
    forgeAfterFirstRead(t);
    const { socket, lines } = await connectTo(t, port, [alice.serial]);
    socket.write(opening);
    await until('the port has decided', () => lines.length > 0 || socket.bytesRead > 0);
    assert.match(JSON.stringify(lines), /certificate serial \w+ revoked/);
  });
}

test('the name of a client comes from the certificate that was verified', async (t) => {
  forgeAfterFirstRead(t);
  const { socket, seen } = await connectTo(t, 'client');
  socket.write(Buffer.concat([opening, callOf(1, ECHO)]));
  await until('the call has arrived', () => seen.contexts.length > 0);
  assert.equal(seen.contexts[0]?.peerCommonName, 'alice');
});

test('a client does not pass as a member with a certificate that was not verified', async (t) => {
  forgeAfterFirstRead(t);
  const { socket, lines, describeCluster } = await connectTo(t, 'peer');
  socket.write(Buffer.concat([opening, callOf(1, '/raftkv.raft.Raft/DescribeCluster')]));
  await until('the call has arrived', () => lines.length + describeCluster.mock.callCount() > 0);
  assert.match(JSON.stringify(lines), /only valid for clients/);
});
