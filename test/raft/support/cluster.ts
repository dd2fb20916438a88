import { compactIfDue } from '../../../src/raft/compaction.js';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import type { LogIndex, MemberId, SnapshotMarker, Term } from '../../../src/raft/messages.js';
import { RaftNode } from '../../../src/raft/node.js';
import { defaultRaftOptions, type RaftOptions } from '../../../src/raft/options.js';
import { Invariants } from '../../simulation/invariants.js';
import type { Client } from './clients.js';
import { Member } from './member.js';
import { type Message, Network } from './network.js';

/** Time advances in steps of this length, which is below the polling interval of the loops. */
const STEP_MS = 10;
const DELIVERIES_LIMIT = 20_000;

export type MutableOptions = { -readonly [K in keyof RaftOptions]: RaftOptions[K] };

/** A cluster with a simulated network and clock. Nothing happens until a test calls a method. */
export class Cluster {
  readonly members = new Map<MemberId, Member>();
  readonly network: Network;
  readonly invariants = new Invariants((violation) => (this.#violation ??= violation));
  /** Ignores violations, for scripts with states that no correct member can reach. */
  isForgiving = false;
  #violation: Error | null = null;
  /** All messages that were sent. */
  readonly sent: Message[] = [];
  /** While true, everything happens in one turn of the event loop. */
  isTurnHeld = false;
  /** Requests of clients, in their order. */
  readonly clients: Client[] = [];

  /** @param joiners members that start without data, and are not part of the configuration yet */
  constructor(
    names: readonly string[],
    options: Partial<RaftOptions> = {},
    joiners: readonly string[] = [],
  ) {
    const voters = names.map((_, position) => BigInt(position + 1));
    const merged = { ...defaultRaftOptions, snapshotCount: 1e9, ...options };
    for (const [position, name] of [...names, ...joiners].entries()) {
      const isJoiner = position >= names.length;
      const configuration = { voters: isJoiner ? [] : voters, learners: [] };
      const member = new Member(BigInt(position + 1), name, { ...merged }, configuration);
      member.onApply = (entry) =>
        this.invariants.onApply(member, RaftNode.inspect(member.up), entry.index - 1, [entry]);
      this.members.set(member.id, member);
    }
    this.network = new Network(this.members);
    this.network.onMalformed = (error) => (this.#violation ??= error);
    this.network.onSend = (message) => {
      const { from, rpc, call, isReply } = message;
      this.sent.push(message);
      if (!isReply) this.invariants.onRequest(from as Member, rpc, call.args as object);
    };
    this.network.onReply = (from, rpc, args, reply) =>
      this.invariants.onReply(from as Member, rpc, args, reply);
  }

  get all(): Member[] {
    return [...this.members.values()];
  }

  /** @throws Error if the member does not exist */
  member(name: string): Member {
    const member = this.all.find((each) => each.name === name);
    if (!member) throw new Error(`there is no member ${name}`);
    return member;
  }

  raft(name: string) {
    return RaftNode.inspect(this.member(name).up);
  }

  /** The same names and ids as in the configuration. */
  nameOf(id: MemberId | null): string {
    return id === null ? '-' : (this.members.get(id)?.name ?? `member ${id}`);
  }

  optionsOf(member: Member): MutableOptions {
    return member.options;
  }

  /**
   * Sets the log on a member's disk before the first start: one term per index, after an optional
   * snapshot.
   */
  drawLog(
    member: Member,
    terms: readonly Term[],
    snapshot: { index: LogIndex; term: Term } = { index: 0, term: 0 },
  ): void {
    const marker: SnapshotMarker = {
      ...snapshot,
      configuration: member.disk.snapshot.configuration,
    };
    member.disk.snapshot = marker;
    member.disk.entries = terms.map((term, position) => {
      const index = snapshot.index + position + 1;
      return makeEntry(index, term, Buffer.from(`${index}@${term}`));
    });
    if (snapshot.index > 0) {
      member.volume.durable = {
        index: snapshot.index,
        term: snapshot.term,
        commands: [`(through ${snapshot.index})`],
      };
    }
    member.disk.hardState = { currentTerm: terms.at(-1) ?? snapshot.term, votedFor: null };
  }

  async start(...members: Member[]): Promise<void> {
    for (const member of members.length > 0 ? members : this.all) {
      await member.start((at) => this.network.transportFor(at));
    }
    await this.drain();
  }

  crash(member: Member, written = 0): void {
    this.network.disconnect(member);
    member.crash(written);
    for (const client of this.clients) client.onCrash(member);
  }

  /** Runs everything that needs neither time nor messages. */
  async drain(): Promise<void> {
    for (;;) {
      // All promise continuations run before it.
      await new Promise((resume) => setImmediate(resume));
      for (const member of this.all) {
        if (member.handler) this.invariants.check(member, RaftNode.inspect(member.up));
      }
      if (this.#violation && !this.isForgiving) throw this.#violation;
      if (this.isTurnHeld) return;
      let hasRun = false;
      for (const member of this.all) hasRun = member.clock.runDeferred() || hasRun;
      if (!hasRun) return;
    }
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
    for (let count = 0; ; count++) {
      const message = this.network.messages.find(wanted);
      if (!message) return;
      if (count > DELIVERIES_LIMIT) throw new Error('the members do not stop talking');
      await this.deliver(message);
    }
  }

  /** Advances the clocks of `members` in small steps. Delivers no messages. */
  async advance(ms: number, members: readonly Member[] = this.all): Promise<void> {
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      for (const member of members) member.clock.advance(Math.min(STEP_MS, ms - passed));
      await this.drain();
    }
  }

  /** Pauses a process. Afterwards all its timers fire at once. */
  async pause(member: Member, ms: number): Promise<void> {
    member.clock.advance(ms);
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

  /** Runs until only the clocks change. */
  async settle(limitMs = 30_000): Promise<void> {
    let before = '';
    let quietMs = 0;
    for (let passed = 0; passed < limitMs; passed += STEP_MS) {
      await this.run(STEP_MS);
      const now = this.picture();
      quietMs = now === before ? quietMs + STEP_MS : 0;
      before = now;
      if (quietMs >= this.#quietToWaitForMs()) return;
    }
    throw new Error(`the cluster does not settle within ${limitMs} ms: ${this.picture()}`);
  }

  /**
   * The leader, if there is exactly one and it has committed the first entry of its term and all
   * changes; otherwise null.
   */
  soleLeader(): Member | null {
    const [leader, ...others] = this.all.filter(({ raft }) => raft?.role === 'leader');
    if (!leader?.raft || others.length > 0) return null;
    return leader.up.status.canChangeConfiguration ? leader : null;
  }

  /** Advances the clock of `member` alone until it starts an election. */
  async campaign(member: Member): Promise<void> {
    const raft = RaftNode.inspect(member.up);
    const before = raft.lastHeardFromLeader;
    for (let passed = 0; passed < 3 * raft.options.electionTimeoutMs; passed += STEP_MS) {
      await this.advance(STEP_MS, [member]);
      if (raft.role !== 'follower' && raft.lastHeardFromLeader !== before) return;
      if (raft.role === 'leader') return;
    }
    throw new Error(`${member.name} does not campaign`);
  }

  /**
   * Makes `member` the leader: the other members are paused until their leader has timed out, and
   * only votes are delivered.
   */
  async elect(member: Member): Promise<void> {
    for (const other of this.all) {
      if (other !== member && other.raft && other.raft.role !== 'leader') {
        await this.pause(other, other.raft.options.electionTimeoutMs);
      }
    }
    await this.campaign(member);
    await this.deliverAll(
      ({ call }) => call.rpc === 'requestVote' && (call.from === member || call.to === member),
    );
    if (member.raft?.role !== 'leader') {
      throw new Error(`${member.name} was not elected, it is ${member.raft?.role}`);
    }
  }

  isolate(member: Member): void {
    for (const other of this.all) if (other !== member) this.cut(member, other).cut(other, member);
  }

  cut(from: Member, to: Member): this {
    this.network.cut.add(`${from.id}>${to.id}`);
    this.network.dropCut();
    return this;
  }

  heal(): void {
    this.network.cut.clear();
  }

  /**
   * Compacts the log of `member` up to the last applied entry, or up to a snapshot that it is
   * sending.
   */
  async compact(member: Member): Promise<void> {
    const options = this.optionsOf(member);
    const raft = RaftNode.inspect(member.up);
    const { snapshotCount, snapshotCatchupEntries, maxLogBytes } = options;
    // With this limit, entries that other peers need are not kept.
    const limit = raft.outgoingSnapshots.size > 0 ? maxLogBytes : 0;
    Object.assign(options, { snapshotCount: 1, snapshotCatchupEntries: 0, maxLogBytes: limit });
    compactIfDue(raft);
    await this.drain();
    Object.assign(options, { snapshotCount, snapshotCatchupEntries, maxLogBytes });
  }

  async stopAll(): Promise<void> {
    for (const member of this.all) if (member.node) this.crash(member);
    await this.drain();
  }

  /**
   * How long nothing must change before the cluster counts as settled. It covers election timeouts,
   * and repetitions of calls and snapshot transfers.
   */
  #quietToWaitForMs(): number {
    if (!this.all.some(({ raft }) => raft?.role === 'leader' && !raft.stopped)) return 3000;
    const isSnapshotDue = this.all.some(({ raft }) =>
      [...(raft?.progress.values() ?? [])].some((p) => p.mode === 'snapshot'),
    );
    return 300 + (isSnapshotDue ? 1000 : 0);
  }

  /** The state of all members, for the message of a failing test. */
  picture(): string {
    return this.all
      .map(({ raft, name }) => {
        if (!raft || raft.stopped) return `${name} down`;
        const progress = [...raft.progress.values()]
          .map((p) => `${p.mode}${p.matchIndex}/${p.inflight}`)
          .join(',');
        const { role, currentTerm, commitIndex, lastApplied, disk, log } = raft;
        return `${name} ${role} ${currentTerm} ${log.lastIndex} ${commitIndex} ${lastApplied} ${disk.savedIndex} ${progress}`;
      })
      .join('; ');
  }
}
