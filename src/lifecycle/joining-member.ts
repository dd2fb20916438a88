import type { Restorer } from '../backup/restore/offers.js';
import { requireBootstrap } from '../config/server-config.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import type { Random } from '../lib/random.js';
import { MemberError } from '../member/errors.js';
import type { Replica } from '../rpc/generated/raftkv.join.js';
import type { Introduction } from '../rpc/generated/raftkv.raft.js';
import type { Disk } from '../storage/disk.js';
import {
  AddressChangedError,
  type JoiningDecision,
  type NewIdentity,
  type Wait,
  wait,
} from './decision.js';
import { decideSelfManaged } from './joining-rules.js';
import type { Environment, WaitingPeer } from './ports.js';
import { recordSeenCluster, SEEN_CLUSTER_FILE } from './set-aside.js';
import { decideStatic, isRunning } from './static-rules.js';
import {
  allUrls,
  hasCluster,
  isEstablished,
  isRestored,
  type MemberAnswer,
  NO_ANSWER,
  primaryUrl,
  type Survey,
  survey,
  type SurveyAnswer,
} from './survey.js';
import { SurveyPacing } from './survey-pacing.js';

/**
 * How long a joining process keeps trying to get the cluster's information from its peers before
 * the start fails (see `isLimited` in decision.ts). It does not fail at once, because the peers may
 * be busy, or may not have applied the addition of this member yet.
 */
const JOIN_TIMEOUT_MS = 2_000;
const MAX_RECENT_ANSWERS = 64;

interface JoiningMemberParts extends Environment {
  readonly peerURLs: readonly string[];
  readonly disk: Pick<Disk, 'readFile' | 'writeFile'>;
  /**
   * If this process has run a member before, these are the URLs of that member's peers. Surveys ask
   * these URLs in addition to the discovered addresses.
   */
  readonly formerPeerUrls: readonly string[];
  /** Null if the process has no backup location, or if it must start without restoring a backup. */
  readonly restorer: Restorer | null;
  /** Called before each delay between two surveys, and before a backup is restored. */
  readonly onWait: (reason: string) => Promise<void>;
  /** Cancels the start. */
  readonly signal: AbortSignal;
}

/**
 * A process without data. Until it has a cluster, it surveys the other processes and carries out
 * what joining-rules.ts or static-rules.ts decide.
 *
 * Invariant: as long as a replica keeps its id, it agrees to only one proposal (the list of
 * replicas for a new cluster) and one bootstrapper (the replica that creates the cluster). A
 * replica that agrees to a different proposal or bootstrapper chooses a new random id. If its
 * former bootstrapper was merely slow, or returns after a crash, that bootstrapper knows only the
 * old id and cannot count the replica as a member. Once all the other replicas have new ids, the
 * former bootstrapper cannot reach a majority, unless it is configured to be the only voter.
 */
export class JoiningMember implements WaitingPeer {
  #id: bigint;
  /** The proposal and the bootstrapper that this replica has agreed to under its current id. */
  #promised: readonly string[] = [];
  #bootstrapperId = 0n;
  #isProposing = false;
  #isRestoring = false;
  #recent: readonly SurveyAnswer[] = [];
  #hasSeenOffer = false;
  #seenCluster: string | null = null;
  #callers: readonly Introduction[] = [];
  /** The clock reading (ms) until which this process listens for callers. Null afterwards. */
  #listensUntil: number | null = null;

  constructor(private readonly parts: JoiningMemberParts) {
    const policy = parts.policy();
    const isStatic = policy.kind === 'static';
    this.#id = isStatic ? requireBootstrap(policy).memberId : randomId(parts.random);
  }

  /**
   * Returns this process's answer to the surveys of other processes. Must not be used after `run`
   * has resolved.
   */
  readonly describe = (): Replica => {
    const { peerURLs, restorer, settings } = this.parts;
    const policy = this.parts.policy();
    return {
      ...NO_ANSWER,
      id: this.#id,
      peerURLs,
      proposal: this.#isProposing ? this.#promised : [],
      bootstrapperId: this.#bootstrapperId,
      restore: restorer?.offer,
      isRestoring: this.#isRestoring,
      zone: settings.zone,
      lostClusters: settings.lostCluster,
      voters: policy.kind === 'static' ? 0 : policy.voters,
    };
  };

