import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client.js';
import { RemoteClient } from '../../../src/etcd.js';
import { shell } from '../../support/programs.js';
import { loadBalancer } from '../../support/relay.js';
import { until } from '../../support/until.js';
import { isInstalled, MemberProcess, probe } from '../cluster/harness.js';
import { enterSandbox, type Host, Sandbox } from './sandbox.js';

/* A client has one endpoint for three members, and the member that it uses fails. */

const skip = isInstalled('raftkv') ? enterSandbox() : 'needs npm run build';
const hosts: Host[] = [];
const members: MemberProcess[] = [];

before(async () => {
  if (skip) return;
  const sandbox = await Sandbox.create();
  while (hosts.length < 3) hosts.push(await sandbox.addDualStackHost());
  sandbox.dns.records.set(
    'members',
    hosts.map(({ ipv4 }) => ipv4),
  );
  const all = hosts.map(({ link, ipv4 }) => `${link}=http://${ipv4}:2380`).join();
  for (const { link: name, ipv4, enter } of hosts) {
    const dataDir = join(sandbox.folder, name);
    const member = new MemberProcess(name, 2379, dataDir, 'raftkv', [
      `--name=${name}`,
      `--data-dir=${dataDir}`,
      `--initial-cluster=${all}`,
      `--listen-peer-urls=http://${ipv4}:2380`,
      `--initial-advertise-peer-urls=http://${ipv4}:2380`,
      `--listen-client-urls=http://${ipv4}:2379`,
      `--advertise-client-urls=http://${ipv4}:2379`,
    ]);
    members.push(member);
    member.start([], enter);
  }
});
after(() => Promise.all(members.map((member) => member.kill())));

async function blockPeers(verb: 'add' | 'delete'): Promise<void> {
  for (const { ipv4 } of hosts.slice(1)) {
    await shell(`${hosts[0]!.enter.join(' ')} ip route ${verb} blackhole ${ipv4}`);
  }
}

/** Each fault hits the first member, which is the one that a new client reaches. */
const FAULTS = {
  'is cut off from the others': { begin: () => blockPeers('add'), end: () => blockPeers('delete') },
  freezes: { begin: async () => members[0]!.pause(), end: async () => members[0]!.resume() },
};

for (const [fault, { begin, end }] of Object.entries(FAULTS)) {
  for (const kind of ['a name with three addresses', 'a load balancer']) {
    test(
      `keeps a lock and a mirror behind ${kind} when its member ${fault}`,
      { skip },
      async (t) => {
        const [first = '', ...others] = hosts.map(({ ipv4 }) => `${ipv4}:2379`);
        for (const endpoint of [first, ...others]) {
          await until(
            'it is ready',
            async () => (await probe(`http://${endpoint}/readyz`)).status === 200,
          );
        }
        // The second connection reaches the failed member again.
        const balancer = await loadBalancer([first, first, ...others]);
        const endpoint = kind === 'a load balancer' ? balancer.endpoint : 'members:2379';
        const coordinator = await connect({ endpoints: [endpoint] });
        const other = new RemoteClient({ endpoints: others });
        const lock = await coordinator.lock(t.name);
        const mirror = await coordinator.mirror('key', { staleAfterMs: Infinity });
        t.after(async () => {
          await end();
          await lock.release();
          await coordinator.close();
          other.close();
          balancer.close();
        });

        await begin();
        await sleep(lock.lease.ttlMs);
        lock.throwIfLost();
        await coordinator.put('key', t.name);
        await until('the mirror has the write', () => mirror.get('key') === t.name);
        assert.equal((await other.get(lock.key)).count, 1);
      },
    );
  }
}
