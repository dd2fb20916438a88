import assert from 'node:assert/strict';
import { test } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import { Authority } from '../../unit/tls/certificates.js';
import { callOnce, Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';

test(
  'a member does not participate while its certificate is revoked',
  { timeout: TEST_TIMEOUT_MS },
  async (t) => {
    const authority = new Authority();
    t.after(() => authority.remove());
    const pairs = new Map(['m1', 'm2', 'm3'].map((name) => [name, authority.issue(name, {})]));
    const crl = authority.revoke('peers.crl', []);
    const cluster = await Cluster.start({
      program: 'raftkv',
      members: 3,
      peerScheme: 'https',
      argsOf: ({ name }) => [
        `--peer-cert-file=${pairs.get(name)!.cert}`,
        `--peer-key-file=${pairs.get(name)!.key}`,
        `--peer-trusted-ca-file=${authority.ca}`,
        // An attacker with a stolen key would not use the revocation list.
        ...(name === 'm3' ? [] : [`--peer-crl-file=${crl}`]),
      ],
    });
    t.after(() => cluster.destroy());
    const [first, second, revoked] = cluster.members as [
      MemberProcess,
      MemberProcess,
      MemberProcess,
    ];
    const key = Buffer.from('secret');
    const hasKey = async ({ clientPort }: MemberProcess): Promise<boolean> =>
      (await callOnce(clientPort, methods.range, { key, serializable: true }))['count'] === 1n;

    authority.revoke('peers.crl', [pairs.get('m3')!.serial]);
    for (const member of [first, second]) {
      await member.logs(/certificate serial \w+ revoked.*closed a connection/);
      await member.logs(/certificate serial \w+ revoked.*failed to connect to peer/);
    }
    await cluster.memberReady(first);
    await callOnce(first.clientPort, methods.put, { key });
    await second.until('it has the key', () => hasKey(second));
    await assert.rejects(callOnce(revoked.clientPort, methods.range, { key }, 1_000));
    assert.equal(await hasKey(revoked), false);

    authority.revoke('peers.crl', []);
    await revoked.until('it has the key', () => hasKey(revoked));
  },
);
