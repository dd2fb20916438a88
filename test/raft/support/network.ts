import type { MemberId } from '../../../src/raft/messages.js';
import type { PeerHandler, Transport } from '../../../src/raft/ports.js';
import {
  decodeArgs,
  decodeReply,
  encodeArgs,
  encodeReply,
  type RpcName as AnyRpcName,
  type Rpcs,
} from '../../../src/transport/messages.js';

/** The RPCs of consensus. */
type RpcName = AnyRpcName & keyof PeerHandler;

/** The network's view of a member. */
export interface Endpoint {
  readonly id: MemberId;
  /** Number of the process. Replies to earlier processes are lost. */
  readonly boot: number;
  /** Null if it is down. */
  readonly handler: PeerHandler | null;
  now(): number;
}

interface Call {
  readonly rpc: RpcName;
  /** The sent arguments. Only used to distinguish the kinds of messages. */
  readonly args: unknown;
  readonly from: Endpoint;
  readonly to: Endpoint;
  /** Number of its requests and replies in transit or being handled. */
  copies: number;
  isOpen: boolean;
  readonly resolve: (reply: never) => void;
}

/** A request or reply in transit, as bytes. */
export interface Message {
  readonly number: number;
  readonly rpc: RpcName;
  readonly isReply: boolean;
  readonly from: Endpoint;
  readonly to: Endpoint;
  bytes: Buffer;
  readonly call: Call;
}

/** Holds every message until the script delivers, drops or duplicates it. */
export class Network {
  messages: Message[] = [];
  /** Links that are cut, as `from>to`. */
  readonly cut = new Set<string>();
  /** Members whose process has ended, as their peers see it. */
  readonly ended = new Set<MemberId>();
  /** Number of checks whether a process has ended. */
  processChecks = 0;
  /** Called when a reply is sent. Its content must be on disk by then. */
  onReply: (from: Endpoint, rpc: RpcName, args: never, reply: never) => void = () => {};
  /** Called when a message is sent. */
  onSend: (message: Message) => void = () => {};
  /** Called when a member rejects a request as malformed. */
  onMalformed: (error: Error) => void = () => {};
  #calls = new Set<Call>();
  #nextNumber = 1;

  constructor(private readonly endpoints: ReadonlyMap<MemberId, Endpoint>) {}

  /** Number of calls to `endpoint` that wait for a reply. */
  openCallsTo(endpoint: Endpoint, rpc: RpcName): number {
    return [...this.#calls].filter((call) => call.to === endpoint && call.rpc === rpc).length;
  }

  transportFor(from: Endpoint): Transport {
    const boot = from.boot;
    const send =
      <N extends RpcName>(rpc: N) =>
      (peer: MemberId, args: Rpcs[N]['args']) =>
        this.#send(rpc, from, boot, peer, args);
    return {
      requestVote: send('requestVote'),
      appendEntries: send('appendEntries'),
      installSnapshot: send('installSnapshot'),
      timeoutNow: send('timeoutNow'),
      forwardProposals: send('forwardProposals'),
      readIndex: send('readIndex'),
      forwardRequest: send('forwardRequest'),
      isDown: (peer) => {
        this.processChecks++;
        return Promise.resolve(this.ended.has(peer));
      },
    };
  }

  /** Delivers `message` to its receiver. The reply is sent when it is ready. */
  deliver(message: Message): void {
    this.#take(message);
    if (message.isReply) this.#deliverReply(message);
    else this.#deliverRequest(message);
  }

  drop(message: Message): void {
    this.#take(message);
    this.#lose(message.call);
  }

  /** The transport repeats no message. Consensus relies on this only for forwarded proposals. */
  duplicate(message: Message): void {
    if (message.rpc === 'forwardProposals') return;
    message.call.copies++;
    this.messages.push({
      ...message,
      number: this.#nextNumber++,
      bytes: Buffer.from(message.bytes),
    });
  }

  /** Drops the messages on cut links, and ends the calls over them. */
  dropCut(): void {
    for (const message of [...this.messages]) {
      if (this.#isCut(message.from, message.to)) this.drop(message);
    }
    for (const call of this.#calls) if (this.#isCut(call.from, call.to)) this.#end(call, null);
  }

  /**
   * Called when a member crashes: its own calls end, and calls to it fail. Messages in transit
   * remain.
   */
  disconnect(endpoint: Endpoint): void {
    for (const call of this.#calls) {
      if (call.from === endpoint) {
        call.isOpen = false;
        this.#calls.delete(call);
      } else if (call.to === endpoint && !this.messages.some((message) => message.call === call)) {
        this.#end(call, null);
      }
    }
  }

  #send<N extends RpcName>(
    rpc: N,
    from: Endpoint,
    boot: number,
    peer: MemberId,
    args: Rpcs[N]['args'],
  ): Promise<Rpcs[N]['reply'] | null> {
    const to = this.endpoints.get(peer);
    if (!to) throw new Error(`there is no member ${peer}`);
    if (from.boot !== boot) return new Promise(() => {});
    return new Promise((resolve) => {
      const call: Call = { rpc, args, from, to, copies: 1, isOpen: true, resolve };
      this.#calls.add(call);
      const bytes = encodeArgs(rpc, args);
      this.#post({ number: this.#nextNumber++, rpc, isReply: false, from, to, bytes, call });
    });
  }

  #post(message: Message): void {
    this.onSend(message);
    if (this.#isCut(message.from, message.to)) this.#lose(message.call);
    else this.messages.push(message);
  }

  #deliverRequest({ rpc, call, bytes }: Message): void {
    const { to, from } = call;
    const { handler, boot } = to;
    if (!handler) {
      this.#lose(call);
      return;
    }
    const args: unknown = decodeArgs(rpc, Buffer.from(bytes));
    const answer = handler[rpc](args as never).catch((error: Error) => {
      this.onMalformed(error);
      return null;
    });
    void answer.then((reply) => {
      if (to.boot !== boot) return; // it died before it could answer
      if (reply === null) {
        this.#lose(call);
        return;
      }
      this.onReply(to, rpc, args as never, reply as never);
      const replyBytes = encodeReply(rpc, reply);
      this.#post({
        number: this.#nextNumber++,
        rpc,
        isReply: true,
        from: to,
        to: from,
        bytes: replyBytes,
        call,
      });
    });
  }

  #deliverReply({ rpc, call, bytes }: Message): void {
    call.copies--;
    this.#end(call, decodeReply(rpc, Buffer.from(bytes)));
  }

  /** A copy is lost. If it was the last one, the call fails. */
  #lose(call: Call): void {
    call.copies--;
    if (call.copies === 0) this.#end(call, null);
  }

  #end(call: Call, reply: unknown): void {
    if (!call.isOpen) return;
    call.isOpen = false;
    this.#calls.delete(call);
    call.resolve(reply as never);
  }

  #take(message: Message): void {
    const position = this.messages.indexOf(message);
    if (position < 0) throw new Error(`message ${message.number} is not on the network any more`);
    this.messages.splice(position, 1);
  }

  #isCut(from: Endpoint, to: Endpoint): boolean {
    return this.cut.has(`${from.id}>${to.id}`);
  }
}
