import { majorityOf } from '../../../src/lib/voters.js';
import { RaftNode } from '../../../src/raft/node.js';
import { SeededRandom } from '../../../src/testing/simulation/random.js';
import { ProposalClient, ReadClient } from './clients.js';
import { Cluster } from './cluster.js';
import { requestChange, requestVoters } from './commands.js';
import type { Member } from './member.js';
import type { Message } from './network.js';

/** Receives one line per event, to debug a failing seed. */
export type Trace = (line: string) => void;

/**
 * Runs random events of the network, disks and processes, in an order that the seed determines.
 * Then the faults and the proposals end, and all members must reach the same log and state.
 *
 * @param isJoint the run begins with a leader of five members, and has many joint changes
 */
export async function runRandomSchedule(
  seed: number,
  events: number,
  isJoint = false,
  trace: Trace = () => {},
): Promise<void> {
  const random = new SeededRandom(BigInt(seed));
  const names = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6'].slice(
    0,
    isJoint ? 5 : random.pick([1, 2, 3, 3, 3, 3, 4, 5, 5, 6]),
  );
  const options = {
    preVote: !random.chance(0.25),
    snapshotCount: random.pick([5, 20, 1e9]),
    snapshotCatchupEntries: random.pick([0, 3]),
    maxAppendBytes: random.pick([60, 100, 1e6]),
  };
  const joiners = ['j1', 'j2', 'j3'].slice(0, random.pick([0, 0, 1, 3]));
  const cluster = new Cluster(names, options, joiners);
  for (const member of cluster.all) {
    member.volume.chunkBytes = random.pick([16, 64, 1024]);
    member.drawAnother = (bound) => random.below(bound);
  }
  await cluster.start();
  if (isJoint) await cluster.elect(cluster.member('n1'));
  const schedule = new Schedule(cluster, random, trace, isJoint);
  for (let event = 0; event < events; event++) await schedule.next();
  await schedule.heal();
  await schedule.dismissRemoved();
  await cluster.settle();
  trace(
    `end ${cluster.all[0]?.raft?.currentTerm} ${cluster.invariants.highestCommit} ${cluster.all.length}`,
  );
  try {
    checkAgreement(cluster);
  } catch (error) {
    trace(cluster.picture());
    throw error;
  }
  await cluster.stopAll();
}

type Happening = () => void | Promise<void>;

class Schedule {
  #proposals = 0;
  readonly #happenings: Happening[] = [];

