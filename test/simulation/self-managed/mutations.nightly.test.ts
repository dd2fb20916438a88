import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SEEN_CLUSTER_FILE } from '../../../src/lifecycle/set-aside.js';
import type { Discovery } from '../../../src/lifecycle/survey.js';
import { Member } from '../../../src/member/member.js';
import { override, raftOf } from '../inspect.js';
import { type InvariantName, InvariantViolation } from '../violation.js';
import { setVoters } from './faults.js';
import { calm, type Profile } from './profile.js';
import type { Replica } from './replica.js';
import { runSelfManagedSeed } from './run-seed.js';
import { mutateDiscovery, World, type WorldOptions } from './world.js';

/** A mistake in the rules, built in from outside. */
interface Mutation extends Pick<WorldOptions, 'mutate' | 'mutatePorts'> {
  /** Continues "the simulator detects". */
  readonly name: string;
  readonly violates: InvariantName;
  /** Conditions in which many seeds show the mistake. */
  readonly profile: Partial<Profile>;
}

const MAX_SEEDS = 30;

const mutations: readonly Mutation[] = [
  {
    name: 'a bootstrap although a discovered address does not answer',
    violates: 'one cluster',
    profile: { voters: 1, faults: { isolation: 300 } },
    mutatePorts: mutateDiscovery(ignoreSilent),
  },
  {
    name: 'a bootstrap beside a cluster that has lost its majority',
    violates: 'one cluster',
    profile: { voters: 1, faults: { 'lost disk': 2_000 }, isReckless: true },
    mutatePorts: ignoringCallers(mutateDiscovery(ignoreLeaderless)),
  },
  {
    name: 'a replica that forgets the cluster that it has seen',
    violates: 'one cluster',
    profile: {
      voters: 1,
      faults: { 'lost disk': 2_000, 'hidden addresses': 100 },
      isReckless: true,
    },
    mutatePorts: ignoringCallers(
      mutateDiscovery(({ discover }, replica) => ({
        discover: () => discover().finally(() => replica.volume.files.delete(SEEN_CLUSTER_FILE)),
      })),
    ),
  },
  {
    name: 'a bootstrap at a revision that does not come from the clock',
    violates: 'rising revisions',
    profile: { isTemporary: true, faults: { 'power failure of all': 2_000 }, isReckless: true },
    mutatePorts: (ports) => ({ ...ports, firstRevision: () => 2 }),
  },
  {
    name: 'a voter that stops without a hand-over',
    violates: 'live majority',
    profile: { replicas: 5, deploys: ['blue and green'] },
    mutate: (member) => (member.selfManagement.handOver = async () => undefined),
  },
  {
    name: 'a leader that considers unresponsive members alive',
    violates: 'live majority',
    profile: { replicas: 6, faults: { death: 700 }, deploys: ['rolling restart'] },
    mutate(member) {
      const health = {
        isHealthy: true,
        stalledMs: 0,
        silentMs: 0,
        behindMs: 0,
        storedIndex: Infinity,
      };
      member.consensus.memberHealth = () => health;
    },
  },
  {
    name: 'a leader that calls a cluster healthy because heartbeats are answered',
    violates: 'health',
    profile: { afflictions: ['hanging disk'], faultsMs: 1_500 },
    mutate: trustHeartbeats,
  },
  {
    name: 'a leader that follows its own --voters',
    violates: 'number of voters',
    profile: { faults: { 'restart with another --voters': 2_000, 'crash of the leader': 1_000 } },
    mutate(member) {
      const { voters } = member.options.selfManagement ?? { voters: 0 };
      const settings = { voters, agreedVotersOption: voters };
      Object.defineProperty(Member.inspect(member).context.kv(), 'settings', { value: settings });
    },
  },
  {
    name: 'a leader that ignores zones',
    violates: 'all voters',
    profile: { zones: ['a', 'b', 'c'], deploys: ['blue and green'], replicas: 5, faultsMs: 1_500 },
    mutate(member) {
      const kv = Member.inspect(member).context.kv();
      override(
        kv,
        'members',
        (original) => () => original().map((listed) => ({ ...listed, zone: '' })),
      );
    },
  },
  {
    name: 'a leader that counts the read of a learner as a confirmation, like the read of a voter',
    violates: 'linearizability',
    profile: { replicas: 4, faults: { 'deposed leader': 1_500 } },
    mutate(member) {
      const raft = raftOf(member);
      override(member.peerHandler, 'readIndex', (original) => async (args) => {
        const isLeader = raft.role === 'leader' && raft.currentTerm === args.term;
        const isShortcut = isLeader && raft.hasCommittedInTerm();
        return isShortcut ? { term: args.term, readIndex: raft.commitIndex } : original(args);
      });
    },
  },
  {
    name: 'a leader that admits no replica while a voter is down',
    violates: 'all voters',
    profile: { faults: { 'lost disk': 2_000 } },
    mutate(member) {
      override(
        member.membership,
        'admit',
        () =>
          ({ id, peerURLs }) =>
            member.membership.change({ kind: 'add', id, peerURLs, isLearner: true }),
      );
    },
  },
];

