import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseBackupName } from '../../../src/backup/names.js';
import { buildOffer, NOTHING } from '../../../src/backup/restore/listing.js';
import type { Restorer } from '../../../src/backup/restore/offers.js';
import { silentLogger } from '../../../src/lib/logger.js';
import type { NewIdentity, Policy } from '../../../src/lifecycle/decision.js';
import { JoiningMember } from '../../../src/lifecycle/joining-member.js';
import { NO_ANSWER, survey } from '../../../src/lifecycle/survey.js';
import { SURVEY_BACKOFF } from '../../../src/lifecycle/survey-pacing.js';
import type { Replica } from '../../../src/rpc/generated/raftkv.join.js';
import { ClusterDescription } from '../../../src/rpc/generated/raftkv.raft.js';
import { SeededRandom } from '../../../src/testing/simulation/random.js';
import { ManualClock } from '../../support/manual-clock.js';
import { NO_CLUSTER } from '../transport/messages.js';

/** Replicas whose URLs are single letters. */
class Replicas {
  readonly clock = new ManualClock();
  readonly joiningMembers = new Map<string, JoiningMember>();
  readonly identities = new Map<string, NewIdentity>();
  /** What each replica discovers. */
  readonly views = new Map<string, string>();
  /** The answers of members that the test has made up. */
  readonly members = new Map<string, Replica>();
  readonly restorers = new Map<string, Restorer>();
  /** The replicas that are not self-managed. */
  readonly policies = new Map<string, Policy>();
  /** The file of each replica that has seen a cluster. */
  readonly files = new Map<string, Buffer>();
  /** The option of the replicas that start from now on. */
  lostClusters: string[] = [];
  readonly #reasons = new Map<string, string>();
  readonly silent = new Set<string>();
  /** A replica that has its identity is silent from then on, as if it had crashed. */
  crashesAtStart = '';
  /** Returns how long the next answer takes. Infinity means that it is lost. */
  delayMs = () => 0;
  readonly #random = new SeededRandom(1n);

  start(urls: string, view: string, allowsBootstrap = true): void {
    const selfManaged = {
      kind: 'selfManaged',
      voters: 3,
      allowsBootstrap,
      leavesOnStop: false,
    } as const;
    for (const url of urls) {
      this.views.set(url, view);
      const joining = new JoiningMember({
        peerURLs: [url],
        policy: () => this.policies.get(url) ?? selfManaged,
        settings: {
          name: url,
          zone: '',
          lostCluster: this.lostClusters,
          forceNewCluster: false,
          initialCorruptCheck: false,
          hasWalDir: false,
          listenMs: 0,
        },
        formerPeerUrls: [],
        signal: new AbortController().signal,
        clock: this.clock,
        firstRevision: () => 1_700_000_000_000_000,
        random: this.#random,
        logger: silentLogger,
        disk: {
          readFile: async () => this.files.get(url) ?? null,
          writeFile: async (_name, content) => void this.files.set(url, content),
        },
        onWait: async (reason) => void this.#reasons.set(url, reason),
        network: {
          discovery: () => ({
            discover: async () => [...(this.views.get(url) as string)],
            describe: async (other, timeoutMs = 0) => {
              const delayMs = this.delayMs();
              if (delayMs > 0) await this.clock.sleep(Math.min(delayMs, timeoutMs));
              if (delayMs > timeoutMs) throw new Error('timed out');
              return this.#describe(other);
            },
          }),
          describePeer: () => assert.fail('only members call their peers'),
          admit: () => Promise.reject(new Error('admission is refused')),
          hasNewAddress: async () => false,
        },
        restorer: this.restorers.get(url) ?? null,
      });
      this.joiningMembers.set(url, joining);
      void joining.run().then((identity) => {
        this.identities.set(url, identity);
        if (url === this.crashesAtStart) this.silent.add(url);
      });
    }
  }

  reasonOf(url: string): string {
    return this.#reasons.get(url) ?? '';
  }

