import { type Command, CommandKind, encodeCommand } from '../../kv/commands.js';
import {
  changedMembers,
  type ChangeProblem,
  encodeMemberChange,
  type MemberChange,
  type MemberList,
  type MemberRecord,
  problemOf,
} from '../../kv/members.js';
import { majorityOf } from '../../lib/voters.js';
import type { Configuration } from '../../raft/messages.js';
import type { RaftNode } from '../../raft/node.js';
import type { LogPosition, MemberChangeRequest } from '../../rpc/generated/raftkv.raft.js';
import type { MemberContext } from '../context.js';
import type { MemberErrorCode } from '../errors.js';

export type ChangeRequest = Omit<MemberChangeRequest, 'change'> & { readonly change: MemberChange };

/** Why a leader rejects a change. */
export const CHANGE_REFUSALS = [
  'MEMBER_ID_EXISTS',
  'MEMBER_URL_EXISTS',
  'MEMBER_NOT_FOUND',
  'MEMBER_NOT_LEARNER',
  'MEMBER_LEARNER_NOT_READY',
  'MEMBER_TOO_MANY_LEARNERS',
  'MEMBER_NOT_ENOUGH_STARTED',
  'MEMBER_UNHEALTHY',
  'MEMBER_TOO_MANY_REQUESTS',
] as const satisfies readonly MemberErrorCode[];

export type RefusalCode = (typeof CHANGE_REFUSALS)[number];

/** The result of MemberChangeResponse in proto/raft.proto. */
export type ChangeAnswer =
  | { readonly case: 'appended'; readonly value: LogPosition }
  | { readonly case: 'done'; readonly value: boolean }
  | { readonly case: 'refusal'; readonly value: RefusalCode };

/** How often a leader checks whether it can append the next change, in ms. */
const POLL_MS = 20;
/** Changes that may wait at a leader. */
export const MAX_WAITING_CHANGES = 100;
/**
 * The number of outcomes that a leader keeps for repeated requests, and of applied changes that a
 * member remembers.
 */
const MAX_REMEMBERED_CHANGES = 1000;
/** A learner that holds this fraction of the leader's log can be promoted, as in etcd. */
const IN_SYNC_PART = 0.9;
/**
 * The maximum number of learners in a self-managed cluster. The peer port must have room for their
 * connections.
 */
export const MAX_MANAGED_LEARNERS = 32;

/**
 * The leader's queue of membership changes.
 *
 * Invariant: a change is checked against the members that are in force. For this, the queue appends
 * one change after the other, each after the one before was applied here, and checks and appends it
 * in the same turn of the event loop. A request that is repeated in the same term gets the same
 * answer. While the autopilot moves votes, the queue waits.
 */
