import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { formatId } from '../../../src/lib/ids.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { Replica } from '../../../src/rpc/generated/raftkv.join.js';
import { requestAdmission } from '../../../src/transport/join.js';
import { openPeerPort } from '../../../src/transport/server.js';
import { serve } from '../../compatibility/fixtures.js';
import { freePort } from '../../system/cluster/ports.js';
import { temporaryDirectory } from '../storage/fixtures.js';

const freeUrl = async () => `http://127.0.0.1:${await freePort()}`;

/** Starts a peer port at which a replica with this id answers. Returns its URL. */
async function urlOfReplica(t: TestContext, id: bigint): Promise<string> {
  const url = await freeUrl();
  const join = {
    describe: () => Replica.decode(Replica.encode({ id, peerURLs: [url] })),
    admit: () => Promise.reject(new Error('it is no member')),
  };
  const server = await openPeerPort(
    { logger: silentLogger, secret: null },
    { listenUrls: [url], tls: null, maxConnections: 10, join },
  );
  t.after(() => server.close());
  return url;
}

test('a member admits a replica only if that replica answers at each of its URLs', async (t) => {
  t.after(() => server.stop());
  const url = await freeUrl();
  const server = await serve([
    `--data-dir=${await temporaryDirectory(t)}`,
    `--listen-peer-urls=${url}`,
    `--join=${url}`,
    '--voters=1',
    '--unsafe-no-fsync',
  ]);
  const admit = (...peerURLs: string[]) =>
    requestAdmission({ url, timeoutMs: 60_000, signal: t.signal }, { id: 7n, peerURLs });
  const [own, foreign] = [await urlOfReplica(t, 7n), await urlOfReplica(t, 8n)];

  const refusal = new RegExp(`${formatId(8n)}, answers at ${foreign}`);
  await assert.rejects(admit(foreign), refusal);
  await assert.rejects(admit(own, foreign), refusal);
  await assert.rejects(admit(await freeUrl()), /the replica cannot be reached at/);
  await assert.rejects(admit(), /its peer URLs are not valid/);
  assert.equal(server.member.members().length, 1);

  const { members } = await admit(own);
  assert.deepEqual(members.find(({ id }) => id === 7n)?.peerURLs, [own]);
});