  /** The replicas that have started a member. */
  get started(): string {
    return [...this.identities.keys()].sort().join('');
  }

  #describe(url: string): Replica {
    const member = this.members.get(url);
    if (member !== undefined) return member;
    const joining = this.joiningMembers.get(url);
    if (joining === undefined || this.silent.has(url)) throw new Error('silence');
    const identity = this.identities.get(url);
    if (identity === undefined) return joining.describe();
    const { memberId, clusterId, initialMembers: members, firstRevision = 0 } = identity;
    const cluster = { ...NO_CLUSTER, clusterId, memberId, members };
    return { ...NO_ANSWER, id: memberId, peerURLs: [url], cluster, leaderId: 0n, firstRevision };
  }
}

test('the first three of five replicas bootstrap one cluster together', async () => {
  const replicas = new Replicas();
  replicas.start('edcba', 'abcde');
  await replicas.clock.run(2_000);
  assert.equal(replicas.started, 'abc');
  const bootstrapper = replicas.identities.get('a') as NewIdentity;
  assert.equal(bootstrapper.firstRevision, 1_700_000_000_000_000);
  [...'abc'].forEach((url, index) => {
    const memberId = bootstrapper.initialMembers[index]?.id;
    assert.deepEqual(replicas.identities.get(url), { ...bootstrapper, memberId });
  });
  assert.match(replicas.reasonOf('d'), /^cluster \w+ is being bootstrapped by a, b, c;/);
});

test('replicas wait for a discovered address, no matter how long it does not respond', async () => {
  const replicas = new Replicas();
  replicas.start('abc', 'abcd');
  await replicas.clock.run(60_000);
  assert.equal(replicas.started, '');
  assert.equal(
    replicas.reasonOf('a'),
    'no answer from d: silence; a new cluster needs an answer from every discovered address',
  );
  replicas.start('d', 'abcd');
  await replicas.clock.run(2_000);
  assert.equal(replicas.started, 'abc');
});

const FIFTEEN = 'abcdefghijklmno';

test('15 replicas bootstrap although most answers take longer than the first timeout', async () => {
  const replicas = new Replicas();
  const random = new SeededRandom(1n);
  replicas.delayMs = () => random.real(1_500, 3_500);
  replicas.start(FIFTEEN, FIFTEEN);
  await replicas.clock.run(30_000);
  assert.equal(replicas.started, 'abc');
});

test('15 replicas bootstrap although some answers are lost', async () => {
  const replicas = new Replicas();
  const random = new SeededRandom(1n);
  replicas.delayMs = () => (random.chance(0.03) ? Infinity : 0);
  replicas.start(FIFTEEN, FIFTEEN);
  await replicas.clock.run(60_000);
  assert.equal(replicas.started, 'abc');
});

test('a replica withdraws its agreement when an address fails in two surveys', async () => {
  const replicas = new Replicas();
  replicas.start('a', 'ab');
  replicas.start('bc', 'abc');
  await replicas.clock.run(2_000);
  const proposal = () => replicas.joiningMembers.get('b')?.describe().proposal;
  assert.deepEqual(proposal(), ['a', 'b', 'c']);
  replicas.views.set('b', 'abcd');
  await replicas.clock.run(2 * SURVEY_BACKOFF.maxMs);
  assert.deepEqual(proposal(), []);
});

test('a replica surveys less often while a slow cluster has no leader', async () => {
  const replicas = new Replicas();
  const cluster = { ...NO_CLUSTER, isLeaderless: true };
  replicas.members.set('a', { ...NO_ANSWER, id: 1n, peerURLs: ['a'], cluster });
  let surveys = 0;
  replicas.delayMs = () => {
    surveys++;
    return 1_000;
  };
  replicas.start('b', 'a');
  await replicas.clock.run(19_000);
  assert.equal(surveys, 5);
});

