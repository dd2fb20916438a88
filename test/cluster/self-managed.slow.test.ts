import assert from 'node:assert/strict';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { Authority } from '../tls/certificates.js';
import { methods } from '../wire/etcd-messages.js';
import { callOnce, isInstalled, TEST_TIMEOUT_MS } from './harness.js';
import { freePort } from './ports.js';
import { Increments, type Replica, Replicas } from './replicas.js';

type Three = [Replica, Replica, Replica];

const options = { timeout: TEST_TIMEOUT_MS, skip: !isInstalled('raftkv') && 'needs npm run build' };

/** A test that shows the logs of its replicas when it fails. */
function scenario(
  title: string,
  flags: readonly string[],
  run: (replicas: Replicas, t: TestContext) => Promise<void>,
): void {
  test(title, options, async (t) => {
    const replicas = await Replicas.prepare(t, flags);
    await run(replicas, t).catch((thrown: unknown) => {
      throw new Error(`${String(thrown)}\nAll replicas:\n${replicas.log}`, { cause: thrown });
    });
  });
}

async function loseVolume(replica: Replica): Promise<void> {
  await replica.kill();
  rmSync(replica.dataDir, { recursive: true });
}

scenario('replicas with lasting directories need no manual step', [], async (replicas, t) => {
  const founders = await replicas.add(3);
  const clients = await Increments.start(t, replicas);

  await clients.during('3 to 7', () => replicas.add(4));
  await replicas.hasVoters(3);
  // All three voters are among those that stop.
  await clients.during('7 to 3', () => replicas.remove([...founders, replicas.all[3] as Replica]));
  await replicas.hasVoters(3);

  await clients.during('kill -9 of the leader, and a new replica', async () => {
    const leader = await replicas.leader();
    await leader.kill();
    replicas.all = replicas.all.filter((replica) => replica !== leader);
    await replicas.add(1);
    await replicas.hasVoters(3);
  });

  await clients.during('one lost volume', async () => {
    const leader = await replicas.leader();
    const { id } = await leader.status();
    await loseVolume(leader);
    await replicas.run([leader]);
    assert.notEqual((await leader.status()).id, id);
    await replicas.hasVoters(3);
  });

  await clients.during('member remove of a running replica', async () => {
    const leader = await replicas.leader();
    const removed = replicas.all.find((replica) => replica !== leader) as Replica;
    const { id } = await removed.status();
    await callOnce(leader.clientPort, methods.memberRemove, { ID: id });
    await removed.logs(/set the data aside/);
    await removed.ready();
    assert.notEqual((await removed.status()).id, id);
    assert.ok(existsSync(join(removed.dataDir, 'set-aside', 'member.meta')));
    await replicas.hasVoters(3);
  });
  await clients.verify();
});

scenario(
  'replicas with temporary directories are deployed and scaled',
  ['--leave-on-stop'],
  async (replicas, t) => {
    await replicas.add(3);
    const clients = await Increments.start(t, replicas);

    await clients.during('a deploy with a spare replica', async () => {
      for (const old of [...replicas.all]) {
        await replicas.add(1);
        await replicas.remove([old]);
      }
    });
    await replicas.hasVoters(3);

    await clients.during('a deploy without a spare replica', async () => {
      for (const old of [...replicas.all]) {
        await replicas.remove([old]);
        await replicas.add(1);
      }
    });
    await replicas.hasVoters(3);

    await clients.during('blue/green', async () => {
      const blue = [...replicas.all];
      await replicas.add(3);
      await replicas.remove(blue);
    });
    await replicas.hasVoters(3);

    await clients.during('3 to 1', () => replicas.remove(replicas.all.slice(1)));
    await replicas.hasVoters(1);
    await clients.during('1 to 3', () => replicas.add(2));
    await replicas.hasVoters(3);
    await clients.verify();
  },
);