export class ReconfigurationQueue {
  #term = 0;
  readonly #outcomes = new Map<string, Promise<ChangeAnswer | null>>();
  readonly #waiting = new Set<MemberChange>();
  /** Settles when the newest request in the queue has its answer. */
  #last: Promise<unknown> = Promise.resolve();
  /** The names of changes that were applied here. */
  readonly #applied = new Set<string>();

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'appendEmptyEntry' | 'changeConfiguration'>,
    private readonly applier: { readonly isInstalling: boolean; readonly lastApplied: number },
    /** See `Autopilot.isMovingVotes`. */
    private readonly isMovingVotes: () => boolean,
  ) {}

  /**
   * Resolves to null when this member does not lead, or stops leading before there is an answer.
   */
  decide(request: ChangeRequest): Promise<ChangeAnswer | null> {
    const { isLeader, term } = this.context.consensus;
    if (!isLeader) return Promise.resolve(null);
    if (this.#term !== term) this.#outcomes.clear();
    this.#term = term;
    const name = nameOf(request);
    const known = this.#outcomes.get(name);
    if (known) return known;
    if (this.#waiting.size >= MAX_WAITING_CHANGES) {
      return Promise.resolve({ case: 'refusal', value: 'MEMBER_TOO_MANY_REQUESTS' });
    }
    this.#waiting.add(request.change);
    const outcome = this.#last
      .then(() => this.#decideNext(request, term))
      .finally(() => this.#waiting.delete(request.change));
    this.#last = Promise.allSettled([outcome]);
    this.#outcomes.set(name, outcome);
    forgetOldest(this.#outcomes);
    return outcome;
  }

  /** The changes that have no answer yet, in their order. */
  get waitingChanges(): MemberChange[] {
    return [...this.#waiting];
  }

  /** Appends a change without any check. `canAppend` must hold. */
  append({ bootId, sequence, change }: Omit<ChangeRequest, 'isRepeated'>): LogPosition {
    const next = configurationAfter(this.context.kv().members(), change);
    const request = encodeMemberChange(change);
    const payload = encodeCommand(CommandKind.changeMember, bootId, sequence, request);
    const entry = this.node.changeConfiguration(next, payload);
    if (typeof entry === 'string') {
      throw new Error(`a change that was found possible was refused: ${entry}`);
    }
    return { index: entry.index, term: entry.term };
  }

  /** Called after each change that was applied here, whichever member asked for it. */
  onApplied(command: Command): void {
    this.#applied.add(nameOf(command));
    forgetOldest(this.#applied);
  }

  async #decideNext(request: ChangeRequest, term: number): Promise<ChangeAnswer | null> {
    const { consensus, clock } = this.context;
    let emptyIndex: number | null = null;
    while (!consensus.isStopped && consensus.isLeader && consensus.term === term) {
      if (this.canAppend && !this.isMovingVotes()) {
        const answer = this.#attempt(request, emptyIndex);
        if (answer) return answer;
        emptyIndex ??= this.node.appendEmptyEntry();
      }
      await clock.sleep(POLL_MS);
    }
    return null;
  }

  /** Consensus accepts a change, and the state machine has applied the one before. */
  get canAppend(): boolean {
    const { consensus } = this.context;
    return (
      consensus.canChangeConfiguration &&
      !this.applier.isInstalling &&
      consensus.log.configurationIndex <= this.applier.lastApplied
    );
  }

  /**
   * Returns null while the answer depends on members that look healthy but have not proved it yet.
   *
   * @param emptyIndex the index of the empty entry that they must store as proof, or null if it is
   *   not appended yet
   */
  #attempt(request: ChangeRequest, emptyIndex: number | null): ChangeAnswer | null {
    const kv = this.context.kv();
    const { change, isRepeated } = request;
    const membership = { members: kv.members(), removed: kv.removedMembers };
    if (
      this.#applied.has(nameOf(request)) ||
      (isRepeated && isAlreadyApplied(change, membership))
    ) {
      return { case: 'done', value: true };
    }

    const lastIndex = emptyIndex === null ? this.context.consensus.log.lastIndex : emptyIndex - 1;
    const refusal = this.#check(change, lastIndex, 0);
    if (refusal) return { case: 'refusal', value: refusal };
    if (this.#check(change, lastIndex, emptyIndex ?? Infinity)) return null;
    const isSelfManaged = change.kind === 'add' && change.management !== undefined;
    const maxLearners = isSelfManaged ? MAX_MANAGED_LEARNERS : this.context.maxLearners;
    const problem = problemOf(change, membership, maxLearners);
    if (problem) return { case: 'refusal', value: REFUSALS_BY_PROBLEM[problem] };
    const next = configurationAfter(membership.members, change);
    // Without a voter nothing could be committed.
    if (next.voters.length === 0) return { case: 'refusal', value: 'MEMBER_NOT_ENOUGH_STARTED' };
    return { case: 'appended', value: this.append(request) };
  }

  /** @param provenIndex a member that has not stored this entry does not count as healthy */
  #check(change: MemberChange, lastIndex: number, provenIndex: number): RefusalCode | null {
    const { consensus, kv, memberId, strictReconfigCheck } = this.context;
    const { log, followers } = consensus;
    const view: ClusterView = {
      members: kv().members(),
      lastIndex,
      matchIndexOf: (id) =>
        id === memberId ? log.lastIndex : (followers.get(id)?.matchIndex ?? null),
      isHealthy: (id) => {
        const { isHealthy, storedIndex } = consensus.healthOf(id);
        return isHealthy && storedIndex >= provenIndex;
      },
    };
    return checkReconfiguration(change, view, strictReconfigCheck);
  }
}

/** What a leader knows of the members. */
export interface ClusterView {
  readonly members: readonly MemberRecord[];
  /** The last index of the leader's log. */
  readonly lastIndex: number;
  /** How much of the leader's log a member is known to hold; null when nothing is known of it. */
  matchIndexOf(id: bigint): number | null;
  isHealthy(id: bigint): boolean;
}

/**
 * Returns the reason why a change would endanger the cluster, or null if it is safe. This is etcd's
 * strict reconfig check, with the checks in the same order. Unlike etcd, it also requires a healthy
 * majority in the new configuration after a promotion.
 */
export function checkReconfiguration(
  change: MemberChange,
  view: ClusterView,
  isStrict: boolean,
): RefusalCode | null {
  if (change.kind === 'promote') {
    // The leader still sends the log to a member that was just removed, but that one cannot be
    // promoted.
    const learner = view.members.find(({ id }) => id === change.id);
    if (!learner) return 'MEMBER_NOT_FOUND';
    // A learner stops as soon as it has announced its stop.
    if (learner.management?.isStopping) return 'MEMBER_LEARNER_NOT_READY';
    if (!isInSync(change.id, view)) return 'MEMBER_LEARNER_NOT_READY';
  }
  if (!isStrict) return null;
  const voters = view.members.filter(({ isLearner }) => !isLearner);
  switch (change.kind) {
    case 'add':
      // A self-managed cluster needs new learners most when a voter is down.
      if (change.management && change.isLearner) return null;
      return checkAddition(change.isLearner, voters, view);
    case 'promote':
      return checkPromotion(change.id, voters, view);
    case 'demote':
    case 'remove':
      return checkRemoval(change.id, voters, view);
    case 'moveVotes':
    case 'update':
    case 'announce':
      return null;
  }
}

function checkAddition(
  isLearner: boolean,
  voters: readonly MemberRecord[],
  view: ClusterView,
): RefusalCode | null {
  const started = countStarted(voters, view);
  // A single voter may add a second one, although commits then wait for it.
  const isSecond = started === 1 && voters.length === 1;
  if (!isLearner && !isSecond && started < majorityOf(voters.length + 1)) {
    return 'MEMBER_NOT_ENOUGH_STARTED';
  }
  // Counts the new member as a voter that is down. A learner too, because it will be promoted.
  const needed = Math.min(majorityOf(voters.length + 1), voters.length);
  return countHealthy(voters, view) >= needed ? null : 'MEMBER_UNHEALTHY';
}

function checkPromotion(
  id: bigint,
  voters: readonly MemberRecord[],
  view: ClusterView,
): RefusalCode | null {
  const majority = majorityOf(voters.length + 1);
  // The learner has started, or it would not be in sync.
  if (countStarted(voters, view) + 1 < majority) return 'MEMBER_NOT_ENOUGH_STARTED';
  // The id is not a learner. A later check refuses the change for that reason.
  if (!view.members.some((member) => member.id === id && member.isLearner)) return null;
  // The learner may lack a tenth of the log. The other voters must form a majority without it, so
  // that writes need not wait for it. A single voter is exempt, because it cannot.
  const needed = Math.min(majority, voters.length);
  return view.isHealthy(id) && countHealthy(voters, view) >= needed ? null : 'MEMBER_UNHEALTHY';
}

function checkRemoval(
  id: bigint,
  voters: readonly MemberRecord[],
  view: ClusterView,
): RefusalCode | null {
  if (view.members.some((member) => member.id === id && member.isLearner)) return null;
  const remaining = voters.filter((voter) => voter.id !== id);
  const majority = majorityOf(remaining.length);
  if (countStarted(remaining, view) < majority) return 'MEMBER_NOT_ENOUGH_STARTED';
  return countHealthy(remaining, view) >= majority ? null : 'MEMBER_UNHEALTHY';
}

function isInSync(id: bigint, view: ClusterView): boolean {
  const match = view.matchIndexOf(id);
  return match === null || match >= IN_SYNC_PART * view.lastIndex;
}

/**
 * A member publishes its name when it starts for the first time. A member that answers has started,
 * even if it has not published yet.
 */
function countStarted(members: readonly MemberRecord[], view: ClusterView): number {
  return members.filter(({ id, name }) => name !== '' || view.isHealthy(id)).length;
}

function countHealthy(members: readonly MemberRecord[], view: ClusterView): number {
  return members.filter(({ id }) => view.isHealthy(id)).length;
}

const REFUSALS_BY_PROBLEM: Readonly<Record<ChangeProblem, RefusalCode>> = {
  idExists: 'MEMBER_ID_EXISTS',
  idRemoved: 'MEMBER_NOT_FOUND',
  urlExists: 'MEMBER_URL_EXISTS',
  notFound: 'MEMBER_NOT_FOUND',
  notLearner: 'MEMBER_NOT_LEARNER',
  tooManyLearners: 'MEMBER_TOO_MANY_LEARNERS',
};

/** Voters and learners among `members`. */
function configurationOf(members: readonly MemberRecord[]): Configuration {
  const idsOf = (isLearner: boolean) =>
    members
      .filter((member) => member.isLearner === isLearner)
      .map(({ id }) => id)
      .sort((a, b) => (a < b ? -1 : 1));
  return { voters: idsOf(false), learners: idsOf(true) };
}

/** The configuration of the entry that makes `change`. `moveVotes` is a joint change. */
export function configurationAfter(
  members: readonly MemberRecord[],
  change: MemberChange,
): Configuration {
  const next = configurationOf(changedMembers(members, change));
  if (change.kind !== 'moveVotes') return next;
  return { ...next, outgoingVoters: configurationOf(members).voters };
}

/** The inverse of `configurationOf`, without names and URLs. */
export function membersOf({ voters, learners }: Configuration): MemberRecord[] {
  return [...voters, ...learners].map((id) => ({
    id,
    name: '',
    peerURLs: [],
    clientURLs: [],
    isLearner: learners.includes(id),
  }));
}

/** Whether an earlier attempt has already made this change. No id is used twice. */
function isAlreadyApplied(change: MemberChange, { members, removed }: MemberList): boolean {
  if (change.kind === 'moveVotes') return false; // it is never repeated
  const known = members.find(({ id }) => id === change.id);
  if (change.kind === 'remove') return removed.has(change.id);
  if (known === undefined) return false;
  if (change.kind === 'promote') return !known.isLearner;
  if (change.kind === 'demote') return known.isLearner;
  if (change.kind === 'announce') return false; // it may be applied twice
  return known.peerURLs.join() === change.peerURLs.join();
}

function nameOf({ bootId, sequence }: ChangeRequest | Command): string {
  return `${bootId}/${sequence}`;
}

function forgetOldest(kept: Set<string> | Map<string, unknown>): void {
  const [oldest] = kept.keys();
  if (oldest !== undefined && kept.size > MAX_REMEMBERED_CHANGES) kept.delete(oldest);
}