test('a replica that was suspended during a survey soon surveys again', async () => {
  const replicas = new Replicas();
  const cluster = { ...NO_CLUSTER, isLeaderless: true };
  replicas.members.set('a', { ...NO_ANSWER, id: 1n, peerURLs: ['a'], cluster });
  const { clock } = replicas;
  let surveys = 0;
  replicas.delayMs = () => {
    if (++surveys === 1) clock.jump(600_000);
    return 0;
  };
  replicas.start('b', 'a');
  await clock.run(0);
  await clock.run(10_000);
  assert.ok(surveys > 1, 'the replica is still waiting');
});

test('a replica prefers the address of a member to one that forwards to it', async () => {
  const member = { ...NO_ANSWER, id: 1n, peerURLs: ['m'], cluster: undefined };
  const describe = async () => ({ ...member, leaderId: 0n, firstRevision: 0 });
  const { answers } = await survey({ discover: async () => [...'amz'], describe }, 2n, []);
  assert.deepEqual(
    answers.map(({ url }) => url),
    ['m'],
  );
});

test('replicas do not bootstrap a cluster if they are too few, or not allowed to', async () => {
  const replicas = new Replicas();
  replicas.start('ab', 'ab');
  replicas.start('cd', 'cde');
  replicas.start('e', 'cde', false);
  await replicas.clock.run(3_000);
  assert.equal(replicas.started, '');
  assert.match(replicas.reasonOf('a'), /needs 3 replicas, found 2 \(a, b\)/);
  assert.match(replicas.reasonOf('c'), /^e must agree/);
  assert.match(replicas.reasonOf('e'), /bootstrap is not allowed/);
});

test('two groups that share a replica do not bootstrap a cluster until they discover the same replicas', async () => {
  const replicas = new Replicas();
  replicas.start('ab', 'abe');
  replicas.start('cd', 'cde');
  replicas.start('e', 'abcde');
  await replicas.clock.run(3_000);
  assert.equal(replicas.started, '');
  for (const url of 'abcd') replicas.views.set(url, 'abcde');
  await replicas.clock.run(3_000);
  assert.equal(replicas.started, 'abc');
});

test('a bootstrapper that returns after a crash cannot count on replicas that have since joined another cluster', async () => {
  const replicas = new Replicas();
  replicas.crashesAtStart = 'a';
  replicas.start('abc', 'abc');
  await replicas.clock.run(3_000);
  assert.equal(replicas.started, 'a');

  for (const url of 'bc') replicas.views.set(url, 'bcd');
  replicas.start('d', 'bcd');
  await replicas.clock.run(3_000);
  assert.equal(replicas.started, 'abcd');
  const awaited = replicas.identities.get('a')?.initialMembers.map(({ id }) => id) ?? [];
  for (const url of 'bcd') {
    assert.ok(!awaited.includes(replicas.identities.get(url)?.memberId as bigint));
  }
});

test('a replica joins neither of two clusters, even if only their timelines differ', async () => {
  const replicas = new Replicas();
  const lead = (url: string, id: bigint, clusterId: bigint, timelineId: bigint) => {
    const timeline = { id: timelineId, origin: 0n, isOpen: false, ancestors: [] };
    const cluster = { ...NO_CLUSTER, clusterId, timeline, memberId: id };
    const answer = { ...NO_ANSWER, id, peerURLs: [url], cluster, leaderId: id };
    replicas.members.set(url, answer);
  };
  lead('a', 1n, 7n, 70n);
  lead('b', 2n, 7n, 70n);
  lead('c', 3n, 7n, 71n);
  lead('d', 4n, 8n, 70n);
  replicas.start('x', 'ab');
  replicas.start('y', 'ac');
  replicas.start('z', 'ad');
  await replicas.clock.run(100);
  assert.match(replicas.reasonOf('x'), /admission is refused/);
  for (const url of 'yz') assert.match(replicas.reasonOf(url), /belong to different clusters/);
});

