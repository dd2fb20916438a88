import { chooseBeginning, type Restorer } from '../backup/restore/offers.js';
import { FIRST_COMMAND_VERSION } from '../kv/commands.js';
import type { MemberRecord } from '../kv/members.js';
import type { Clock } from '../lib/clock.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import type { Logger } from '../lib/logger.js';
import type { Random } from '../lib/random.js';
import { majorityOf } from '../raft/node.js';
import type { AdmitArgs, Replica } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import { requireUpToDate } from '../member/command-version.js';
import type { MemberOptions } from '../member/options.js';
import {
  type Discovery,
  isSameCluster,
  type ReplicaAnswer,
  type Survey,
  survey,
} from './survey.js';
import { LOST_MAJORITY_REMEDY } from '../member/membership/lost-majority.js';

/** The pause between two rounds doubles, from the first value to the second. */
const MIN_PAUSE_MS = 50;
const MAX_PAUSE_MS = 500;
/** The reason to wait is first reported after this time, and then in this interval. */
const FIRST_REPORT_MS = 2_000;
const REPORT_INTERVAL_MS = 10_000;

export const WAITING_TO_JOIN = 'waiting to join a cluster';

/** Why a member without data cannot start yet. It is logged now and then. */
export class WaitReport {
  reason = 'the other members have not answered yet';
  #reportAt: number;

  constructor(
    private readonly clock: Clock,
    private readonly logger: Logger,
  ) {
    this.#reportAt = clock.now() + FIRST_REPORT_MS;
  }

  set(reason: string): void {
    this.reason = reason;
    if (this.clock.now() < this.#reportAt) return;
    this.#reportAt = this.clock.now() + REPORT_INTERVAL_MS;
    this.logger.warn({ reason }, WAITING_TO_JOIN);
  }
}

/** What a replica needs to start its member for the first time. */
export type NewIdentity = Pick<
  MemberOptions,
  'memberId' | 'clusterId' | 'initialMembers' | 'firstRevision'
> & { readonly joinedMembers: readonly MemberRecord[] };

export interface JoiningMemberParts {
  readonly peerURLs: readonly string[];
  readonly zone?: string;
  readonly voters: number;
  readonly allowsBootstrap: boolean;
  readonly clock: Clock;
  /** The revision at which a cluster begins that this replica bootstraps. */
  readonly firstRevision: () => number;
  readonly random: Random;
  readonly logger: Logger;
  readonly discovery: Discovery;
  /** Asks the member at `url` to add this replica. Rejects with the reason, within a time limit. */
  readonly admit: (url: string, args: AdmitArgs) => Promise<ClusterDescription>;
  /** With `--restore-from`. */
  readonly restorer?: Restorer | null;
}

/**
 * A replica without data. It joins the cluster that it discovers, or bootstraps one with the others
 * (docs/decisions/0022).
 *
 * A replica proposes a bootstrap when all discovered replicas have answered that they have no
 * cluster. When they all propose the same replicas, the first of these creates a cluster whose
 * voters are the first `voters` of them. The other voters find their ids in it, and start too.
 * If any replica has a backup to restore, the one with the newest is the first of the proposal.
 *
 * Invariant: an id belongs to one proposal and one bootstrapper, the replica that creates the
 * cluster. A replica that agrees to others draws a new id, so a bootstrapper that is slow, or
 * returns after a crash, cannot count on it any more. No bootstrapper has a majority alone, unless
 * one voter is wanted.
 */
export class JoiningMember {
  readonly #report: WaitReport;
  #id: bigint;
  /** The proposal and the bootstrapper to which the id belongs. */
  #promised: readonly string[] = [];
  #bootstrapperId = 0n;
  #isProposing = false;

  constructor(private readonly parts: JoiningMemberParts) {
    this.#id = randomId(parts.random);
    this.#report = new WaitReport(parts.clock, parts.logger);
  }

  /** What the replica is waiting for. */
  get reason(): string {
    return this.#report.reason;
  }

  /** The answer to other replicas. It must not be given after `run` has resolved. */
  describe(): Replica {
    return {
      id: this.#id,
      peerURLs: this.parts.peerURLs,
      cluster: undefined,
      leaderId: 0n,
      firstRevision: 0,
      proposal: this.#isProposing ? this.#promised : [],
      bootstrapperId: this.#bootstrapperId,
      restore: this.parts.restorer?.offer,
      zone: this.parts.zone ?? '',
    };
  }

