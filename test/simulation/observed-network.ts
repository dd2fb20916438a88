import type { MemberIdentity } from '../../src/member/identity/member-identity.js';
import type { MemberId } from '../../src/raft/messages.js';
import { Network, type NetworkOptions } from '../../src/testing/simulation/network.js';
import type { Machine } from '../../src/testing/simulation/scheduler.js';
import type { RpcName } from '../../src/transport/messages.js';
import type { FaultyLinks } from './faulty-links.js';

export interface ObservedNetworkOptions extends NetworkOptions {
  readonly links: FaultyLinks;
  /** Observes requests and replies when they are sent. */
  readonly observer?: {
    onRequest(from: Machine, rpc: RpcName, args: object): void;
    onReply(from: Machine, rpc: RpcName, args: object, reply: object): void;
  };
  /**
   * Decides whether a request reaches the member on the machine `to`. By default, every request
   * does.
   */
  readonly accepts?: (from: Machine, to: Machine) => boolean;
}

/** A network that shows all messages to an observer, and whose members can refuse connections. */
export class ObservedNetwork extends Network {
  /**
   * The identities that were registered with `identify`, by machine. When two processes connect,
   * they compare their incarnations (see MemberIdentity) to detect a member that runs on an
   * outdated data directory. The comparison is skipped if either machine is missing from this map.
   */
  readonly #incarnations = new Map<
    Machine,
    { readonly id: MemberId; readonly identity: MemberIdentity }
  >();
  /** Connections on which both processes have accepted each other. */
  readonly #connections = new Set<string>();

  constructor(protected override readonly options: ObservedNetworkOptions) {
    super(options);
  }

  /**
   * Registers the identity of the process that now runs on `machine`. When the process connects to
   * a peer, the two use their identities to compare incarnations.
   */
  identify(id: MemberId, machine: Machine, identity: MemberIdentity): void {
    this.#incarnations.set(machine, { id, identity });
  }

  protected override isPortClosed(from: Machine, to: Machine): boolean {
    return !this.options.links.canConnect(from.index, to.index);
  }

  protected override onRequest(from: Machine, to: Machine, rpc: RpcName, args: object) {
    const { observer, accepts } = this.options;
    const { boot } = from;
    // The first request on a connection counts as sent only after both ends have accepted the
    // connection. Such a request is therefore reported to the observer when it arrives, and not
    // here.
    const isConnected =
      !this.#incarnations.has(from) || this.#connections.has(connectionKey(from, boot, to));
    if (isConnected) observer?.onRequest(from, rpc, args);
    return (): boolean => {
      const isRefused = accepts?.(from, to) === false;
      const wasNeverSent = !isConnected && !from.runs(boot);
      if (isRefused || wasNeverSent || !this.#connect(from, boot, to)) return false;
      if (!isConnected) observer?.onRequest(from, rpc, args);
      return true;
    };
  }

  protected override onReply(from: Machine, rpc: RpcName, args: object, reply: object): void {
    this.options.observer?.onReply(from, rpc, args, reply);
  }

  /**
   * Whether both processes accept the connection. As in src/transport, they compare their
   * incarnations when the connection opens.
   */
  #connect(from: Machine, boot: number, to: Machine): boolean {
    const connection = connectionKey(from, boot, to);
    const [caller, callee] = [this.#incarnations.get(from), this.#incarnations.get(to)];
    if (this.#connections.has(connection) || !caller || !callee) return true;
    if (!from.runs(boot)) return false;
    if (callee.identity.accepts(caller.identity.credentialsFor(callee.id))) {
      this.#connections.add(connection);
      return true;
    }
    const answer = callee.identity.credentialsFor(caller.id);
    const { scheduler, links } = this.options;
    for (const delayMs of links.fate(to.index, from.index, scheduler.nowMs)) {
      scheduler.afterOn(from, boot, delayMs, 'refusal', () => caller.identity.accepts(answer));
    }
    return false;
  }
}

function connectionKey(from: Machine, boot: number, to: Machine): string {
  return `${from.name}#${boot} ${to.name}#${to.boot}`;
}
