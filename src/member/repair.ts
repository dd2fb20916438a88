import { formatId, shownName } from '../lib/ids.js';
import { allMemberIds } from '../raft/messages.js';
import { hasQuorum, hasVote, type RaftNode } from '../raft/node.js';
import type { MemberStatus, RepairResponse } from '../rpc/generated/raftkv.status.js';
import type { MemberContext } from './context.js';
import { MemberError, stoppedError } from './errors.js';
import type { StatusReporter } from './status/cluster-status.js';
import { findingText } from './status/findings.js';

/**
 * A peer that has announced a repair does not respond while it restarts. For this many election
 * timeouts after the announcement, this member therefore assumes that a silent peer is still
 * repairing the cluster.
 */
const REPAIR_TIMEOUTS = 60;

/**
 * A member stops with this error to request that it be restarted as the only member of a new
 * cluster.
 */
export class RestartForRepair extends MemberError {
  constructor() {
    super('MEMBER_STOPPED', 'restarting the member to repair its cluster');
  }
}

/**
 * The part of `raftkv repair` that runs inside a member, before that member restarts as the only
 * member of a new cluster.
 */
export class Repair {
  /**
   * The id of a reachable peer that reports that this member was removed from the cluster. While
   * this field is set, this member refuses to repair the cluster.
   */
  removalKnownBy: bigint | undefined;
  /** See `RepairResponse.gaps` in proto/status.proto. */
  gaps: readonly string[] = [];
  /** Whether `restart` was called. */
  isAccepted = false;
  /** The clock reading (ms) at which each peer last announced a repair. */
  readonly #announcedAt = new Map<bigint, number>();

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'halt'>,
    private readonly reporter: Pick<
      StatusReporter,
      'ask' | 'askUndiscovered' | 'ownRepairs' | 'checkIsolation' | 'isolation'
    >,
    /** Stops the member permanently. */
    private readonly leave: (reason: MemberError) => void,
  ) {}

  /**
   * Describes what would happen if the cluster were repaired from this member's data, or explains
   * why the repair is refused.
   *
   * @throws MemberError MEMBER_STOPPED
   */
  async plan(): Promise<RepairResponse> {
    const { clusterId, memberId, name, selfManagement, consensus, kv } = this.context;
    const { configuration } = consensus;
    const { voters, learners } = configuration;
    const isAsking = kv().members().length > 0 && !consensus.hasActiveLeader();
    const peers = isAsking ? [...voters, ...learners].filter((id) => id !== memberId) : [];
    const [answers, running] = await Promise.all([
      Promise.all(peers.map((id) => this.reporter.ask(id))),
      this.reporter.askUndiscovered(),
    ]);
    if (consensus.isStopped) throw stoppedError();
    const survivors = new Map<bigint, MemberStatus>();
    for (const [index, id] of peers.entries()) {
      if (answers[index]) survivors.set(id, answers[index]);
    }
    this.reporter.checkIsolation(running, [...survivors.keys()]);
    const listNames = (isListed: (id: bigint) => boolean) =>
      peers
        .filter(isListed)
        .map((id) => this.#formatName(id))
        .sort();
    const rival = peers.find((id) => survivors.get(id)?.isRepairing ?? this.#isRestarting(id));
    return {
      clusterId,
      memberId,
      name,
      isSelfManaged: selfManagement !== undefined,
      revision: kv().revision,
      unappliedEntries: consensus.log.lastIndex - consensus.lastApplied,
      missing: listNames((id) => !survivors.has(id) && hasVote(configuration, id)),
      survivors: listNames((id) => survivors.has(id)),
      betterEndpoints: [],
      gaps: this.gaps,
      ...this.#judge(survivors, rival),
    };
  }

  /**
   * Like `plan`, but also announces the repair to the other members, which then refuse to start a
   * repair of their own. If the result allows the repair, the caller must call `restart`.
   *
   * A member announces its repair before it queries the others. So if two members that can reach
   * each other both start a repair, at least one learns of the other's repair and refuses.
   */
  async announce(): Promise<RepairResponse> {
    this.reporter.ownRepairs++;
    const plan = await this.plan();
    if (plan.refusal !== '') this.reporter.ownRepairs--;
    return plan;
  }

  /** Stops the member. Its server starts it again, as the only member of a new cluster. */
  restart(): void {
    this.isAccepted = true;
    const { clock, heartbeatIntervalMs } = this.context;
    this.node.halt();
    // Wait a moment, because `leave` disconnects all clients, and the client that requested the
    // repair must get its response first.
    void clock.sleep(heartbeatIntervalMs).then(() => this.leave(new RestartForRepair()));
  }

  /** Called when a peer has announced a repair. */
  onAnnounced(peer: bigint): void {
    this.#announcedAt.set(peer, this.context.clock.now());
  }

  #isRestarting(peer: bigint): boolean {
    const { clock, electionTimeoutMs } = this.context;
    const announcedAt = this.#announcedAt.get(peer) ?? -Infinity;
    return clock.now() - announcedAt < REPAIR_TIMEOUTS * electionTimeoutMs;
  }

  /**
   * Decides whether this member must refuse to repair the cluster.
   *
   * @param survivors the status of each other member that has responded
   * @param rival another member that is already repairing the cluster, if there is one
   */
  #judge(survivors: ReadonlyMap<bigint, MemberStatus>, rival: bigint | undefined) {
    const { memberId, name, consensus, kv } = this.context;
    const { configuration, log } = consensus;
    if (!allMemberIds(configuration).includes(memberId) || kv().members().length === 0) {
      return { refusal: `${name} was removed, or has no usable data; use another member` };
    }
    const isLed = [...survivors.values()].some(({ leaderId }) => leaderId !== 0n);
    if (isLed || consensus.hasActiveLeader()) {
      return { refusal: 'the cluster has a leader; see `raftkv status`' };
    }
    if (this.reporter.isolation) return { refusal: findingText(this.reporter.isolation) };
    // The peer that knows of the removal refuses this member's connections, so it is not in
    // `survivors` and needs a separate check.
    if (this.removalKnownBy !== undefined) {
      const peer = this.#formatName(this.removalKnownBy);
      const advice = `run the repair on ${peer}, or stop ${peer}`;
      return { refusal: `${peer} knows that ${name} was removed; ${advice}` };
    }
    if (rival !== undefined) {
      const advice = 'if that repair fails, try again on only one member';
      return { refusal: `a repair has also begun on ${this.#formatName(rival)}; ${advice}` };
    }
    if (hasQuorum(configuration, (voter) => voter === memberId || survivors.has(voter))) {
      return { refusal: 'a majority of the voters is reachable and can elect a leader' };
    }
    // Find the member whose log would win an election. That log has all committed entries that the
    // other logs have (Raft paper, §5.4.1).
    let best = { id: memberId, term: log.lastTerm, index: log.lastIndex };
    for (const [id, { lastLogTerm: term, lastLogIndex: index }] of survivors) {
      const isLater = term > best.term || (term === best.term && index > best.index);
      if (isLater) best = { id, term, index };
    }
    if (best.id === memberId) return { refusal: '' };
    const better = this.#formatName(best.id);
    return {
      refusal:
        `${better} has more recent data than ${name}; ` +
        `run the repair on ${better}, or stop ${better}`,
      betterEndpoints: kv().member(best.id)?.clientURLs ?? [],
    };
  }

  #formatName(id: bigint): string {
    const record = this.context.kv().member(id);
    return record ? shownName(record) : formatId(id);
  }
}
