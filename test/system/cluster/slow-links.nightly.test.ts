import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Relay } from '../../support/relay.js';
import { methods } from '../../support/wire/etcd-messages.js';
import type { Decoded } from '../../support/wire/protobuf.js';
import {
  callOnce,
  Cluster,
  isInstalled,
  type MemberProcess,
  program,
  TEST_TIMEOUT_MS,
} from './harness.js';
import { freePort } from './ports.js';

const NAMES = ['m1', 'm2', 'm3'];
const MB = 1_000_000;
/** Long, so that a busy machine causes no election. */
const ELECTION_TIMEOUT_MS = 2_000;
/** A value of 1 MB takes longer than an election timeout. */
const SLOW = 0.3 * MB;
const options = {
  timeout: TEST_TIMEOUT_MS,
  skip: !isInstalled(program) && 'build it first: npm run build',
};

/** Three members that connect to each other over links. */
async function clusterOverLinks(t: TestContext) {
  const links = new Map<string, Relay>();
  for (const name of NAMES) links.set(name, new Relay(0, await freePort()));
  const urlOf = (name: string): string => `http://127.0.0.1:${links.get(name)?.port}`;
  t.after(() => links.forEach((link) => link.close()));
  const cluster = await Cluster.prepare({
    program,
    members: NAMES.length,
    electionTimeoutMs: ELECTION_TIMEOUT_MS,
    argsOf: ({ name, peer }) => {
      (links.get(name) as Relay).target = peer;
      const initialCluster = NAMES.map((memberName) => `${memberName}=${urlOf(memberName)}`).join();
      return ['--initial-advertise-peer-urls', urlOf(name), '--initial-cluster', initialCluster];
    },
  });
  t.after(() => cluster.destroy());
  for (const link of links.values()) await link.open();
  for (const member of cluster.members) member.start();
  await cluster.ready();
  return { cluster, links };
}

function toStatus(member: MemberProcess): Promise<Decoded> {
  return callOnce(member.clientPort, methods.status, {});
}

async function termOf(member: MemberProcess): Promise<bigint> {
  return (await toStatus(member))['raftTerm'] as bigint;
}

function put(member: MemberProcess, key: string, value = Buffer.from('v')): Promise<Decoded> {
  return callOnce(member.clientPort, methods.put, { key, value }, 60_000);
}

/** What the leader has sent to the member with this id. */
async function sentBytes(leader: MemberProcess, id: bigint): Promise<number> {
  const text = await (await fetch(`http://127.0.0.1:${leader.clientPort}/metrics`)).text();
  const pattern = new RegExp(
    `^etcd_network_peer_sent_bytes_total\\{To="${id.toString(16)}"\\} (\\S+)`,
    'm',
  );
  return Number(pattern.exec(text)?.[1]);
}

test(
  'all members serve while nobody can connect to the leader, which still reaches the others',
  options,
  async (t) => {
    const { cluster, links } = await clusterOverLinks(t);
    const leader = await cluster.leader();
    const term = await termOf(leader);
    links.get(leader.name)?.close();
    for (let round = 0; round < 10; round++) {
      for (const member of cluster.members) {
        await put(member, `from ${member.name}`, Buffer.from(String(round)));
        const { kvs } = await callOnce(
          member.clientPort,
          methods.range,
          { key: `from ${member.name}` },
          60_000,
        );
        assert.equal(((kvs as Decoded[])[0]?.['value'] as Buffer).toString(), String(round));
      }
    }
    assert.equal(await termOf(leader), term, 'there was an election');
  },
);

test('large values over slow links cause no election', options, async (t) => {
  const { cluster, links } = await clusterOverLinks(t);
  const leader = await cluster.leader();
  const [follower] = await cluster.followers();
  const term = await termOf(leader);
  for (const link of links.values()) link.bytesPerSecond = SLOW;
  for (let round = 0; round < 2; round++) {
    for (const member of [leader, follower as MemberProcess]) {
      await put(member, 'large', Buffer.alloc(MB, round));
    }
  }
  assert.equal(await termOf(leader), term, 'there was an election');
});

test(
  'a follower catches up over a slow link, and is sent each entry about once',
  options,
  async (t) => {
    const { cluster, links } = await clusterOverLinks(t);
    const leader = await cluster.leader();
    const [late, other] = (await cluster.followers()) as [MemberProcess, MemberProcess];
    const term = await termOf(leader);
    const id = ((await toStatus(late))['header'] as Decoded)['member_id'] as bigint;
    await late.kill();
    const count = 3;
    for (let written = 0; written < count; written++) {
      await put(other, `key ${written}`, Buffer.alloc(MB, written));
    }
    const before = await sentBytes(leader, id);
    (links.get(late.name) as Relay).bytesPerSecond = SLOW;
    late.start();
    await late.until('has caught up', async () => {
      const sent = (await sentBytes(leader, id)) - before;
      assert.ok(sent < 2 * count * MB, `${sent} bytes were sent to the follower`);
      const found = await callOnce(late.clientPort, methods.range, {
        key: `key ${count - 1}`,
        serializable: true,
      }).catch(() => null);
      return (found?.['kvs'] as Decoded[] | undefined)?.length === 1;
    });
    assert.equal(await termOf(leader), term, 'there was an election');
  },
);

test(
  'a change of users takes effect immediately, even at a member that learns of it late',
  options,
  async (t) => {
    const { cluster, links } = await clusterOverLinks(t);
    const leader = await cluster.leader();
    const [follower, other] = (await cluster.followers()) as [MemberProcess, MemberProcess];
    async function post({ clientPort }: MemberProcess, path: string, body: object, token?: string) {
      const response = await fetch(`http://127.0.0.1:${clientPort}/v3/${path}`, {
        method: 'POST',
        body: JSON.stringify(body),
        headers: token === undefined ? {} : { authorization: token },
      });
      return (await response.json()) as { error?: string; token?: string };
    }
    async function succeeds(...request: Parameters<typeof post>) {
      const { error, token } = await post(...request);
      assert.equal(error, undefined);
      return token;
    }
    async function logIn(name: string) {
      const token = await succeeds(leader, 'auth/authenticate', { name, password: name });
      for (const member of cluster.members) await succeeds(member, 'auth/user/list', {}, token);
      return token;
    }
    const addMember = async (token?: string) => {
      const learner = { peerURLs: ['http://127.0.0.1:1'], isLearner: true };
      return (await post(leader, 'cluster/member/add', learner, token)).error ?? 'added';
    };
    for (const name of ['root', 'alice', 'bob']) {
      await succeeds(leader, 'auth/user/add', { name, password: name });
      await succeeds(leader, 'auth/user/grant', { user: name, role: 'root' });
    }
    for (const link of links.values()) link.delayMs = 100;

    await succeeds(follower, 'auth/enable', {});
    assert.match(await addMember(), /user name is empty/);

    const [root, alice, bob] = await Promise.all(['root', 'alice', 'bob'].map(logIn));
    await succeeds(follower, 'auth/user/revoke', { name: 'alice', role: 'root' }, root);
    assert.match(await addMember(alice), /permission denied/);

    (links.get(leader.name) as Relay).delayMs = 0;
    (links.get(follower.name) as Relay).delayMs = 0;
    (links.get(other.name) as Relay).delayMs = 500;
    await succeeds(leader, 'auth/user/changepw', { name: 'bob', password: 'new' }, root);
    const { error = 'read' } = await post(other, 'kv/range', { key: 'a2V5' }, bob);
    assert.match(error, /auth store is old|invalid auth token/);
  },
);
