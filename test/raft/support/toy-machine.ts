import { crc32 } from 'node:zlib';
import { InvariantError } from '../../../src/raft/errors.js';
import type {
  Configuration,
  LogEntry,
  LogIndex,
  SnapshotMarker,
  Term,
} from '../../../src/raft/messages.js';
import type { IncomingSnapshot, OutgoingSnapshot, StateMachine } from '../../../src/raft/ports.js';

/** The state: all applied commands in their order. */
export interface ToyState {
  readonly index: LogIndex;
  readonly term: Term;
  readonly commands: readonly string[];
}

/** The durable part of a state machine, and the faults that a script can inject. */
export class ToyVolume {
  durable: ToyState = { index: 0, term: 0, commands: [] };
  /** While held, `apply` and `installSnapshot` wait. */
  readonly applying = new Gate();
  /** While held, the chunks of a snapshot are not written. */
  readonly receiving = new Gate();
  /** Reading a snapshot fails. */
  isUnreadable = false;
  chunkBytes = 1024;
  /** The snapshot of the last transfer. */
  received: ToyIncoming | null = null;

  switchToReceived(): void {
    this.durable = this.received!.read();
  }

  crash(): void {
    this.applying.forget();
    this.receiving.forget();
  }
}

/** Blocks callers of pass() while it is held. */
class Gate {
  isHeld = false;
  #waiting: (() => void)[] = [];

  /** Resolves at once, or when the gate is released. */
  async pass(): Promise<void> {
    while (this.isHeld) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  release(): void {
    this.isHeld = false;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }

  /** Called at a crash: the waiting calls never resolve. */
  forget(): void {
    this.isHeld = false;
    this.#waiting = [];
  }
}

/** A state machine that keeps a list of commands in memory and makes it durable when asked. */
export class ToyMachine implements StateMachine {
  isAlive = true;
  isWatched = false;
  state: ToyState;
  /** Called with every applied entry, in order. */
  onApply: (entry: LogEntry) => void = () => {};

  constructor(private readonly volume: ToyVolume) {
    this.state = volume.durable;
  }

  get lastApplied(): LogIndex {
    return this.state.index;
  }

  admitProposal(payload: Buffer): Buffer {
    return payload;
  }

  checkEntry(): void {}

  apply(entries: readonly LogEntry[]): void | Promise<void> {
    if (this.volume.applying.isHeld) {
      return this.volume.applying.pass().then(() => this.#apply(entries));
    }
    this.#apply(entries);
  }

  async persist(): Promise<{ index: LogIndex; term: Term }> {
    if (this.isAlive && this.state.index >= this.volume.durable.index) {
      this.volume.durable = this.state;
    }
    return this.state;
  }

  async openSnapshot(
    configurationAt: (index: LogIndex) => Configuration,
  ): Promise<OutgoingSnapshot> {
    if (this.volume.isUnreadable) throw new Error('snapshot can not be read');
    const { index, term } = this.state;
    const bytes = serialise(this.state);
    const { chunkBytes } = this.volume;
    let offset = 0;
    return {
      marker: { index, term, configuration: configurationAt(index) },
      nextChunk: async () => {
        if (offset >= bytes.length) return null;
        const chunk = bytes.subarray(offset, offset + chunkBytes);
        offset += chunk.length;
        return chunk;
      },
      close: async () => {},
    };
  }

  async receiveSnapshot(): Promise<ToyIncoming> {
    return (this.volume.received = new ToyIncoming(this.volume.receiving));
  }

  async installSnapshot(marker: SnapshotMarker, incoming: ToyIncoming): Promise<void> {
    await this.volume.applying.pass();
    const state = incoming.read();
    if (state.index !== marker.index) {
      throw new InvariantError(`snapshot of ${state.index} under marker ${marker.index}`);
    }
    if (!this.isAlive) return;
    this.state = state;
    this.volume.isUnreadable = false;
  }

  #apply(entries: readonly LogEntry[]): void {
    for (const entry of entries) {
      if (!this.isAlive) return;
      if (entry.index !== this.state.index + 1) {
        throw new InvariantError(
          `entry ${entry.index} was applied after entry ${this.state.index}`,
        );
      }
      const commands = [...this.state.commands];
      if (entry.payload.length > 0) commands.push(entry.payload.toString());
      this.state = { index: entry.index, term: entry.term, commands };
      this.onApply(entry);
    }
  }
}

export class ToyIncoming implements IncomingSnapshot {
  #bytes: Buffer | null = Buffer.alloc(0);

  constructor(private readonly gate: Gate) {}

  async write(data: Buffer): Promise<void> {
    await this.gate.pass();
    this.#bytes = Buffer.concat([this.#received(), data]);
  }

  async finish(): Promise<void> {
    const bytes = this.#received();
    if (bytes.length < 4 || crc32(bytes.subarray(4)) !== bytes.readUInt32BE(0)) {
      throw new Error('snapshot is damaged');
    }
  }

  async abandon(): Promise<void> {
    this.#bytes = null;
  }

  read(): ToyState {
    return JSON.parse(this.#received().subarray(4).toString()) as ToyState;
  }

  #received(): Buffer {
    if (!this.#bytes) throw new InvariantError('a snapshot was used after it had been abandoned');
    return this.#bytes;
  }
}

/** Four bytes of checksum, then JSON. */
function serialise(state: ToyState): Buffer {
  const body = Buffer.from(JSON.stringify(state));
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32BE(crc32(body));
  return Buffer.concat([checksum, body]);
}
