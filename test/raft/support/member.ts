import { silentLogger } from '../../../src/lib/logger.js';
import type { Configuration, LogEntry, MemberId } from '../../../src/raft/messages.js';
import { RaftNode } from '../../../src/raft/node.js';
import type { RaftOptions } from '../../../src/raft/options.js';
import type { PeerHandler, RaftPorts, Random, Transport } from '../../../src/raft/ports.js';
import type { Raft } from '../../../src/raft/raft.js';
import { MemoryDisk, MemoryStore } from './memory-store.js';
import type { Endpoint } from './network.js';
import { ToyMachine, ToyVolume } from './toy-machine.js';
import { VirtualClock } from './virtual-clock.js';

/** A member with all its processes. `disk` and `volume` survive crashes. */
export class Member implements Endpoint {
  readonly clock = new VirtualClock();
  readonly disk: MemoryDisk;
  readonly volume = new ToyVolume();
  boot = 0;
  node: RaftNode | null = null;
  machine: ToyMachine | null = null;
  /** The error that stopped it, until the output contains it. */
  unreportedFailure: string | null = null;
  /**
   * Milliseconds that the next elections add to the shortest timeout. Later ones add a fixed time.
   */
  readonly draws: number[] = [];
  onApply: (entry: LogEntry) => void = () => {};
  /** Handles requests that followers forward to it as the leader. */
  onForwardedRequest: NonNullable<RaftPorts['onForwardedRequest']> = async () => undefined;
  #store: MemoryStore | null = null;
  #drawn = 0;
  #diskSnapshot: (() => void) | null = null;

  constructor(
    readonly id: MemberId,
    readonly name: string,
    readonly options: RaftOptions,
    configuration: Configuration,
  ) {
    this.disk = new MemoryDisk({ index: 0, term: 0, configuration });
  }

  get raft(): Raft | null {
    return this.node ? RaftNode.inspect(this.node) : null;
  }

  /** @throws Error if it is down */
  get up(): RaftNode {
    if (!this.node) throw new Error(`${this.name} is down`);
    return this.node;
  }

  get handler(): PeerHandler | null {
    return this.node && !this.node.status.isStopped ? this.node.peerHandler : null;
  }

  get applied(): readonly string[] {
    return this.machine?.state.commands ?? [];
  }

  now(): number {
    return this.clock.now();
  }

  /** Starts a process with the data on disk. */
  async start(transportFor: (endpoint: Endpoint) => Transport): Promise<void> {
    if (this.node) throw new Error(`${this.name} runs already`);
    this.boot++;
    const store = (this.#store = new MemoryStore(this.disk, () => this.volume.switchToReceived()));
    const machine = (this.machine = new ToyMachine(this.volume));
    machine.onApply = (entry) => this.onApply(entry);
    this.node = new RaftNode(this.id, await store.load(), this.options, {
      clock: this.clock,
      random: this.#random(),
      store,
      transport: transportFor(this),
      stateMachine: machine,
      onForwardedRequest: (request) => this.onForwardedRequest(request),
      logger: silentLogger,
      onFailure: (error) => (this.unreportedFailure = error.message),
    });
    this.node.start();
  }

  /** Simulates a power failure. The first `written` unfinished writes are on disk. */
  crash(written: number): void {
    if (!this.node) throw new Error(`${this.name} is down already`);
    this.disk.crash(written);
    this.volume.crash();
    this.clock.forgetSleepers();
    this.boot++;
    if (this.#store) this.#store.isAlive = false;
    if (this.machine) this.machine.isAlive = false;
    this.node = null;
  }

  /** Deletes everything on its disk. */
  wipe(): void {
    if (this.node) throw new Error(`${this.name} is running`);
    this.disk.snapshot = { index: 0, term: 0, configuration: { voters: [], learners: [] } };
    this.disk.entries = [];
    this.disk.hardState = { currentTerm: 0, votedFor: null };
    this.volume.durable = { index: 0, term: 0, commands: [] };
  }

  takeDiskSnapshot(): void {
    const { snapshot, entries, hardState } = this.disk;
    const { durable } = this.volume;
    this.#diskSnapshot = () => {
      Object.assign(this.disk, { snapshot, entries, hardState });
      this.volume.durable = durable;
    };
  }

  rollBackDisk(): void {
    if (this.node || !this.#diskSnapshot) throw new Error(`${this.name} runs, or has no snapshot`);
    this.#diskSnapshot();
  }

  /** A running leader forgets the entries after `index`, as if its memory was rolled back too. */
  rewind(index: number): void {
    const raft = RaftNode.inspect(this.up);
    raft.commitIndex = raft.lastApplied = index;
    raft.truncateFrom(index + 1);
    const payloads = raft.log.between(1, index).map(({ payload }) => payload.toString());
    this.machine!.state = { index, term: raft.log.lastTerm, commands: payloads.filter(Boolean) };
    for (const progress of raft.progress.values()) {
      progress.matchIndex = index;
      progress.nextIndex = index + 1;
    }
  }

  /** Removes the last `count` entries from its disk. */
  loseEntries(count: number): void {
    if (this.node) throw new Error(`${this.name} is running`);
    this.disk.entries = this.disk.entries.slice(0, -count);
  }

  /**
   * Election timeouts are near the middle of their range, and n1 has the shortest, unless the
   * script sets them. All other numbers count up.
   */
  #random(): Random {
    return {
      below: (bound) => {
        if (bound !== this.options.electionTimeoutMs) {
          return (Number(this.id) * 1000 + ++this.#drawn) % bound;
        }
        return this.draws.shift() ?? Math.floor(bound / 2) + 20 * Number(this.id);
      },
    };
  }
}
