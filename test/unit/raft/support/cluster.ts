import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { compactIfDue } from '../../../../src/raft/compaction.js';
import { RaftNode } from '../../../../src/raft/node.js';
import { defaultRaftOptions, type RaftOptions } from '../../../../src/raft/options.js';
import { Invariants } from '../../../simulation/invariants.js';
import { Member, ProcessClock } from './member.js';
import { type Message, Network } from './network.js';

/** Time advances in steps of this length, which is below the polling interval of the loops. */
const STEP_MS = 10;
const MAX_DELIVERIES = 20_000;
const MAX_SETTLE_MS = 30_000;

/** A cluster with a simulated network and clock. Nothing happens until a test calls a method. */
export class RaftCluster {
  readonly all: Member[] = [];
  #violation: Error | null = null;
  readonly #onViolation = (violation: Error) => (this.#violation ??= violation);
  readonly invariants = new Invariants(this.#onViolation);
  /** Why members have rejected messages as malformed. Scenarios print these reasons. */
  readonly rejections: string[] = [];
  readonly network = new Network(this.all, this.invariants, (error) => {
    this.rejections.push(error.message);
    this.#onViolation(error);
  });
  /** Ignores violations, for scripts with states that no correct member can reach. */
  isForgiving = false;
  /** While true, everything happens in one turn of the event loop. */
  isTurnHeld = false;
  /** The requests of a scenario's clients in their order, each with its reply so far. */
  readonly clients: { name: string; member: Member; reply: string }[] = [];

  /** @param joiners members that start without data, and are not part of the configuration yet */
  constructor(names: string[], options: Partial<RaftOptions> = {}, joiners: string[] = []) {
    const voters = names.map((_, position) => BigInt(position + 1));
    for (const name of [...names, ...joiners]) {
      const id = BigInt(this.all.length + 1);
      const own = { ...defaultRaftOptions, snapshotCount: 1e9, ...options };
      const member = new Member(id, name, own, names.includes(name) ? voters : []);
      member.machine.onApply = (entry) =>
        this.invariants.onApply(member, this.raft(name), entry.index - 1, [entry]);
      this.all.push(member);
    }
  }

  member(name = ''): Member {
    return (
      this.all.find((member) => member.name === name) ?? assert.fail(`there is no member ${name}`)
    );
  }

  raft(name = '') {
    return RaftNode.inspect(this.member(name).up);
  }

  /** The name of the member with this id. */
  formatId(id: bigint | null): string {
    return this.all.find((member) => member.id === id)?.name ?? '-';
  }

  async start(members = this.all): Promise<void> {
    for (const member of members) await member.start(this.network.transportFor(member));
    await this.drain();
  }

  /**
   * Simulates a power failure. The first `written` unfinished writes are on disk. Everything that
   * the process waits for stays pending forever.
   */
  crash(member: Member, written = 0): void {
    this.network.disconnect(member);
    member.disk.crash(written);
    member.clock = new ProcessClock();
    member.node = null;
    for (const client of this.clients) {
      if (client.member === member && client.reply.startsWith('wait')) client.reply = 'lost';
    }
  }

  async restart(member: Member): Promise<void> {
    this.crash(member);
    await this.start([member]);
  }

  /** Runs everything that needs neither time nor messages. */
  async drain(): Promise<void> {
    // All promise continuations run before it.
    await setImmediate();
    for (const member of this.all) {
      if (member.raft?.stopped === false) this.invariants.check(member, member.raft);
    }
    if (this.#violation && !this.isForgiving) throw this.#violation;
    if (this.isTurnHeld) return;
    const tasks = this.all.flatMap(({ clock }) => clock.deferred.splice(0));
    for (const task of tasks) task();
    if (tasks.length > 0) await this.drain();
  }

  async deliver(message: Message): Promise<void> {
    this.network.deliver(message);
    await this.drain();
  }

  /**
   * Delivers all matching messages in their order, and all matching messages that result, until
   * none is left.
   */
  async deliverAll(wanted: (message: Message) => boolean = () => true): Promise<void> {
    for (let count = 0; count < MAX_DELIVERIES; count++) {
      const message = this.network.messages.find(wanted);
      if (!message) return;
      await this.deliver(message);
    }
    assert.fail('the members do not stop talking');
  }

  /** Advances the clocks of `members` in small steps. Delivers no messages. */
  async advance(ms: number, members = this.all): Promise<void> {
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      for (const { clock } of members) clock.tick(Math.min(STEP_MS, ms - passed));
      await this.drain();
    }
  }

  /** Pauses a process. Afterwards all its timers fire at once. */
  async pause({ clock }: Member, ms: number): Promise<void> {
    clock.tick(ms);
    await this.drain();
  }

  /** Advances all clocks, and delivers every message at once. */
  async run(ms: number): Promise<void> {
    await this.deliverAll();
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      await this.advance(STEP_MS);
      await this.deliverAll();
    }
  }

