import assert from 'node:assert/strict';
import type { PeerHandler } from '../../../../src/raft/ports.js';
import { createTransport } from '../../../../src/testing/simulation/network.js';
import {
  decodeArgs,
  decodeReply,
  encodeArgs,
  encodeReply,
} from '../../../../src/transport/messages.js';
import type { Invariants } from '../../../simulation/invariants.js';
import type { Member } from './member.js';

interface Call {
  readonly rpc: keyof PeerHandler;
  readonly args: object;
  readonly from: Member;
  readonly to: Member;
  /** Number of its requests and replies in transit or being handled. */
  copies: number;
  resolve(reply: unknown): void;
}

/** A request or reply in transit, as bytes. */
export interface Message extends Pick<Call, 'rpc' | 'from' | 'to'> {
  readonly isReply: boolean;
  readonly bytes: Buffer;
  readonly call: Call;
}

/** Holds every message until the script delivers, drops or duplicates it. */
export class Network {
  readonly messages: Message[] = [];
  /** All messages that were sent. */
  readonly sent: Message[] = [];
  /** Members whose process has ended, as their peers see it. */
  readonly ended = new Set<bigint>();
  /** Number of checks whether a process has ended. */
  processChecks = 0;
  onSend?: (message: Message) => void;
  /** The calls that wait for a reply. */
  readonly calls = new Set<Call>();
  /** The links that are cut, as `from>to`. */
  readonly #cut = new Set<string>();

  /** @param onMalformed is called when a member rejects a request as malformed */
  constructor(
    private readonly members: readonly Member[],
    private readonly invariants: Invariants,
    private readonly onMalformed: (error: Error) => void,
  ) {}

  /** The transport of the next process of `from`. It sends nothing after a crash. */
  transportFor(from: Member) {
    const { clock } = from;
    return createTransport(
      (name, peer, args) =>
        new Promise((resolve) => {
          if (from.clock !== clock) return;
          const rpc = name as Call['rpc'];
          const to = this.members.find(({ id }) => id === peer)!;
          const call = { rpc, args, from, to, copies: 1, resolve };
          this.calls.add(call);
          this.invariants.onRequest(from, rpc, args);
          this.#post({ rpc, isReply: false, from, to, bytes: encodeArgs(rpc, args), call });
        }),
      async (peer) => {
        this.processChecks++;
        return this.ended.has(peer);
      },
    );
  }

  /** Delivers `message` to its receiver. The reply is sent when it is ready. */
  deliver(message: Message): void {
    const { rpc, call, bytes } = this.#take(message);
    if (message.isReply) this.#end(call, decodeReply(rpc, Buffer.from(bytes)));
    else this.#receive(message).catch(this.onMalformed);
  }

  drop(message: Message): void {
    this.#lose(this.#take(message).call);
  }

  /** The transport repeats no message. Consensus relies on this only for forwarded proposals. */
  duplicate(message: Message): void {
    if (message.rpc === 'forwardProposals') return;
    message.call.copies++;
    this.messages.push({ ...message, bytes: Buffer.from(message.bytes) });
  }

  /** Drops the messages on the link until `heal`, and ends the calls over it. */
  cut(from: Member, to: Member): void {
    this.#cut.add(`${from.id}>${to.id}`);
    for (const message of [...this.messages]) if (this.#isCut(message)) this.drop(message);
    for (const call of this.calls) if (this.#isCut(call)) this.#end(call, null);
  }

  heal(): void {
    this.#cut.clear();
  }

  /**
   * Called when a member crashes: its own calls end, and calls to it fail. Messages in transit
   * remain.
   */
  disconnect(member: Member): void {
    for (const call of this.calls) {
      const isInTransit = this.messages.some((message) => message.call === call);
      if (call.from === member) this.calls.delete(call);
      else if (call.to === member && !isInTransit) this.#end(call, null);
    }
  }

  #post(message: Message): void {
    this.sent.push(message);
    this.onSend?.(message);
    if (this.#isCut(message)) this.#lose(message.call);
    else this.messages.push(message);
  }

  async #receive({ rpc, from, to, call, bytes }: Message): Promise<void> {
    const { node } = to;
    if (!node || node.status.isStopped) return this.#lose(call);
    const args = decodeArgs(rpc, Buffer.from(bytes));
    const reply = await node.peerHandler[rpc](args as never);
    if (to.node !== node) return; // it crashed before it could answer
    if (reply === null) return this.#lose(call);
    this.invariants.onReply(to, rpc, args, reply);
    this.#post({ rpc, isReply: true, from: to, to: from, bytes: encodeReply(rpc, reply), call });
  }

  /** A copy is lost. If it was the last one, the call fails. */
  #lose(call: Call): void {
    if (--call.copies === 0) this.#end(call, null);
  }

  #end(call: Call, reply: unknown): void {
    if (this.calls.delete(call)) call.resolve(reply);
  }

  #take(message: Message): Message {
    assert.ok(this.messages.includes(message), 'the message is not on the network any more');
    this.messages.splice(this.messages.indexOf(message), 1);
    return message;
  }

  #isCut({ from, to }: Call | Message): boolean {
    return this.#cut.has(`${from.id}>${to.id}`);
  }
}
