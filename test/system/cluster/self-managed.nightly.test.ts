import assert from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { methods } from '../../support/wire/etcd-messages.js';
import type { Decoded } from '../../support/wire/protobuf.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { callOnce } from './harness.js';
import { freePort } from './ports.js';
import { loseVolume, type Replica, scenario, type Three } from './replicas.js';

scenario(
  'replicas with persistent directories need no manual intervention',
  [],
  async (replicas) => {
    const initialMembers = await replicas.add(3);
    for (const { clientPort } of initialMembers) {
      const { header } = await callOnce(clientPort, methods.range, { key: 'any', revision: 1n });
      assert.equal((header as Decoded)['revision'], 1n);
    }
    const clients = await replicas.startIncrements();

    await clients.during('3 to 7', () => replicas.add(4));
    await replicas.hasVoters(3);
    for (const { peerUrl } of replicas.all.slice(3)) {
      const lines = initialMembers.flatMap(({ log }) => log.split('\n'));
      const warnings = lines.filter((line) => line.includes('failed to connect to peer'));
      assert.deepEqual(
        warnings.filter((line) => line.includes(peerUrl)),
        [],
      );
    }
    // All three voters are among those that stop.
    await clients.during('7 to 3', () =>
      replicas.remove([...initialMembers, replicas.all[3] as Replica]),
    );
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
      await removed.logs(/moved the data aside/);
      await removed.ready();
      assert.notEqual((await removed.status()).id, id);
      assert.ok(existsSync(join(removed.dataDir, 'set-aside', 'member.meta')));
      await replicas.hasVoters(3);
    });
    await clients.verify();
  },
);

scenario(
  'replicas with temporary directories are deployed and scaled',
  ['--leave-on-stop'],
  async (replicas) => {
    await replicas.add(3);
    const clients = await replicas.startIncrements();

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
  'a static cluster becomes self-managed, and then survives address changes',
  [],
  async (replicas) => {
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
    const clients = await replicas.startIncrements();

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
  'a replica warns of members that its --join lacks, and reads --join and --voters again',
  ['--heartbeat-interval=50', '--election-timeout=400'],
  async (replicas) => {
    const [first] = (await replicas.create(1)) as Three;
    const file = join(replicas.directory, 'first.yaml');
    const configure = (voters: number) => {
      const addresses = replicas.all.map(({ address }) => address).join();
      writeFileSync(file, `join: "${addresses}"\nvoters: ${voters}\n`);
    };
    configure(1);
    first.start([`--config-file=${file}`, `--listen-peer-urls=${first.peerUrl}`]);
    await first.ready();
    await replicas.add(2);
    const warns = async () => {
      const { stdout } = await raftkv(['status', `--endpoints=127.0.0.1:${first.clientPort}`]);
      return stdout.includes('r1: cannot find r2 through its --join');
    };
    await first.until('warns', warns);

    writeFileSync(file, 'join: [');
    await first.logs(/failed to reload --join and --voters/);
    configure(3);
    await replicas.hasVoters(3);
    await first.until('warns no more', async () => !(await warns()));
  },
);
