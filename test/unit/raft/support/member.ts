import assert from 'node:assert/strict';
import { silentLogger } from '../../../../src/lib/logger.js';
import { makeEntry } from '../../../../src/raft/entry-codec.js';
import { RaftNode } from '../../../../src/raft/node.js';
import type { RaftOptions } from '../../../../src/raft/options.js';
import type { RaftPorts, Transport } from '../../../../src/raft/ports.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { MemoryStore } from './memory-store.js';
import { ToyMachine } from './toy-machine.js';

/** The clock of one process. Deferred tasks wait until the cluster runs them. */
export class ProcessClock extends ManualClock {
  readonly deferred: (() => void)[] = [];

  override defer(task: () => void): void {
    this.deferred.push(task);
  }
}

/** A member with all its processes. `disk` and the durable state of `machine` survive crashes. */
export class Member {
  clock = new ProcessClock();
  readonly machine = new ToyMachine();
  readonly disk: MemoryStore;
  node: RaftNode | null = null;
  /** The errors that have stopped it, until the output contains them. */
  readonly failures: Error[] = [];
  /**
   * Milliseconds that the next elections add to the shortest timeout. Later ones add a fixed time.
   */
  readonly draws: number[] = [];
  /** Handles requests that followers forward to it as the leader. */
  onForwardedRequest: NonNullable<RaftPorts['onForwardedRequest']> = async () => undefined;
  /** Rolls the disk back to its last snapshot. */
  rollBack = (): void => assert.fail('the disk has no snapshot');
  #drawn = 0;

  constructor(
    readonly id: bigint,
    readonly name: string,
    readonly options: RaftOptions,
    voters: bigint[],
  ) {
    const { machine } = this;
    const snapshot = { index: 0, term: 0, configuration: { voters, learners: [] } };
    this.disk = new MemoryStore(snapshot, () => (machine.durable = machine.received.read()));
  }

  get raft() {
    return this.node && RaftNode.inspect(this.node);
  }

  get up(): RaftNode {
    return this.node ?? assert.fail(`${this.name} is down`);
  }

  get applied() {
    return this.machine.state.commands;
  }

  /** Starts a process with the data on disk. */
  async start(transport: Transport): Promise<void> {
    this.machine.restart();
    this.node = new RaftNode(this.id, await this.disk.load(), this.options, {
      clock: this.clock,
      random: { below: (bound) => this.#draw(bound) },
      store: this.disk,
      transport,
      stateMachine: this.machine,
      onForwardedRequest: (request) => this.onForwardedRequest(request),
      logger: silentLogger,
      onFailure: (error) => this.failures.push(error),
    });
    this.node.start();
  }

  /** Sets the log on the disk: one term per index, after a snapshot through `index` and `term`. */
  drawLog(terms: readonly number[], { index = 0, term = 0 } = {}): void {
    const { disk, machine } = this;
    disk.snapshot = { ...disk.snapshot, index, term };
    disk.entries = terms.map((entryTerm, position) => paperEntry(index + position + 1, entryTerm));
    disk.hardState = { currentTerm: terms.at(-1) ?? term, votedFor: null };
    if (index > 0) machine.durable = { index, term, commands: [`(through ${index})`] };
  }

  takeDiskSnapshot(): void {
    const { snapshot, entries, hardState } = this.disk;
    const { durable } = this.machine;
    this.rollBack = () => {
      Object.assign(this.disk, { snapshot, entries, hardState });
      this.machine.durable = durable;
    };
  }

  /** A running leader forgets the entries after `index`, as if its memory was rolled back too. */
  rewind(index: number): void {
    const raft = RaftNode.inspect(this.up);
    raft.commitIndex = raft.lastApplied = index;
    raft.truncateFrom(index + 1);
    const payloads = raft.log.between(1, index).map(({ payload }) => payload.toString());
    this.machine.state = { index, term: raft.log.lastTerm, commands: payloads.filter(Boolean) };
    for (const progress of raft.progress.values()) {
      progress.matchIndex = index;
      progress.nextIndex = index + 1;
    }
  }

  /**
   * Election timeouts are near the middle of their range, and n1 has the shortest, unless the
   * script sets them. All other numbers count up.
   */
  #draw(bound: number): number {
    const id = Number(this.id);
    if (bound !== this.options.electionTimeoutMs) return (id * 1000 + ++this.#drawn) % bound;
    return this.draws.shift() ?? Math.floor(bound / 2) + 20 * id;
  }
}

/** An entry whose command is its position. */
export function paperEntry(index: number, term: number) {
  return makeEntry(index, term, Buffer.from(`${index}@${term}`));
}