test('replicas that have seen a cluster do not bootstrap until an operator declares that cluster lost', async () => {
  const replicas = new Replicas();
  const timeline = { id: 70n, origin: 0n, isOpen: false };
  const cluster = ClusterDescription.decode(ClusterDescription.encode({ clusterId: 7n, timeline }));
  replicas.members.set('m', { ...NO_ANSWER, id: 1n, peerURLs: ['m'], cluster });
  replicas.start('ab', 'abm');
  await replicas.clock.run(100);

  replicas.members.clear();
  for (const url of 'ab') replicas.views.set(url, 'abcde');
  replicas.lostClusters = ['8'];
  replicas.start('cde', 'abcde');
  await replicas.clock.run(3_000);
  assert.match(
    replicas.reasonOf('a'),
    /has seen cluster 7, .* with --lost-cluster 7 .*'lost-cluster': '7'/,
  );
  assert.equal(replicas.started, '');
  replicas.lostClusters = ['7'];
  replicas.start('f', 'abcdef');
  for (const url of 'abcde') replicas.views.set(url, 'abcdef');
  await replicas.clock.run(3_000);
  assert.equal(replicas.started, 'abc');
});

test('a new bootstrapper at the address of a crashed one gets other ids', async () => {
  const replicas = new Replicas();
  const initialIds = () => replicas.identities.get('a')?.initialMembers.map(({ id }) => id) ?? [];
  replicas.crashesAtStart = 'a';
  replicas.start('abc', 'abc');
  await replicas.clock.run(3_000);
  const former = initialIds();

  replicas.crashesAtStart = '';
  replicas.identities.clear();
  replicas.silent.clear();
  replicas.start('a', 'abc');
  await replicas.clock.run(3_000);
  assert.equal(replicas.started, 'abc');
  assert.equal(new Set([...former, ...initialIds()]).size, 6);
});

test('the replica with the newest intact backup bootstraps the cluster, and no other', async () => {
  const replicas = new Replicas();
  const attempts: string[] = [];
  const offerAt = (revision: number) =>
    buildOffer({ ...NOTHING, locations: [`n1-20260102T120000Z-c7-r${revision}.db`] });
  for (const [url, newest] of Object.entries({ b: 5, c: 6 })) {
    const restorer = {
      offer: offerAt(newest),
      refresh: async () => undefined,
      restore: async () => {
        const revision = parseBackupName(restorer.offer.backup?.location ?? '')?.revision;
        attempts.push(`${url}${revision}`);
        if (revision === 6) restorer.offer = offerAt(4);
        return revision !== 6;
      },
    };
    replicas.restorers.set(url, restorer);
  }
  replicas.crashesAtStart = 'b';
  replicas.start('abc', 'abc');
  await replicas.clock.run(10_000);
  assert.deepEqual(attempts, ['c6', 'b5']);
  assert.equal(replicas.started, 'b');
});

test('one static member restores a file, whenever it appears at each of them', async () => {
  const members = [...'abc'].map((url, n) => ({ id: BigInt(n + 1), name: url, peerURLs: [url] }));
  const missing = buildOffer(NOTHING, { ...NOTHING, problem: 'b.db does not exist' });
  const present = buildOffer(NOTHING, { ...NOTHING, locations: ['b.db'], isNamed: true });
  for (let seed = 1n; seed <= 60n; seed++) {
    const random = new SeededRandom(seed);
    const replicas = new Replicas();
    const { clock } = replicas;
    const attempts: string[] = [];
    replicas.delayMs = () => random.below(300);
    for (const { id: memberId, name } of members) {
      const bootstrap = { members, memberId, clusterId: 7n };
      replicas.policies.set(name, { kind: 'static', state: 'new', bootstrap });
      const appearsAt = clock.now() + random.below(2_000);
      const restorer = {
        offer: missing,
        refresh: async () => void (restorer.offer = clock.now() < appearsAt ? missing : present),
        async restore() {
          attempts.push(name);
          await clock.sleep(60_000);
          return true;
        },
      };
      replicas.restorers.set(name, restorer);
    }
    replicas.start('abc', 'abc');
    await clock.run(10_000);
    assert.equal(attempts.length, 1, `seed ${seed}: ${attempts.join()}`);
  }
});
