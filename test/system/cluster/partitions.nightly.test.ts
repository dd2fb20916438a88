/*
 * etcd's Go clients must leave a member that is cut off, whichever way they log in.
 * CLUSTER_PROGRAM=etcd runs the same test against etcd.
 */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { test } from 'node:test';
import { startGo } from '../../../bench/steady.js';
import { type Faults, Testbed } from '../../checkers/testbed.js';
import { missing } from '../../support/programs.js';
import { Authority } from '../../unit/tls/certificates.js';
import { type Place, program, TEST_TIMEOUT_MS } from './harness.js';
import { enableAuth, LOGIN } from './restarts.js';

/** Longer than the leases, which last 20 s. */
const PARTITION_MS = 30_000;
const OUTAGE_MS = 8_000;
const MAX_SILENCE_MS = 15_000;

const authority = new Authority();
const server = authority.issue('server', { commonName: 'member', hosts: ['127.0.0.2'] });
const client = authority.issue('client', { commonName: LOGIN.username, usages: ['client'] });
const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const signingKey = authority.write('jwt.key', privateKey.export({ type: 'pkcs1', format: 'pem' }));

interface Login {
  readonly clientFlags: readonly string[];
  readonly memberFlags?: (place: Place) => readonly string[];
  readonly endpointOf?: (clientPort: number) => string;
}

/** The test itself needs a port without TLS, so TLS gets the same port of another address. */
const tlsUrl = (clientPort: number) => `https://127.0.0.2:${clientPort}`;

const LOGINS: Record<string, Login> = {
  'no login': { clientFlags: [] },
  'a password and simple tokens': { clientFlags: [`--password=${LOGIN.password}`] },
  'a password and JSON Web Tokens': {
    clientFlags: [`--password=${LOGIN.password}`],
    memberFlags: () => [`--auth-token=jwt,sign-method=RS256,priv-key=${signingKey}`],
  },
  'a certificate': {
    clientFlags: [`--cacert=${authority.ca}`, `--cert=${client.cert}`, `--key=${client.key}`],
    memberFlags: ({ client: port }) => [
      `--listen-client-urls=http://127.0.0.1:${port},${tlsUrl(port)}`,
      `--cert-file=${server.cert}`,
      `--key-file=${server.key}`,
      `--trusted-ca-file=${authority.ca}`,
      '--client-cert-auth',
    ],
    endpointOf: tlsUrl,
  },
};

function faultsOf(testbed: Testbed): Faults {
  const { cluster, network } = testbed;
  return {
    'a follower is cut off': async () => network.cutOff(await testbed.follower(), PARTITION_MS),
    'the leader is cut off': async () => network.cutOff(await testbed.leader(), PARTITION_MS),
    'the leader is killed': async () => testbed.restart([await testbed.leader()], 'SIGKILL'),
    'all links are cut': async () => {
      await Promise.all(cluster.members.map((member) => network.cutOff(member, OUTAGE_MS)));
    },
  };
}

const options = {
  timeout: TEST_TIMEOUT_MS,
  skip: missing('go') || (process.platform !== 'linux' && 'needs Linux to cut the network'),
};

for (const [name, login] of Object.entries(LOGINS)) {
  const { clientFlags, memberFlags, endpointOf = (port) => `127.0.0.1:${port}` } = login;
  const argsOf = (place: Place) => ['--bcrypt-cost=4', ...(memberFlags?.(place) ?? [])];
  const shape = { program, members: 3, bootstrap: 'static', delayMs: 0, argsOf } as const;

  test(`Go clients with ${name} keep their leases and watches`, options, (t) =>
    Testbed.run(shape, async (testbed) => {
      const { cluster } = testbed;
      if (clientFlags.length > 0) await enableAuth(await testbed.leader());
      const endpoints = cluster.members.map(({ clientPort }) => endpointOf(clientPort));
      const go = await startGo(cluster, 'partitions', [...clientFlags, ...endpoints]);
      for (const [fault, cause] of Object.entries(faultsOf(testbed))) {
        await t.test(fault, async (t) => {
          await cause();
          await testbed.recovered();
          go.stdin.write('\n');
          const report = await go.nextLine();
          t.diagnostic(report);
          const { lostLeases, longestSilenceMs } = JSON.parse(report) as Record<string, number>;
          assert.equal(lostLeases, 0, report);
          assert.ok(Number(longestSilenceMs) < MAX_SILENCE_MS, report);
        });
      }
    }),
  );
}