  readonly onCalled = (caller: Introduction): void => {
    if (caller.knownIncarnation === undefined) return;
    const others = this.#callers.filter(({ fromId }) => fromId !== caller.fromId);
    this.#callers = [...others, caller].slice(-MAX_RECENT_ANSWERS);
  };

  /**
   * @throws MemberError or ConfigError if the process can never start, or the signal's reason if
   *   the start is cancelled
   */
  async run(): Promise<NewIdentity> {
    const { clock, network, onWait, formerPeerUrls, settings, signal } = this.parts;
    if (settings.listenMs > 0) this.#listensUntil = clock.now() + settings.listenMs;
    const discovery = network.discovery(signal);
    let known: readonly string[] = [];
    let deadline = Infinity;
    const pacing = new SurveyPacing();
    for (;;) {
      const askedAt = clock.now();
      const urls = [...formerPeerUrls, ...known];
      const found = await survey(discovery, this.#id, urls, pacing.timeoutMs);
      signal.throwIfAborted();
      if (await network.hasNewAddress(found)) throw new AddressChangedError();
      // Keep asking each replica for as long as it answers, even if discovery no longer shows it.
      known = [...found.answers.map(({ url }) => url), ...this.#callersToJoin(found)];
      pacing.onSurvey(found, clock.now() - askedAt);
      await this.#learn(found);
      const outcome = await this.#act(found);
      if (outcome === null) continue;
      if (!('reason' in outcome)) return outcome;
      const { reason, isProposing = false, isRestoring = false, isLimited } = outcome;
      this.#isRestoring = isRestoring;
      // A bootstrap needs all replicas to agree at the same time, which would rarely happen in a
      // large cluster if each lost message withdrew an agreement. So this replica withdraws its
      // agreement only after two incomplete surveys in a row.
      if (!pacing.isFirstIncomplete) this.#isProposing = isProposing;
      deadline = isLimited ? Math.min(deadline, clock.now() + JOIN_TIMEOUT_MS) : Infinity;
      if (clock.now() >= deadline) throw new MemberError('MEMBER_CANNOT_JOIN', reason);
      await onWait(reason);
      await clock.sleep(pacing.pauseMs, signal);
    }
  }

  /**
   * Returns the URLs of the callers if discovery shows only this replica. Any other replica joins
   * only what it discovers, because its address may have belonged to another cluster before.
   */
  #callersToJoin({ discovered, gaps }: Survey): string[] {
    const isAlone = discovered.length === 0 && gaps.length === 0;
    return isAlone && this.parts.policy().kind === 'selfManaged' ? allUrls(this.#callers) : [];
  }

  async #learn(found: Survey): Promise<void> {
    const { policy, disk, restorer } = this.parts;
    const { answers, withOwnId } = found;
    this.#recent = [...this.#recent, ...answers, ...withOwnId].slice(-MAX_RECENT_ANSWERS);
    this.#hasSeenOffer ||= answers.some(({ restore }) => restore);
    const id = (await disk.readFile(SEEN_CLUSTER_FILE))?.toString().trim();
    const clusters = answers.flatMap(({ cluster }) => cluster ?? []);
    if (clusters.length > 0) this.#isProposing = false;
    const established = clusters.filter(isEstablished);
    const [seen] = established;
    if (seen === undefined || (restorer?.offer.isChosen && !isRestored(seen))) {
      await restorer?.refresh();
    }
    if (policy().kind === 'static') return;
    const [caller] = this.#callers;
    if (seen !== undefined) {
      const isListed = established.some(({ members }) => members.some(({ id }) => id === this.#id));
      // A cluster already exists without this replica. If this replica has agreed to a bootstrap,
      // withdraw the agreement by choosing a new id.
      if (!isListed && this.#promised.length > 0) this.#promise([], undefined);
      if (id !== formatId(seen.clusterId)) await recordSeenCluster(disk, seen.clusterId);
    } else if (caller && id === undefined) {
      await recordSeenCluster(disk, caller.clusterId);
    }
    this.#seenCluster = id ?? null;
  }

  /** Resolves to null if the process must survey again at once. */
  async #act(found: Survey): Promise<NewIdentity | Wait | null> {
    const { clock, signal } = this.parts;
    const state = {
      own: this.describe(),
      recent: this.#recent,
      hasSeenOffer: this.#hasSeenOffer,
      seenCluster: this.#seenCluster,
      callers: this.#callers,
    };
    const policy = this.parts.policy();
    const decision =
      policy.kind === 'static'
        ? decideStatic(state, found, policy)
        : decideSelfManaged(state, found, policy);
    if (this.#listensUntil !== null && createsCluster(decision, found)) {
      await clock.sleep(Math.max(0, this.#listensUntil - clock.now()), signal);
      this.#listensUntil = null;
      return null;
    }
    switch (decision.kind) {
      case 'wait':
        return decision;
      case 'propose':
        this.#promise(decision.proposal, decision.bootstrapper);
        return this.#act(found);
      case 'request':
        return this.#request(decision.members);
      case 'join':
        return this.#join(decision);
      case 'bootstrap':
        return this.#bootstrap(decision);
      case 'restore':
        return this.#restore(decision);
    }
  }

  #promise(proposal: readonly string[], bootstrapper: SurveyAnswer | undefined): void {
    const isKept =
      proposal.join() === this.#promised.join() &&
      (bootstrapper?.id ?? this.#id) === this.#bootstrapperId;
    if (!isKept && this.#promised.length > 0) this.#id = randomId(this.parts.random);
    this.#promised = proposal;
    this.#bootstrapperId = bootstrapper?.id ?? this.#id;
    this.#isProposing = true;
  }

  async #request(members: readonly MemberAnswer[]): Promise<NewIdentity | Wait> {
    const { random, peerURLs, network, signal } = this.parts;
    const { url, cluster } = members[random.below(members.length)] as MemberAnswer;
    // If the id is listed as removed, an earlier request succeeded but its response was lost, and
    // the leader has since removed that member. A removed id cannot be added again.
    if (cluster.removedIds.includes(this.#id)) this.#id = randomId(random);
    try {
      const joined = await network.admit(url, { id: this.#id, peerURLs }, signal);
      return this.#join({ ...joined, kind: 'join', memberId: this.#id });
    } catch (thrown) {
      return wait(`${url} did not add this replica: ${asError(thrown).message}`);
    }
  }

  #join({ memberId, clusterId, members }: JoiningDecision & { kind: 'join' }): NewIdentity {
    this.parts.logger.info({ clusterId: formatId(clusterId) }, 'joining a cluster');
    return { memberId, clusterId, initialMembers: [], joinedMembers: members };
  }

  #bootstrap(decision: JoiningDecision & { kind: 'bootstrap' }): NewIdentity {
    const { policy, random, logger, firstRevision } = this.parts;
    const { members, clusterId = randomId(random) } = decision;
    const fields = { clusterId: formatId(clusterId), initialMembers: members.map(primaryUrl) };
    logger.info(fields, 'bootstrapping a cluster');
    const identity = { memberId: this.#id, clusterId, initialMembers: members, joinedMembers: [] };
    if (policy().kind === 'static') return identity;
    return { ...identity, firstRevision: decision.firstRevision ?? firstRevision() };
  }

  /**
   * Restores a backup as a new cluster with a random id. If two members restore at the same time,
   * they get different cluster ids, so their data never mix.
   */
  async #restore({ members, choice }: JoiningDecision & { kind: 'restore' }) {
    const { location } = choice;
    const { random, restorer, onWait } = this.parts;
    await onWait(`this member is restoring ${location}`);
    const ids = { memberId: this.#id, clusterId: randomId(random) };
    const isDone = await restorer?.restore({ ...ids, members }, choice);
    if (!isDone) return wait(`failed to restore ${location}`);
    return { ...ids, initialMembers: [], joinedMembers: [] };
  }
}

/** An initial member that starts late also bootstraps, but its cluster exists already. */
function createsCluster(decision: JoiningDecision, { answers }: Survey): boolean {
  if (decision.kind !== 'bootstrap') return ['propose', 'restore'].includes(decision.kind);
  return !isRunning(answers.filter(hasCluster), decision.clusterId ?? 0n);
}

/** Returns a random 64-bit id that is never 0. */
export function randomId(random: Random): bigint {
  return (BigInt(random.below(2 ** 32)) << 32n) | BigInt(1 + random.below(2 ** 32 - 1));
}