/** For the leader, a member that replies has stored everything. */
function trustHeartbeats({ consensus }: Member): void {
  override(consensus, 'memberHealth', (original) => (id) => {
    const health = original(id);
    if (health.silentMs >= calm.raft.electionTimeoutMs || health.storedIndex === 0) return health;
    return { ...health, isHealthy: true, stalledMs: health.silentMs, storedIndex: Infinity };
  });
}

type MutatePorts = NonNullable<Mutation['mutatePorts']>;

/** The calls of a cluster's members also prevent a bootstrap, and would hide the other mistake. */
function ignoringCallers(mutatePorts: MutatePorts): MutatePorts {
  return (ports, replica) => {
    override(
      ports.waiting,
      'openPeerPort',
      (original) => (peer) => original({ describe: peer.describe, onCalled() {} }),
    );
    return mutatePorts(ports, replica);
  };
}

/** Discovery leaves out the addresses that do not answer. */
function ignoreSilent({ discover, describe }: Discovery): Partial<Discovery> {
  const ifAnswering = (url: string) =>
    describe(url).then(
      () => [url],
      () => [],
    );
  return { discover: async () => (await Promise.all((await discover()).map(ifAnswering))).flat() };
}

/** A replica without data sees no member that is without a leader. */
function ignoreLeaderless(discovery: Discovery, replica: Replica): Partial<Discovery> {
  const describe = async (url: string) => {
    const answer = await discovery.describe(url);
    const isLeaderless = answer.cluster && answer.leaderId === 0n && answer.firstRevision === 0;
    if (isLeaderless && replica.process === null) throw new Error('it has no leader');
    return answer;
  };
  return { ...ignoreSilent({ ...discovery, describe }), describe };
}

for (const { name, violates, profile, ...mutation } of mutations) {
  test(`the simulator detects ${name}`, async (t) => {
    for (let seed = 1; seed <= MAX_SEEDS; seed++) {
      const options = { ...mutation, seed, profile: { ...calm, ...profile } };
      const error = await runSelfManagedSeed(options).catch((thrown: unknown) => thrown);
      if (error instanceof InvariantViolation && error.invariant === violates) {
        return t.diagnostic(`seed ${seed}`);
      }
    }
    assert.fail(`no violation of "${violates}" in ${MAX_SEEDS} seeds`);
  });
}

// Few seeds have two learners that fail while all voters work.
test('the simulator detects a leader that gives votes to learners whose disks hang', async () => {
  const growTo5 = async (options: Partial<WorldOptions>): Promise<void> => {
    const world = new World({ ...options, seed: 1, profile: calm });
    const replicas = world.add(5);
    await world.untilReady();
    await world.pass(1_000);
    const learners = replicas.filter(({ serving }) => serving?.status().isLearner);
    for (const { diskHang } of learners) diskHang.set(true);
    await world.pass(1_000);
    setVoters(world, world.leader!, 5);
    await world.pass(2_000);
  };
  await growTo5({});
  await assert.rejects(growTo5({ mutate: trustHeartbeats }), { invariant: 'tolerance' });
});
