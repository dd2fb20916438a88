import type { MemberId } from '../../raft/messages.js';
import type { PeerCallHandler, PeerClient, PeerHandler, Transport } from '../../raft/ports.js';
import {
  decodeArgs,
  decodeReply,
  encodeArgs,
  encodeReply,
  REPLY_FIELDS,
  type RpcName,
  type Rpcs,
} from '../../transport/messages.js';
import { isForEntries } from '../../transport/peer.js';
import type { Links } from './links.js';
import type { Machine, Scheduler } from './scheduler.js';

export interface NetworkOptions {
  readonly scheduler: Scheduler;
  readonly links: Links;
  /**
   * How long a member takes to notice that a connection is silent. The member's pending requests on
   * that connection then resolve to null.
   */
  readonly silenceMs: number;
}

/** The methods with which a member handles requests from its peers. */
type Handler = PeerHandler & Partial<PeerCallHandler>;

interface Endpoint {
  readonly machine: Machine;
  /** The handler of the process that runs on the machine, or null while no process is running. */
  handler: Handler | null;
}

/** An RPC between two processes. */
interface Call<N extends RpcName> {
  readonly rpc: N;
  readonly from: Machine;
  readonly boot: number;
  readonly endpoint: Endpoint;
  /** True if the request or its reply will never arrive. */
  isLost: boolean;
  readonly end: (reply: Rpcs[N]['reply'] | null) => void;
}

/**
 * Carries RPCs between the members of a simulated cluster, and encodes each message as bytes. As in
 * src/transport, a request has no timeout. It stays pending until its reply arrives, however late,
 * or until its connection breaks.
 */
export class Network {
  readonly #endpoints = new Map<MemberId, Endpoint>();

  constructor(protected readonly options: NetworkOptions) {}

  /** Lets a subclass refuse connections. */
  protected isPortClosed?(from: Machine, to: Machine): boolean;

  /** Lets a subclass see each request. The returned function decides whether it is received. */
  protected onRequest?(from: Machine, to: Machine, rpc: RpcName, args: object): () => boolean;

  protected onReply?(from: Machine, rpc: RpcName, args: object, reply: object): void;

  /** Sets the handler for requests to member `id`. */
  attach(id: MemberId, machine: Machine, handler: Handler | null): void {
    const endpoint = this.#endpoints.get(id);
    // Reuse the endpoint, because messages in transit refer to it and must reach the handler that
    // is current when they arrive. A new endpoint is needed if the machine has changed, which
    // happens when a member is started again after its first start has failed.
    if (endpoint?.machine === machine) endpoint.handler = handler;
    else this.#endpoints.set(id, { machine, handler });
  }

  /** Returns the transport for the process that currently runs on `machine`. */
  transport(machine: Machine): Transport & PeerClient {
    const { boot } = machine;
    return createTransport(
      (...request) => this.#call(machine, boot, ...request),
      (peer) => this.#isDown(machine, boot, peer),
    );
  }