scenario(
  'a fixed cluster changes over, and then survives new addresses',
  [],
  async (replicas, t) => {
    const all = (await replicas.create(3)) as Three;
    const initialCluster = all.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    for (const replica of all) {
      replica.start([
        `--initial-cluster=${initialCluster}`,
        `--listen-peer-urls=${replica.peerUrl}`,
      ]);
    }
    await Promise.all(all.map((replica) => replica.ready()));
    const idsOfAll = () => Promise.all(all.map(async (replica) => (await replica.status()).id));
    const ids = await idsOfAll();
    const clients = await Increments.start(t, replicas);

    await clients.during('a rolling restart with --join and new addresses', async () => {
      for (const replica of all) {
        assert.equal(await replica.terminate(), 0);
        replica.peerPort = await freePort();
        await replicas.run([replica]);
      }
    });
    await replicas.hasVoters(3);

    await clients.during(
      'a restart of all, two of them with the address of the other',
      async () => {
        await Promise.all(all.map((replica) => replica.kill()));
        const [a, b, c] = all;
        [a.peerPort, b.peerPort, c.peerPort] = [b.peerPort, a.peerPort, await freePort()];
        await replicas.run(all);
      },
    );
    await replicas.hasVoters(3);
    assert.deepEqual(await idsOfAll(), ids);

    await clients.during('a replacement', async () => {
      await replicas.add(1);
      await replicas.remove([all[0]]);
    });
    await replicas.hasVoters(3);
    await clients.verify();
  },
);

scenario(
  'after two lost volumes of three nothing is served until the repair',
  [],
  async (replicas) => {
    const [survivor, ...lost] = (await replicas.add(3)) as Three;
    await callOnce(survivor.clientPort, methods.put, { key: 'kept', value: 'yes' });

    await Promise.all(lost.map(loseVolume));
    for (const replica of lost) replicas.start(replica);
    for (const replica of lost) {
      await replica.logs(/2 of its 3 voters are missing \(r2, r3\).*--force-new-cluster/);
      assert.equal((await replica.probe('/livez')).status, 200);
      const { status, text } = await replica.probe('/readyz');
      assert.equal(status, 503);
      assert.match(text, /waiting to join a cluster: cluster \w+ has no leader/);
      assert.ok(!existsSync(join(replica.dataDir, 'member.meta')));
    }
    await survivor.logs(/--force-new-cluster/);
    await assert.rejects(callOnce(survivor.clientPort, methods.range, { key: 'kept' }, 500));

    assert.equal(await survivor.terminate(), 0);
    replicas.start(survivor, ['--force-new-cluster']);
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

    await waiting.logs(
      new RegExp(`no answer from ${stranger.peerUrl}: .*does not accept the secret`),
    );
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
    const start = (replica: Replica, advertisedHost: string, scheme = 'https') =>
      replicas.start(replica, [
        `--join=https://localhost:${(replicas.all[0] as Replica).peerPort}`,
        `--listen-peer-urls=${scheme}://${replica.address}`,
        `--initial-advertise-peer-urls=${scheme}://${advertisedHost}:${replica.peerPort}`,
        '--peer-secret-file=',
        `--peer-cert-file=${cert}`,
        `--peer-key-file=${key}`,
        `--peer-trusted-ca-file=${authority.ca}`,
      ]);
    const [founder, joiner, impostor] = (await replicas.create(3)) as Three;
    const [withoutTls] = (await replicas.create(1)) as [Replica];
    start(founder, 'localhost');
    await founder.ready();
    start(joiner, 'localhost');
    start(impostor, '127.0.0.1');
    start(withoutTls, '127.0.0.1', 'http');

    await joiner.ready();
    await impostor.logs(/has not added this replica: .*its certificate is not for 127\.0\.0\.1/);
    await withoutTls.logs(/has not added this replica|joining a cluster/);
    assert.match(withoutTls.log, /has not added this replica: .*without TLS/);
    const { members } = await callOnce(founder.clientPort, methods.memberList, {});
    assert.equal((members as unknown[]).length, 2);
  },
);
