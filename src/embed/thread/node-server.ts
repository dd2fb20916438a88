import type { Socket } from 'node:net';
import { MemoryBudget } from '../../admission/memory-budget.js';
import { SERVER_STOPPED, toStatus } from '../../api/errors.js';
import { LocalServices } from '../../api/local-services.js';
import type { ServerConfig } from '../../config/server-config.js';
import { every, TICK_MS, TickClock } from '../../lib/clock.js';
import { Condition } from '../../lib/condition.js';
import { formatPaddedId } from '../../lib/ids.js';
import { CLOSING_WAIT_MS, DRAIN_WAIT_MS } from '../../lib/limits.js';
import type { Logger } from '../../lib/logger.js';
import type { Member } from '../../member/member.js';
import { mergeTables, type ServiceTable, type UnaryHandler } from '../../rpc/handlers.js';
import type { Server } from '../../server/server.js';
import { packError } from '../errors.js';
import type { SharedNodeOptions } from '../node-options.js';
import { type MemberState, METRICS, PROTOCOL_VERSION, STATE_INTERVAL_MS } from '../protocol.js';
import type { NodeStatus } from '../status.js';
import { NodeSession } from './session.js';

/** Serves all nodes that use one member, whether they run in this process or in another. */
export class NodeServer {
  readonly #clock = new TickClock();
  readonly #sessions = new Set<NodeSession>();
  readonly #sessionChanged = new Condition();
  readonly #stopRepeating: () => void;
  #readState: (() => MemberState) | undefined;
  #services: LocalServices | null = null;
  #budget = new MemoryBudget();
  #state: MemberState | null = null;
  /**
   * Once this is true, newly connected nodes are not served. They wait until the member is started
   * again.
   */
  #isStopping = false;