  constructor(
    private readonly cluster: Cluster,
    private readonly random: SeededRandom,
    private readonly trace: Trace,
    isJoint: boolean,
  ) {
    const member = (): Member => random.pick(cluster.all);
    this.#often(50, 'deliver', () => this.#deliver());
    this.#often(8, 'time', () => cluster.advance(random.pick([10, 50, 100])));
    this.#often(12, 'propose', () => this.#propose());
    this.#often(2, 'read', () => this.#read(member()));
    // Each kind of fault is active in half of all seeds, because some bugs appear only without
    // certain other faults.
    this.#perhaps(4, 'skew', () => cluster.advance(random.pick([100, 500, 1000]), [member()]));
    this.#perhaps(10, 'reorder', () => this.#deliverAny());
    this.#perhaps(5, 'burst', () => this.#deliverBurst());
    this.#perhaps(2, 'damage', () => this.#onMessage(damageSnapshot));
    this.#perhaps(3, 'drop', () => this.#onMessage((message) => cluster.network.drop(message)));
    this.#perhaps(3, 'duplicate', () =>
      this.#onMessage((message) => cluster.network.duplicate(message)),
    );
    this.#perhaps(4, 'disk', () => this.#disk(member()));
    this.#perhaps(2, 'crash', () => this.#crashOrRestart(member()));
    this.#perhaps(1, 'isolate', () => cluster.isolate(member()));
    this.#perhaps(2, 'heal', () => cluster.heal());
    this.#perhaps(2, 'apply', () => this.#apply(member()));
    this.#perhaps(1, 'pause', () => cluster.pause(member(), random.pick([600, 3000])));
    this.#perhaps(1, 'transfer', () => this.#transfer(member()));
    this.#perhaps(2, 'change', () => this.#change(member()));
    if (isJoint) this.#often(10, 'joint change', () => this.#changeVoters());
    else this.#perhaps(1, 'joint change', () => this.#changeVoters());
  }

  async next(): Promise<void> {
    await this.random.pick(this.#happenings)();
    await this.cluster.drain();
    failLoudly(this.cluster);
  }

  #often(weight: number, name: string, happen: Happening): void {
    const traced = (): void | Promise<void> => {
      this.trace(name);
      return happen();
    };
    this.#happenings.push(...Array.from({ length: weight }, () => traced));
  }

  #perhaps(weight: number, name: string, happen: Happening): void {
    if (this.random.chance(0.5)) this.#often(weight, name, happen);
  }

  #deliver(): Promise<void> | void {
    const [message] = this.cluster.network.messages;
    if (message) return this.cluster.deliver(message);
  }

  #deliverAny(): Promise<void> | void {
    const { messages } = this.cluster.network;
    if (messages.length > 0) return this.cluster.deliver(this.random.pick(messages));
  }

  /** Delivers several messages in one turn of the event loop. */
  #deliverBurst(): void {
    const { network } = this.cluster;
    for (const message of network.messages.slice(0, this.random.below(8))) network.deliver(message);
  }

  #onMessage(happen: (message: Message) => void): void {
    const { messages } = this.cluster.network;
    if (messages.length > 0) happen(this.random.pick(messages));
  }

  #disk(member: Member): void {
    const choice = this.random.below(10);
    if (choice < 3) member.disk.isHolding = true;
    else if (choice < 8) member.disk.complete(this.random.pick([1, 2, Infinity]));
    else this.#releaseDisk(member);
  }

  async #crashOrRestart(member: Member): Promise<void> {
    if (!member.node) await this.cluster.start(member);
    else if (this.random.chance(0.5)) this.cluster.crash(member, this.random.below(4));
  }

  #apply(member: Member): void {
    const gate = this.random.pick([member.volume.applying, member.volume.receiving]);
    if (this.random.chance(0.5)) gate.isHeld = true;
    else gate.release();
  }

  /** Starts all members, repairs links and disks, and delivers all messages. */
  async heal(): Promise<void> {
    const { cluster } = this;
    cluster.heal();
    for (const member of cluster.all) {
      if (!member.node) await cluster.start(member);
      this.#releaseDisk(member);
      member.volume.applying.release();
      member.volume.receiving.release();
    }
    await cluster.drain();
    failLoudly(cluster);
  }

  #propose(): void {
    const member = this.random.pick(this.cluster.all);
    if (member.node) {
      this.cluster.clients.push(new ProposalClient(`c${++this.#proposals}`, member, 5000));
    }
  }

  #read(member: Member): void {
    const { cluster } = this;
    const { highestCommit } = cluster.invariants;
    if (member.node) {
      new ReadClient('r', member, 5000, (index) =>
        cluster.invariants.onRead(member, index, highestCommit),
      );
    }
  }

  #transfer(member: Member): void {
    const target = this.random.pick(this.cluster.all);
    // The result of the transfer does not matter here.
    if (member.raft?.role === 'leader') member.node?.transferLeadership(target.id).catch(() => {});
  }

  /** Asks the leader to add, promote or remove a member, if possible. */
  #change(member: Member): void {
    for (const { raft } of this.cluster.all) {
      if (raft?.role !== 'leader') continue;
      const { voters, learners } = raft.configuration;
      const isVoter = voters.includes(member.id);
      const words = isVoter
        ? ['remove']
        : learners.includes(member.id)
          ? ['promote', 'remove']
          : ['add', 'learn'];
      if (isVoter && voters.length === 1) continue;
      requestChange(raft, this.random.pick(words), member);
    }
  }

  /** Asks the leader to give the votes to any of its members. */
  async #changeVoters(): Promise<void> {
    const { cluster, random } = this;
    await cluster.deliverAll(); // otherwise a leader is seldom ready for a change
    const leader = cluster.soleLeader();
    if (!leader?.raft) return;
    const { voters, learners } = leader.raft.configuration;
    const members = cluster.all.filter(({ id }) => voters.includes(id) || learners.includes(id));
    const ranked = new Set([...(random.chance(0.6) ? [leader] : []), ...random.shuffle(members)]);
    const wanted = [...ranked].slice(0, random.pick([1, 2, 3, 3, 5, 5]));
    requestVoters(leader.raft, wanted);
    await cluster.drain();
    // Random events seldom strike while a change is under way.
    const choice = random.below(4);
    if (choice < 2) await this.#splitAfterSomeMessages(leader, wanted);
    else if (choice === 2) await this.#restartFromSnapshot();
  }

  /**
   * Cuts the leader and a majority of the new voters off from the others, which get the time to
   * elect a leader. Then the first leader reads.
   */
  async #splitAfterSomeMessages(leader: Member, wanted: readonly Member[]): Promise<void> {
    const { cluster, random } = this;
    if (random.chance(0.4)) await cluster.deliverAll(({ from }) => from === leader);
    for (let count = random.pick([0, 0, 0, 6]); count > 0; count--) await this.#deliverAny();
    const side = [leader, ...wanted.slice(0, majorityOf(wanted.length))];
    const others = cluster.all.filter((member) => !side.includes(member));
    for (const one of side) for (const other of others) cluster.cut(one, other).cut(other, one);
    // The clock of the leader stands still, so it does not step down.
    for (const member of others) await cluster.pause(member, 1000);
    for (const member of random.shuffle(others).slice(0, 2)) {
      await cluster.pause(member, 1000);
      await cluster.advance(40, [member]);
      await cluster.deliverAll();
    }
    this.#read(leader);
    await cluster.drain();
    await cluster.deliverAll();
    cluster.heal();
    await cluster.run(100);
  }

  /** Members that have just applied the joint configuration compact their log, and may restart. */
  async #restartFromSnapshot(): Promise<void> {
    const { cluster, random } = this;
    const isJoint = ({ raft }: Member) =>
      raft?.log.configurationAt(raft.lastApplied).outgoingVoters !== undefined;
    for (let count = 0; count < 50 && !cluster.all.some(isJoint); count++) await this.#deliver();
    for (const member of cluster.all.filter(isJoint)) {
      await cluster.compact(member);
      if (random.chance(0.5)) continue;
      cluster.crash(member);
      await cluster.start(member);
    }
  }

  /** Stops removed members, as real members stop when they receive their removal. */
  async dismissRemoved(): Promise<void> {
    const { cluster } = this;
    if (cluster.all.every(({ raft }) => raft?.log.configurationIndex === 0)) return;
    for (let seconds = 0; cluster.soleLeader() === null; seconds++) {
      if (seconds > 60) throw new Error(`nobody has come to lead: ${cluster.picture()}`);
      await cluster.run(1000);
    }
    const { voters, learners } = cluster.soleLeader()?.raft?.configuration ?? {
      voters: [],
      learners: [],
    };
    for (const member of cluster.all) {
      if (![...voters, ...learners].includes(member.id) && member.node) cluster.crash(member);
    }
    await cluster.drain();
  }

  #releaseDisk(member: Member): void {
    member.disk.isHolding = false;
    member.disk.complete();
  }
}

