import { Member } from '../../src/member/member.js';
import { quorumReached } from '../../src/raft/configuration.js';
import { override, raftOf } from './inspect.js';
import { failingLeaders, membership, type Mutation, testMutations } from './mutation.js';
import { calm } from './profile.js';

const mutations: readonly Mutation[] = [
  {
    name: 'commits an entry of an earlier term by counting replicas (Figure 8)',
    violates: 'commit rule',
    profile: failingLeaders,
    mutate(member) {
      const raft = raftOf(member);
      const matched = (id: bigint): number =>
        raft.progress.get(id)?.matchIndex ?? raft.disk.savedIndex;
      raft.advanceCommitIndex = () => {
        if (raft.role === 'leader') {
          raft.raiseCommitIndex(quorumReached(raft.configuration, matched));
        }
      };
    },
  },
  {
    name: 'grants its vote without comparing logs',
    violates: 'leader completeness',
    profile: failingLeaders,
    mutate: (member) => (raftOf(member).log.isUpToDate = () => true),
  },
  {
    name: 'counts votes from an earlier election',
    violates: 'election safety',
    mutate: (member) => (raftOf(member).votes.clear = () => undefined),
  },
  {
    name: 'may vote again in the same term after a restart',
    violates: 'one vote per term',
    profile: failingLeaders,
    mutate: (member) => (raftOf(member).votedFor = null),
  },
  {
    name: 'acknowledges entries before they are on its disk',
    violates: 'durability',
    mutate: (member) =>
      override(raftOf(member).disk, 'untilSaved', (original) => () => original(0)),
  },
  {
    name: 'compacts its log without having written its key space',
    violates: 'intact data',
    profile: {
      raft: { ...calm.raft, snapshotCount: 10, snapshotCatchupEntries: 0 },
      faults: { 'crash leader': 3_000 },
    },
    mutate: (member) => (Member.inspect(member).applier.kv.flush = async () => undefined),
  },
  {
    name: 'changes the members while an earlier change is not committed',
    violates: 'configurations',
    profile: {
      membership,
      raft: { ...calm.raft, electionTimeoutMs: 3_000 },
      disk: { writeMs: 0.1, syncMs: 500 },
      faultsMs: 60_000,
    },
    mutate: (member) =>
      Object.defineProperty(raftOf(member).log, 'configurationIndex', { get: () => 0 }),
  },
  {
    name: 'takes part although it has lost its disk',
    violates: 'one vote per term',
    profile: { membership: { ...membership, thinkMs: 500, lostDisks: 1 } },
    mutate(member) {
      member.identity.accepts = () => true;
      member.identity.onMembers = () => undefined;
    },
  },
  {
    name: 'does not vote before it has received entries',
    violates: 'progress',
    profile: { startsLate: true, faultsMs: 2_000 },
    mutate(member) {
      const raft = raftOf(member);
      override(
        raft.log,
        'isUpToDate',
        (original) => (term, index) =>
          original(term, index) && (index === 0 || raft.log.lastIndex > 0),
      );
    },
  },
  {
    name: 'proposes a write again whose first copy may be committed',
    violates: 'exactly once',
    profile: failingLeaders,
    mutate(member) {
      const { node } = Member.inspect(member);
      override(node, 'propose', (original) => (payload, deadline, done) => {
        original(payload, deadline, (outcome) =>
          outcome.kind === 'unknown' ? original(payload, deadline, done) : done(outcome),
        );
      });
    },
  },
  {
    name: 'serves reads without confirming its leadership',
    violates: 'linearizability',
    profile: { faults: { 'pause leader': 1_500 }, clients: 8, faultsMs: 30_000 },
    mutate(member) {
      const { node } = Member.inspect(member);
      override(
        node,
        'readIndex',
        (original) => (deadline, done) =>
          member.isLeader ? done(member.consensus.commitIndex) : original(deadline, done),
      );
    },
  },
  {
    name: 'skips an entry that the others apply',
    violates: 'equal states',
    profile: { clients: 0, faultsMs: 2_000 },
    mutate(member) {
      if (member.options.name !== 'm1') return;
      const { applier } = Member.inspect(member);
      const payload = Buffer.alloc(0);
      override(
        applier,
        'apply',
        (original) => (entries) =>
          original(entries.map((entry) => (entry.index === 2 ? { ...entry, payload } : entry))),
      );
    },
  },
  {
    name: 'skips the events that a slow watcher has missed',
    violates: 'watches',
    profile: { watchers: 2 },
    mutate(member) {
      override(
        member,
        'watch',
        (original) => (request, listener) =>
          original(request, {
            ...listener,
            onEvents: (...batch) => listener.onEvents(...batch) || true,
          }),
      );
    },
  },
  {
    name: 'confirms renewals without sending them to the leader',
    violates: 'leases',
    profile: { clients: 0, leaseClients: 3 },
    mutate: dropRenewals,
  },
  {
    name: 'confirms a renewal without clearing the checkpoint of the lease',
    violates: 'leases',
    profile: {
      ...failingLeaders,
      tuning: { checkpointScanMs: 10 },
      clients: 0,
      leaseClients: 8,
    },
    mutate: (member) => (Member.inspect(member).checkpoints.clear = () => true),
  },
  {
    name: 'confirms the renewals of a lock without sending them to the leader',
    violates: 'locks',
    profile: { clients: 0, lockClients: 3, faultsMs: 30_000 },
    mutate: dropRenewals,
  },
];

function dropRenewals(member: Member): void {
  override(member.leases, 'keepAlive', (original) => async () => ({
    ...(await original(1n)),
    ttlSeconds: 2,
  }));
}

testMutations(mutations);
