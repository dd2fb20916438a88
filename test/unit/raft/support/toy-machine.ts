import assert from 'node:assert/strict';
import type { Configuration, LogEntry, SnapshotMarker } from '../../../../src/raft/messages.js';
import type { IncomingSnapshot, StateMachine } from '../../../../src/raft/ports.js';

/** The state has all applied commands in their order. */
export const EMPTY_STATE = { index: 0, term: 0, commands: new Array<string>() };
/** A snapshot is this text, followed by the state as JSON. */
const MAGIC = 'TOY:';

/** Blocks the callers of pass() while it is held. */
class Gate {
  isHeld = false;
  readonly #waiting: (() => void)[] = [];

  async pass(): Promise<void> {
    while (this.isHeld) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  release(): void {
    this.isHeld = false;
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

/** A state machine that keeps a list of commands in memory and makes it durable when asked. */
export class ToyMachine implements StateMachine {
  state = EMPTY_STATE;
  durable = EMPTY_STATE;
  isWatched = false;
  /** While held, `apply` and `installSnapshot` wait. */
  applying = new Gate();
  /** While held, the chunks of a snapshot are not written. */
  receiving = new Gate();
  /** Reading a snapshot fails. */
  isUnreadable = false;
  chunkBytes = 1024;
  onApply?: (entry: LogEntry) => void;
  /** The snapshot of the last transfer. */
  received!: ToyIncoming;

  get lastApplied() {
    return this.state.index;
  }

  /** Forgets all that is not durable. Calls that wait at a gate never resolve. */
  restart(): void {
    this.state = this.durable;
    this.isWatched = false;
    this.applying = new Gate();
    this.receiving = new Gate();
  }

  admitProposal = (payload: Buffer) => payload;

  checkEntry() {}

  apply(entries: readonly LogEntry[]): void | Promise<void> {
    if (this.applying.isHeld) return this.applying.pass().then(() => this.apply(entries));
    for (const entry of entries) {
      const { index, term, payload } = entry;
      assert.equal(index, this.state.index + 1, 'entries are applied in their order');
      const commands = [...this.state.commands, payload.toString()].filter(Boolean);
      this.state = { index, term, commands };
      this.onApply?.(entry);
    }
  }

  async persist() {
    if (this.state.index >= this.durable.index) this.durable = this.state;
    return this.state;
  }

  async openSnapshot(configurationAt: (index: number) => Configuration) {
    if (this.isUnreadable) throw new Error('snapshot can not be read');
    const { index, term } = this.state;
    const unsent = [...Buffer.from(MAGIC + JSON.stringify(this.state))];
    return {
      marker: { index, term, configuration: configurationAt(index) },
      nextChunk: async () =>
        unsent.length > 0 ? Buffer.from(unsent.splice(0, this.chunkBytes)) : null,
      close: async () => {},
    };
  }

  async receiveSnapshot() {
    return (this.received = new ToyIncoming(this.receiving));
  }

  async installSnapshot(marker: SnapshotMarker, incoming: ToyIncoming) {
    await this.applying.pass();
    this.state = incoming.read();
    assert.equal(this.state.index, marker.index, 'a snapshot matches its marker');
    this.isUnreadable = false;
  }
}

class ToyIncoming implements IncomingSnapshot {
  #text = '';
  #isAbandoned = false;

  constructor(private readonly gate: Gate) {}

  async write(data: Buffer) {
    await this.gate.pass();
    assert.ok(!this.#isAbandoned);
    this.#text += data.toString();
  }

  async finish() {
    this.read();
  }

  async abandon() {
    this.#isAbandoned = true;
  }

  /** @throws SyntaxError if the snapshot is damaged */
  read() {
    assert.ok(!this.#isAbandoned);
    return JSON.parse(this.#text.slice(MAGIC.length)) as typeof EMPTY_STATE;
  }
}