  constructor(
    private readonly options: SharedNodeOptions,
    private readonly config: Pick<ServerConfig, 'name' | 'maxRequestBytes'>,
    private readonly logger: Logger,
  ) {
    this.#stopRepeating = every(this.#clock, STATE_INTERVAL_MS, () =>
      this.#sendState(this.#sessions),
    );
  }

  accept(socket: Socket): void {
    const session: NodeSession = new NodeSession(socket, {
      clock: this.#clock,
      services: () => this.#services as LocalServices,
      budget: () => this.#budget,
      whyNoLeader: () => this.#state?.whyNoLeader,
      onChange: () => {
        if (session.phase === 'closed') this.#sessions.delete(session);
        this.#sessionChanged.notifyAll();
      },
    });
    this.#sessions.add(session);
    const { options } = this;
    session.notify({ kind: 'hello', version: PROTOCOL_VERSION, options, pid: process.pid });
    this.#sendState([session]);
  }

  /**
   * Lets the nodes call the member of `server`, and keeps them informed of that member's state.
   * Call this method again whenever the server has replaced its member.
   */
  serve(server: Server): void {
    const { name, maxRequestBytes } = this.config;
    const { member } = server;
    const table = { ...server.table, ...mergeTables(server.table, this.#nodeService(server)) };
    // End the calls that are still open on the previous member, so that clients resume their
    // watches and lease renewals on the new one.
    for (const session of this.#sessions) session.cutOff(SERVER_STOPPED);
    this.#readState = stateReader(server, name);
    this.#budget = server.budget;
    this.#services = new LocalServices(table, maxRequestBytes, this.logger);
    this.#publish();
    void this.#publishAfterEach(member, () => member.consensus.leadershipChange());
    void this.#publishAfterEach(member, () => this.#clock.sleep(TICK_MS));
    void server.ready.then(() => this.#publish());
  }

  /**
   * Finds out whether another node will start the member again after it stops. This method first
   * waits for closing nodes to finish, because they will not restart the member.
   * @returns true if a node that can run the member is still connected
   */
  async hasSuccessor(): Promise<boolean> {
    // A node's `closing` can wait behind many calls. Its answer arrives after all that it has sent.
    for (const session of this.#successors) session.askWork();
    const isSettled = (session: NodeSession) => hasAnswered(session) && session.phase !== 'closing';
    await this.#untilAll(isSettled, CLOSING_WAIT_MS);
    return this.#successors.length > 0;
  }

  /**
   * Whether a node runs work that ends by itself, or is closing. A node that does not answer in
   * time counts as working, because its work may be blocking its event loop.
   */
  async isWorking(timeoutMs: number): Promise<boolean> {
    for (const session of this.#successors.filter(hasAnswered)) session.askWork();
    await this.#untilAll(hasAnswered, timeoutMs);
    return this.#successors.some(
      (session) => session.phase === 'closing' || session.isWorking || !hasAnswered(session),
    );
  }

  /**
   * Lets the nodes finish their unary calls before the member stops, so that no write has an
   * unknown outcome.
   */
  async drain(): Promise<void> {
    this.#isStopping = true;
    for (const session of this.#sessions) session.notify({ kind: 'stopping' });
    await this.#untilAll(({ phase }) => phase === 'drained', DRAIN_WAIT_MS);
    for (const session of this.#sessions) session.cutOff(SERVER_STOPPED);
  }

  /** Reports the failure to the nodes. They fail too, and do not restart the member. */
  fail(error: Error): void {
    this.#isStopping = true;
    for (const session of this.#sessions) {
      session.notify({ kind: 'failed', error: packError(error) });
    }
  }

  close(): void {
    this.#stopRepeating();
    this.#isStopping = true;
    for (const session of this.#sessions) session.frames.close();
  }

  get #successors(): NodeSession[] {
    return [...this.#sessions].filter(({ canTakeOver }) => canTakeOver);
  }

  async #publishAfterEach(member: Member, event: () => Promise<unknown>): Promise<void> {
    while (!this.#isStopping && !member.isStopped) {
      await event();
      this.#publish();
    }
  }

  /**
   * Sends the member's state to the nodes if the state has changed. An unchanged state is not sent
   * here, so that an idle member seldom wakes up the applications that use it.
   */
  #publish(): void {
    if (this.#readState === undefined || this.#isStopping) return;
    const state = this.#readState();
    if (JSON.stringify(state) === JSON.stringify(this.#state)) return;
    this.#state = state;
    this.#sendState(this.#sessions);
  }

  #sendState(sessions: Iterable<NodeSession>): void {
    if (this.#state === null || this.#isStopping) return;
    for (const session of sessions) session.sendState(this.#state);
  }

  #untilAll(isDone: (session: NodeSession) => boolean, timeoutMs: number): Promise<void> {
    const areAllDone = () => [...this.#sessions].every(isDone);
    return this.#sessionChanged.waitUntil(areAllDone, this.#clock, timeoutMs);
  }

  #nodeService({ metrics }: Server): ServiceTable {
    const handler: UnaryHandler = (_request, _call, reply) =>
      void metrics().then(
        (text) => reply(null, Buffer.from(text)),
        (error: Error) => reply(toStatus(error, this.logger)),
      );
    return { unary: new Map([[METRICS, handler]]), streams: new Map() };
  }
}

/** Whether a node has answered each `askWork`. Only nodes that can take over have to answer. */
function hasAnswered({ unanswered, canTakeOver }: NodeSession): boolean {
  return unanswered === 0 || !canTakeOver;
}

/** Returns a function that describes a running member for its nodes. */
function stateReader(server: Server, name: string): () => MemberState {
  let isReady = false;
  void server.ready.then(() => (isReady = true));
  return () => {
    const status = readStatus(server.member, name);
    return {
      status,
      clientUrls: server.clientUrls,
      isReady: isReady && !status.isStopped,
      whyNoLeader: status.leader === null ? explainNoLeader(server) : null,
    };
  };
}

/**
 * Describes how long the member has had no leader, and which peers answer. For example:
 * `none has been known for 3.1 s, in term 4; http://b:2380 answers; http://c:2380 does not answer`.
 */
function explainNoLeader({ member, reaches }: Server): string {
  const { term, leaderlessMs } = member.consensus;
  const peers = member
    .members()
    .filter(({ id }) => id !== member.memberId)
    .map(({ id, peerURLs }) => `${peerURLs.join()} ${reaches(id) ? 'answers' : 'does not answer'}`);
  const why =
    peers.join('; ') || 'this is the only member and will become leader after its election timeout';
  return `none has been known for ${(leaderlessMs / 1000).toFixed(1)} s, in term ${term}; ${why}`;
}

function readStatus(member: Member, name: string): NodeStatus {
  const { memberId, clusterId, leaderId, role, term, revision, commitIndex, lastApplied } =
    member.status();
  return {
    id: formatPaddedId(memberId),
    name,
    clusterId: formatPaddedId(clusterId),
    role,
    term,
    isStopped: member.isStopped,
    leader: leaderId === null ? null : formatPaddedId(leaderId),
    revision,
    commitIndex,
    appliedIndex: lastApplied,
    members: member.members().map(({ id, name, isLearner, peerURLs, clientURLs }) => ({
      id: formatPaddedId(id),
      name,
      isLearner,
      peerUrls: peerURLs,
      clientUrls: clientURLs,
    })),
  };
}