  /**
   * Waits without a time limit.
   *
   * @throws MemberError MEMBER_OUTDATED, or the reason of `signal`
   */
  async run(signal?: AbortSignal): Promise<NewIdentity> {
    const { clock, discovery } = this.parts;
    let known: readonly string[] = [];
    for (let pauseMs = MIN_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
      const found = await survey(discovery, this.#id, known);
      signal?.throwIfAborted();
      // A replica counts as long as it answers, also if discovery loses it.
      known = found.answers.map(({ url }) => url);
      const members = found.answers.filter(hasCluster);
      const outcome = await (members.length > 0 ? this.#join(members) : this.#bootstrap(found));
      if (typeof outcome !== 'string') return outcome;
      this.#report.set(outcome);
      await clock.sleep(pauseMs, signal);
    }
  }

  /** Resolves to the identity, or to the reason to wait. */
  async #join(members: readonly MemberAnswer[]): Promise<NewIdentity | string> {
    const { random, peerURLs, admit } = this.parts;
    this.#isProposing = false;
    const listing = members.find(({ cluster }) => isListed(this.#id, cluster));
    if (listing) return this.#enter(listing.cluster, listing.firstRevision);

    const [{ cluster: first }] = members as [MemberAnswer];
    if (members.every(({ cluster }) => isBootstrapping(cluster))) {
      const initialMembers = first.members.map(urlOf).sort().join(', ');
      const id = formatId(first.clusterId);
      return `cluster ${id} is being bootstrapped by ${initialMembers}; see the log there`;
    }
    const led = members.filter(({ leaderId }) => leaderId !== 0n);
    if (led.length === 0) return whyLeaderless(members);
    const stranger = led.find((one) =>
      led.some((other) => !isSameCluster(one.cluster, other.cluster)),
    );
    if (stranger !== undefined) {
      return (
        `${stranger.url} belongs to another cluster than some other replicas; ` +
        'stop all clusters but one, or give each its own addresses'
      );
    }
    const { url, cluster } = led[random.below(led.length)] as MemberAnswer;
    requireUpToDate(cluster.commandVersion);
    // An earlier request was successful without a response, and the leader has given up on the id.
    if (cluster.removedIds.includes(this.#id)) this.#id = randomId(random);
    try {
      return this.#enter(await admit(url, { id: this.#id, peerURLs }), 0);
    } catch (thrown) {
      return `${url} has not added this replica: ${asError(thrown).message}`;
    }
  }

  /** @param firstRevision not 0 if `members` are the initial members, which include this replica */
  #enter({ clusterId, members }: ClusterDescription, firstRevision: number): NewIdentity {
    this.parts.logger.info({ clusterId: formatId(clusterId) }, 'joining a cluster');
    const ids = { memberId: this.#id, clusterId };
    return firstRevision === 0
      ? { ...ids, initialMembers: [], joinedMembers: members }
      : { ...ids, initialMembers: members.map(initialMemberOf), joinedMembers: [], firstRevision };
  }

  /** Resolves to the identity, or to the reason to wait. */
  async #bootstrap({ answers, gaps }: Survey): Promise<NewIdentity | string> {
    const { peerURLs, restorer } = this.parts;
    const urls = [{ peerURLs }, ...answers].map(urlOf).sort();
    const obstacle = gaps.length > 0 ? gaps.join('; ') : this.#obstacleTo(urls);
    if (obstacle !== null) return this.#withdraw(obstacle);
    if (restorer) await restorer.refresh();
    const beginning = chooseBeginning(
      [this.describe(), ...answers].map((one) => ({ url: urlOf(one), restore: one.restore })),
    );
    if (beginning.kind === 'wait') return this.#withdraw(beginning.reason);
    const restoring = beginning.kind === 'restore' ? beginning : null;
    const first = restoring?.url ?? urls[0] ?? '';
    const proposal = [first, ...urls.filter((url) => url !== first)];
    this.#isProposing = true;
    const bootstrapper = answers.find((other) => urlOf(other) === proposal[0]);
    this.#promise(proposal, bootstrapper);
    const dissenters = answers.filter(
      (other) =>
        other.proposal.join() !== proposal.join() || other.bootstrapperId !== this.#bootstrapperId,
    );
    if (dissenters.length > 0) {
      return (
        `${dissenters.map(urlOf).sort().join(', ')} must agree to bootstrap a cluster with ` +
        `${proposal.join(', ')}; see the log there`
      );
    }
    if (restoring === null) {
      return bootstrapper ? `${first} is about to bootstrap the cluster` : this.#create(answers);
    }
    const { location } = restoring.backup;
    const reason = `${first} restores ${location}`;
    if (bootstrapper) return reason;
    this.#report.reason = reason;
    return (await this.#restore(answers)) ?? this.#withdraw(`failed to restore ${location}`);
  }

  #withdraw(reason: string): string {
    this.#isProposing = false;
    return reason;
  }

  /** Null if the backup cannot be read. The other initial members join, and receive a snapshot. */
  async #restore(others: readonly ReplicaAnswer[]): Promise<NewIdentity | null> {
    const { memberId, clusterId, initialMembers: members } = this.#create(others);
    const isRestored = await this.parts.restorer?.restore({ memberId, clusterId, members });
    return isRestored ? { memberId, clusterId, initialMembers: [], joinedMembers: [] } : null;
  }

  /** @param bootstrapper undefined: this replica */
  #promise(proposal: readonly string[], bootstrapper: ReplicaAnswer | undefined): void {
    const isKept =
      proposal.join() === this.#promised.join() &&
      (bootstrapper?.id ?? this.#id) === this.#bootstrapperId;
    if (!isKept && this.#promised.length > 0) this.#id = randomId(this.parts.random);
    this.#promised = proposal;
    this.#bootstrapperId = bootstrapper?.id ?? this.#id;
  }

  #obstacleTo(proposal: readonly string[]): string | null {
    const { voters, allowsBootstrap } = this.parts;
    if (!allowsBootstrap) {
      return 'no discovered replica has a cluster, and bootstrap is not allowed';
    }
    const shared = proposal.find((url, place) => url === proposal[place + 1]);
    if (shared !== undefined) return `several replicas advertise ${shared}; give each its own URL`;
    if (proposal.length >= voters) return null;
    return (
      `a new cluster with ${voters} voters needs ${voters} replicas, found ${proposal.length} ` +
      `(${proposal.join(', ')}); start more replicas, or lower the number of voters`
    );
  }

  #create(others: readonly ReplicaAnswer[]): NewIdentity {
    const { peerURLs, voters, random, firstRevision, logger } = this.parts;
    const sorted = others.toSorted((a, b) => (urlOf(a) < urlOf(b) ? -1 : 1));
    const initialMembers = [{ id: this.#id, peerURLs }, ...sorted].slice(0, voters);
    const clusterId = randomId(random);
    logger.info(
      { clusterId: formatId(clusterId), initialMembers: initialMembers.map(urlOf) },
      'bootstrapping a cluster',
    );
    return {
      memberId: this.#id,
      clusterId,
      initialMembers: initialMembers.map(initialMemberOf),
      joinedMembers: [],
      firstRevision: firstRevision(),
    };
  }
}

type MemberAnswer = ReplicaAnswer & { readonly cluster: ClusterDescription };

function hasCluster(answer: ReplicaAnswer): answer is MemberAnswer {
  return answer.cluster !== undefined;
}

/** No member has published its name yet. Such a cluster admits nobody, and has lost nothing. */
function isBootstrapping({ members }: ClusterDescription): boolean {
  return members.length > 0 && members.every(({ name }) => name === '');
}

function isListed(id: bigint, { members }: ClusterDescription): boolean {
  return members.some((member) => member.id === id);
}

/**
 * All initial members must begin with the same records. Each publishes the rest when it starts. If
 * it never does, the autopilot must be able to replace it.
 */
function initialMemberOf({ id, peerURLs }: Pick<MemberRecord, 'id' | 'peerURLs'>): MemberRecord {
  return {
    id,
    name: '',
    peerURLs,
    clientURLs: [],
    isLearner: false,
    // A member of 0.2.0 would otherwise run version 1 until all have started.
    commandVersion: FIRST_COMMAND_VERSION,
    management: { isTemporary: true, isStopping: false },
  };
}

function urlOf({ peerURLs }: Pick<Replica, 'peerURLs'>): string {
  return peerURLs[0] ?? '';
}

/** Not 0. */
function randomId(random: Random): bigint {
  return (BigInt(random.below(2 ** 32)) << 32n) | BigInt(1 + random.below(2 ** 32 - 1));
}

function whyLeaderless(members: readonly MemberAnswer[]): string {
  const [{ cluster }] = members as [MemberAnswer];
  const voters = cluster.members.filter(({ isLearner }) => !isLearner);
  const missing = voters.filter(({ id }) => !members.some((member) => member.id === id));
  const leaderless = `cluster ${formatId(cluster.clusterId)} has no leader`;
  if (voters.length - missing.length >= majorityOf(voters.length)) return leaderless;
  const names = missing.map((voter) => voter.name || urlOf(voter)).sort();
  return (
    `${leaderless}: ${missing.length} of its ${voters.length} voters are missing ` +
    `(${names.join(', ')}). ${LOST_MAJORITY_REMEDY}`
  );
}
