import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { Authority } from '../../unit/tls/certificates.js';
import { callOnce } from './harness.js';
import { loseVolume, type Replica, Replicas, scenario, type Three } from './replicas.js';

scenario(
  'after two lost volumes of three nothing is served until the repair',
  [],
  async (replicas) => {
    const [survivor, ...lost] = (await replicas.add(3)) as Three;
    await callOnce(survivor.clientPort, methods.put, { key: 'kept', value: 'yes' });

    await Promise.all(lost.map(loseVolume));
    for (const replica of lost) replicas.start(replica);
    for (const replica of lost) {
      await replica.logs(/2 of its 3 voters are missing \(r2, r3\).*raftkv repair/);
      assert.equal((await replica.probe('/livez')).status, 200);
      const { status, text } = await replica.probe('/readyz');
      assert.equal(status, 503);
      assert.match(text, /waiting to join a cluster: cluster \w+ has no leader/);
      assert.ok(!existsSync(join(replica.dataDir, 'member.meta')));
    }
    await survivor.logs(/raftkv repair/);
    await assert.rejects(callOnce(survivor.clientPort, methods.range, { key: 'kept' }, 500));
    const { stdout } = await raftkv(['status', `--endpoints=127.0.0.1:${survivor.clientPort}`]);
    assert.match(stdout, /^r2: .*waiting to join a cluster: cluster \w+ has no leader/m);

    const repair = await raftkv([
      'repair',
      '--yes',
      `--endpoints=127.0.0.1:${survivor.clientPort}`,
    ]);
    assert.equal(repair.code, 0, repair.stderr);
    await Promise.all(replicas.all.map((replica) => replica.ready()));
    await replicas.hasVoters(3);
    for (const { clientPort } of lost) {
      assert.equal((await callOnce(clientPort, methods.range, { key: 'kept' }))['count'], 1n);
    }
  },
);

scenario(
  'replicas wait for one with another secret, and stop at SIGTERM',
  ['--voters=1'],
  async (replicas, t) => {
    const strangers = await Replicas.prepare(t);
    const [waiting, stranger] = (await replicas.create(2)) as [Replica, Replica];
    replicas.start(waiting);
    replicas.start(stranger, [`--peer-secret-file=${join(strangers.directory, 'secret')}`]);

    await waiting.logs(new RegExp(`no answer from ${stranger.peerUrl}: .*uses another secret`));
    assert.equal((await waiting.probe('/livez')).status, 200);
    assert.equal((await waiting.probe('/readyz')).status, 503);
    await replicas.remove([waiting, stranger]);
    assert.match(waiting.log, /stopped before the member started/);
    assert.ok(!existsSync(join(waiting.dataDir, 'member.meta')));
  },
);

scenario(
  'with certificates, only a replica that can be a member joins',
  ['--voters=1'],
  async (replicas, t) => {
    const authority = new Authority();
    t.after(() => authority.remove());
    // Valid for the name in --join, not for the address that it resolves to.
    const { cert, key } = authority.issue('peer', { hosts: ['localhost'] });
    const start = (replica: Replica, advertisedHost: string, scheme = 'https') => {
      const flags = [
        `--listen-peer-urls=${scheme}://${replica.address}`,
        `--initial-advertise-peer-urls=${scheme}://${advertisedHost}:${replica.peerPort}`,
        `--peer-cert-file=${cert}`,
        `--peer-key-file=${key}`,
        `--peer-trusted-ca-file=${authority.ca}`,
      ];
      replicas.start(replica, flags, `https://localhost:${(replicas.all[0] as Replica).peerPort}`);
    };
    const create = (count: number) => replicas.create(count, { hasSecret: false });
    const [bootstrapper, joiner, impostor] = (await create(3)) as Three;
    const [withoutTls] = (await create(1)) as [Replica];
    start(bootstrapper, 'localhost');
    await bootstrapper.ready();
    start(joiner, 'localhost');
    start(impostor, '127.0.0.1');
    start(withoutTls, 'localhost', 'http');

    await joiner.ready();
    await impostor.logs(/did not add this replica: .*DNS:localhost, expected 127\.0\.0\.1/);
    await withoutTls.logs(/did not add this replica|joining a cluster/);
    assert.match(withoutTls.log, /did not add this replica: .*without TLS/);
    const { members } = await callOnce(bootstrapper.clientPort, methods.memberList, {});
    assert.equal((members as unknown[]).length, 2);
  },
);