function damageSnapshot(message: Message): void {
  if (message.rpc !== 'installSnapshot' || message.isReply) return;
  const position = message.bytes.length - 1;
  message.bytes.writeUInt8(message.bytes.readUInt8(position) ^ 1, position);
}

function failLoudly(cluster: Cluster): void {
  for (const { name, unreportedFailure } of cluster.all) {
    if (unreportedFailure !== null) throw new Error(`${name} stopped: ${unreportedFailure}`);
  }
}

/**
 * Checks the state after the faults: one leader, equal logs, everything applied on all members, and
 * at most one reply per proposal.
 */
function checkAgreement(cluster: Cluster): void {
  failLoudly(cluster);
  const leaders = cluster.all.filter(({ raft }) => raft?.role === 'leader');
  if (leaders.length !== 1) throw new Error(`${leaders.length} members lead when all is well`);
  const expected = leaders[0]?.applied.join(' ');
  const { voters = [], learners = [] } = leaders[0]?.raft?.configuration ?? {};
  for (const { id, name, node, applied } of cluster.all) {
    if (!node || ![...voters, ...learners].includes(id)) continue; // it was removed, or never added
    const { log, commitIndex, lastApplied } = RaftNode.inspect(node);
    if (commitIndex !== log.lastIndex || lastApplied !== commitIndex) {
      throw new Error(
        `${name} stays at commit ${commitIndex} and applied ${lastApplied} of ${log.lastIndex}`,
      );
    }
    if (log.lastIndex !== leaders[0]?.raft?.log.lastIndex) {
      throw new Error(`${name} has a log of its own`);
    }
    if (applied.join(' ') !== expected) {
      throw new Error(`${name} applied ${applied.join(' ')}, expected ${expected}`);
    }
    const proposals = applied.filter((command) => !command.includes(':'));
    if (new Set(proposals).size !== proposals.length) {
      throw new Error(`a proposal was applied twice: ${applied.join(' ')}`);
    }
  }
}