  /**
   * Simulates Transport.isDown. The refusal of a connection is treated like a message: it arrives
   * after the same delay as a message would, and it can be lost.
   */
  #isDown(from: Machine, boot: number, peer: MemberId): Promise<boolean> {
    const { scheduler, links, silenceMs } = this.options;
    const endpoint = this.#endpoints.get(peer);
    return new Promise((resolve) => {
      const [delayMs] = endpoint
        ? links.fate(from.index, endpoint.machine.index, scheduler.nowMs)
        : [];
      const isPortClosed = endpoint && this.isPortClosed?.(from, endpoint.machine);
      scheduler.afterOn(from, boot, delayMs ?? silenceMs, 'connection', () =>
        resolve(delayMs !== undefined && (endpoint?.handler === null || isPortClosed === true)),
      );
    });
  }

  #call<N extends RpcName>(
    from: Machine,
    boot: number,
    rpc: N,
    peer: MemberId,
    args: Rpcs[N]['args'],
    timeoutMs?: number,
  ): Promise<Rpcs[N]['reply'] | null> {
    const { scheduler, silenceMs } = this.options;
    const endpoint = this.#endpoints.get(peer);
    return new Promise((resolve) => {
      if (!from.runs(boot)) return;
      // The member was added, but its machine does not exist yet.
      if (endpoint === undefined) return resolve(null);
      const { machine: to } = endpoint;
      const peerBoot = to.boot;
      const end = (reply: Rpcs[N]['reply'] | null): void => {
        scheduler.cancel(keepalive);
        resolve(reply);
      };
      const check = (): void => {
        if (timeoutMs !== undefined || call.isLost || to.status !== 'up' || to.boot !== peerBoot) {
          end(null);
        } else {
          keepalive = scheduler.afterOn(from, boot, silenceMs, 'keepalive', check);
        }
      };
      let keepalive = scheduler.afterOn(from, boot, timeoutMs ?? silenceMs, 'keepalive', check);
      const call: Call<N> = { rpc, from, boot, endpoint, isLost: false, end };
      this.#send(call, args);
    });
  }

  #send<N extends RpcName>(call: Call<N>, args: Rpcs[N]['args']): void {
    const { scheduler, links } = this.options;
    const { rpc, from, endpoint } = call;
    const to = endpoint.machine;
    const isReceived = this.onRequest?.(from, to, rpc, args);
    if (scheduler.tracing) scheduler.note(`${from.name} -> ${to.name} ${rpc} ${brief(args)}`);
    const bytes = encodeArgs(rpc, args);
    const isOpen = to.status !== 'down' && !this.isPortClosed?.(from, to);
    const delays = isOpen
      ? links.fate(from.index, to.index, scheduler.nowMs, bytes.length, isForEntries(rpc, args))
      : [];
    call.isLost = delays.length === 0;
    const { repairs } = links;
    // The simulation may duplicate any message except a forwarded proposal, which the leader would
    // append twice. The real transport never duplicates a message.
    for (const delayMs of rpc === 'forwardProposals' ? delays.slice(0, 1) : delays) {
      scheduler.arriveAt(to, delayMs, rpc, () => {
        // Drop a TimeoutNow that was sent before the links were repaired. It would start an
        // election, and the simulator checks that the leader does not change after that repair.
        const isFromBeforeHealing = rpc === 'timeoutNow' && links.repairs !== repairs;
        if (isFromBeforeHealing || endpoint.handler === null || isReceived?.() === false) {
          call.isLost = true;
          return;
        }
        this.#receive(call, decodeArgs(rpc, Buffer.from(bytes))).catch((cause: unknown) => {
          scheduler.fail(
            new Error(`the ${rpc} handler of ${to.name} threw, but must never do so`, { cause }),
          );
        });
      });
    }
  }

  /**
   * Delivers a request to the receiving machine's current process, and sends the reply back.
   */
  async #receive<N extends RpcName>(call: Call<N>, args: Rpcs[N]['args']): Promise<void> {
    const { scheduler, links } = this.options;
    const { rpc, from } = call;
    const { machine, handler } = call.endpoint;
    const { boot } = machine;
    const reply: Rpcs[N]['reply'] | null = (await handler?.[rpc]?.(args as never)) ?? null;
    if (!machine.runs(boot)) return;
    if (reply) this.onReply?.(machine, rpc, args, reply);
    if (scheduler.tracing) {
      scheduler.note(`${machine.name} => ${from.name} ${rpc} reply ${brief(reply ?? {})}`);
    }
    const bytes = reply && encodeReply(rpc, reply);
    const [delayMs] = links.fate(
      machine.index,
      from.index,
      scheduler.nowMs,
      bytes?.length,
      isForEntries(rpc, args),
    );
    if (delayMs === undefined) {
      call.isLost = true;
    } else {
      scheduler.afterOn(from, call.boot, delayMs, `${rpc} reply`, () =>
        call.end(bytes && decodeReply(rpc, bytes)),
      );
    }
  }
}

/** A transport that passes the requests of all RPCs to `send`. Only `callPeer` has a timeout. */
export function createTransport(
  send: (rpc: RpcName, peer: MemberId, args: never, timeoutMs: number) => Promise<unknown>,
  isDown: Transport['isDown'] = async () => false,
): Transport & PeerClient {
  const methods = Object.keys(REPLY_FIELDS).map((rpc) => [rpc, send.bind(null, rpc as RpcName)]);
  return { ...(Object.fromEntries(methods) as Transport & PeerClient), isDown };
}

/**
 * Formats a message for the trace. Numbers and flags are shown as they are. For buffers and arrays,
 * only the length is shown.
 */
function brief(message: object): string {
  const parts = Object.entries(message).map(([name, value]: [string, unknown]) => {
    if (Array.isArray(value)) return `${name}=[${value.length}]`;
    if (Buffer.isBuffer(value)) return `${name}=${value.length}B`;
    if (typeof value === 'object' && value !== null) return `${name}={${brief(value)}}`;
    return `${name}=${String(value)}`;
  });
  return parts.join(' ');
}