  /**
   * Runs until only the clocks change, for long enough to cover election timeouts, and repetitions
   * of calls and of sending snapshots.
   */
  async settle(): Promise<void> {
    let before = '';
    let quietMs = 0;
    for (let passed = 0; passed < MAX_SETTLE_MS; passed += STEP_MS) {
      await this.run(STEP_MS);
      const state = this.#describe();
      quietMs = state === before ? quietMs + STEP_MS : 0;
      before = state;
      const waitMs = state.includes('snapshot') ? 1300 : 300;
      if (quietMs >= (state.includes('leader') ? waitMs : 3000)) return;
    }
    assert.fail(`the cluster does not settle: ${before}`);
  }

  /** Advances the clock of `member` alone until it starts an election. */
  async campaign(member: Member): Promise<void> {
    const raft = this.raft(member.name);
    const before = raft.lastHeardFromLeader;
    for (let passed = 0; passed < 3 * raft.options.electionTimeoutMs; passed += STEP_MS) {
      await this.advance(STEP_MS, [member]);
      if (raft.role !== 'follower' && raft.lastHeardFromLeader !== before) return;
      if (raft.role === 'leader') return;
    }
    assert.fail(`${member.name} does not campaign`);
  }

  /**
   * Makes `member` the leader: the other members are paused until their leader has timed out, and
   * only votes are delivered.
   */
  async elect(member: Member): Promise<void> {
    for (const other of this.all) {
      if (other !== member && other.raft?.role !== 'leader') {
        await this.pause(other, other.options.electionTimeoutMs);
      }
    }
    await this.campaign(member);
    await this.deliverAll(
      ({ rpc, from, to }) => rpc === 'requestVote' && [from, to].includes(member),
    );
    assert.equal(member.raft?.role, 'leader');
  }

  isolate(member: Member): void {
    for (const other of this.all) {
      this.network.cut(member, other);
      this.network.cut(other, member);
    }
  }

  /**
   * Compacts the log of `member` up to the last applied entry, or up to a snapshot that it is
   * sending.
   */
  async compact({ name, options }: Member): Promise<void> {
    const raft = this.raft(name);
    const before = { ...options };
    // With this limit, entries that other peers need are not kept.
    const maxLogBytes = raft.outgoingSnapshots.size > 0 ? options.maxLogBytes : 0;
    Object.assign(options, { snapshotCount: 1, snapshotCatchupEntries: 0, maxLogBytes });
    compactIfDue(raft);
    await this.drain();
    Object.assign(options, before);
  }

  #describe(): string {
    const states = this.all.map(({ raft }) => {
      if (!raft || raft.stopped) return 'down';
      const { role, currentTerm, commitIndex, lastApplied, disk, log } = raft;
      const peers = [...raft.progress.values()].map((progress) => [
        progress.mode,
        progress.matchIndex,
        progress.inflight,
      ]);
      return [role, currentTerm, log.lastIndex, commitIndex, lastApplied, disk.savedIndex, peers];
    });
    return JSON.stringify(states);
  }
}
