import type { Choice, Restorer } from '../backup/restore/offers.js';
import type { MemberRecord } from '../kv/members.js';
import type { Clock } from '../lib/clock.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import type { Logger } from '../lib/logger.js';
import type { Random } from '../lib/random.js';
import { MemberError } from '../member/errors.js';
import type { MemberOptions } from '../member/options.js';
import type { AdmitArgs, Replica } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import type { Disk } from '../storage/disk.js';
import { decide } from './decide.js';
import { type Decision, type Knowledge, type Policy, wait } from './decision.js';
import {
  type Answer,
  type Discovery,
  isEstablished,
  type MemberAnswer,
  NO_ANSWER,
  type Survey,
  survey,
  urlOf,
} from './survey.js';

/** The pause between two surveys doubles, from the first value to the second. */
const MIN_PAUSE_MS = 50;
const MAX_PAUSE_MS = 500;
/** The length of a limited wait: the peers may be busy, or may not have applied an addition yet. */
const JOIN_TIMEOUT_MS = 2_000;
const MAX_RECENT_ANSWERS = 64;

/** In the data directory of a replica: the id of the last cluster that it has seen. */
export const SEEN_CLUSTER_FILE = 'seen-cluster';

/** From now on the replica bootstraps no cluster, until an operator says that this one is lost. */
export function recordSeenCluster(disk: Pick<Disk, 'writeFile'>, clusterId: bigint): Promise<void> {
  return disk.writeFile(SEEN_CLUSTER_FILE, Buffer.from(`${formatId(clusterId)}\n`));
}

/** What a process needs to start its member for the first time. */
export type NewIdentity = Pick<
  MemberOptions,
  'memberId' | 'clusterId' | 'initialMembers' | 'firstRevision'
> & { readonly joinedMembers: readonly MemberRecord[] };

export interface JoiningMemberParts {
  readonly policy: Policy;
  readonly peerURLs: readonly string[];
  readonly zone?: string;
  /** `--lost-cluster`. */
  readonly lostClusters?: readonly string[];
  readonly clock: Clock;
  /** Of a self-managed cluster that this replica creates. */
  readonly firstRevision: () => number;
  readonly random: Random;
  readonly logger: Logger;
  readonly disk: Pick<Disk, 'readFile' | 'writeFile'>;
  readonly discovery: Discovery;
  /** Those of the last member of this replica. Discovery may not show who leads them now. */
  readonly formerPeerUrls?: readonly string[];
  /** Asks the member at `url` to add this replica. Rejects with the reason, within a time limit. */
  readonly admit: (url: string, args: AdmitArgs) => Promise<ClusterDescription>;
  /** Null if it has no place with backups, or must begin empty. */
  readonly restorer: Restorer | null;
  /** Called before each pause, and before a restore. */
  readonly onWait: (reason: string) => Promise<void>;
}

type Wait = ReturnType<typeof wait>;

/**
 * A process without data. It asks the others, and does what `decide` says, until it has a cluster
 * (docs/decisions/0035).
 *
 * Invariant: the id of a replica belongs to one proposal and one bootstrapper, the replica that
 * creates the cluster. A replica that agrees to others draws a new id, so a bootstrapper that is
 * slow, or returns after a crash, cannot count on it any more. No bootstrapper has a majority
 * alone, unless one voter is wanted.
 */
export class JoiningMember {
  #id: bigint;
  /** The proposal and the bootstrapper to which the id belongs. */
  #promised: readonly string[] = [];
  #bootstrapperId = 0n;
  #isProposing = false;
  #recent: readonly Answer[] = [];
  #hasSeenOffer = false;

  constructor(private readonly parts: JoiningMemberParts) {
    const { policy, random } = parts;
    this.#id = policy.kind === 'static' ? policy.memberId : randomId(random);
  }

  /** The answer to other processes. It must not be given after `run` has resolved. */
  describe(): Replica {
    const { policy } = this.parts;
    return {
      ...NO_ANSWER,
      id: this.#id,
      peerURLs: this.parts.peerURLs,
      proposal: this.#isProposing ? this.#promised : [],
      bootstrapperId: this.#bootstrapperId,
      restore: this.parts.restorer?.offer,
      zone: this.parts.zone ?? '',
      lostClusters: this.parts.lostClusters ?? [],
      voters: policy.kind === 'static' ? 0 : policy.voters,
    };
  }

  /** @throws the errors of `decide`, MemberError MEMBER_CANNOT_JOIN, or the reason of `signal` */
  async run(signal?: AbortSignal): Promise<NewIdentity> {
    const { clock, discovery, onWait, formerPeerUrls = [] } = this.parts;
    let known: readonly string[] = [];
    let deadline = Infinity;
    for (let pauseMs = MIN_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
      const found = await survey(discovery, this.#id, [...formerPeerUrls, ...known]);
      signal?.throwIfAborted();
      // A replica counts as long as it answers, also if discovery loses it.
      known = found.answers.map(({ url }) => url);
      const outcome = await this.#act(await this.#learn(found));
      if (!('reason' in outcome)) return outcome;
      const { reason, isProposing = false, isLimited } = outcome;
      this.#isProposing = isProposing;
      deadline = isLimited ? Math.min(deadline, clock.now() + JOIN_TIMEOUT_MS) : Infinity;
      if (clock.now() >= deadline) throw new MemberError('MEMBER_CANNOT_JOIN', reason);
      await onWait(reason);
      await clock.sleep(pauseMs, signal);
    }
  }

  async #learn(found: Survey): Promise<Omit<Knowledge, 'own'>> {
    const { policy, disk, restorer } = this.parts;
    const { answers, withOwnId } = found;
    this.#recent = [...this.#recent, ...answers, ...withOwnId].slice(-MAX_RECENT_ANSWERS);
    this.#hasSeenOffer ||= answers.some(({ restore }) => restore);
    const id = (await disk.readFile(SEEN_CLUSTER_FILE))?.toString().trim();
    const clusters = answers.flatMap(({ cluster }) => cluster ?? []);
    if (clusters.length > 0) this.#isProposing = false;
    const established = clusters.filter(isEstablished);
    const [seen] = established;
    if (seen === undefined) {
      await restorer?.refresh();
    } else if (policy.kind === 'selfManaged') {
      const isListed = established.some(({ members }) => members.some(({ id }) => id === this.#id));
      // A bootstrap that this replica has agreed to must not count on it any more.
      if (!isListed && this.#promised.length > 0) this.#promise([], undefined);
      if (id !== formatId(seen.clusterId)) await recordSeenCluster(disk, seen.clusterId);
    }
    const seenCluster = id ?? null;
    return { ...found, recent: this.#recent, hasSeenOffer: this.#hasSeenOffer, seenCluster };
  }

  async #act(known: Omit<Knowledge, 'own'>): Promise<NewIdentity | Wait> {
    const decision = decide({ ...known, own: this.describe() }, this.parts.policy);
    switch (decision.kind) {
      case 'wait':
        return decision;
      case 'propose':
        this.#promise(decision.proposal, decision.bootstrapper);
        return this.#act(known);
      case 'request':
        return this.#request(decision.members);
      case 'join':
        return this.#join(decision.memberId, decision);
      case 'bootstrap':
        return this.#bootstrap(decision);
      case 'restore':
        return this.#restore(decision.members, decision.choice);
    }
  }

  #promise(proposal: readonly string[], bootstrapper: Answer | undefined): void {
    const isKept =
      proposal.join() === this.#promised.join() &&
      (bootstrapper?.id ?? this.#id) === this.#bootstrapperId;
    if (!isKept && this.#promised.length > 0) this.#id = randomId(this.parts.random);
    this.#promised = proposal;
    this.#bootstrapperId = bootstrapper?.id ?? this.#id;
    this.#isProposing = true;
  }

  async #request(members: readonly MemberAnswer[]): Promise<NewIdentity | Wait> {
    const { random, peerURLs, admit } = this.parts;
    const { url, cluster } = members[random.below(members.length)] as MemberAnswer;
    // An earlier request was successful without a response, and the leader has given up on the id.
    if (cluster.removedIds.includes(this.#id)) this.#id = randomId(random);
    try {
      return this.#join(this.#id, await admit(url, { id: this.#id, peerURLs }));
    } catch (thrown) {
      return wait(`${url} has not added this replica: ${asError(thrown).message}`);
    }
  }

  #join(memberId: bigint, cluster: Pick<ClusterDescription, 'clusterId' | 'members'>): NewIdentity {
    const { clusterId, members } = cluster;
    this.parts.logger.info({ clusterId: formatId(clusterId) }, 'joining a cluster');
    return { memberId, clusterId, initialMembers: [], joinedMembers: members };
  }

  #bootstrap(decision: Decision & { readonly kind: 'bootstrap' }): NewIdentity {
    const { policy, random, logger, firstRevision } = this.parts;
    const { members, clusterId = randomId(random) } = decision;
    const fields = { clusterId: formatId(clusterId), initialMembers: members.map(urlOf) };
    logger.info(fields, 'bootstrapping a cluster');
    const identity = { memberId: this.#id, clusterId, initialMembers: members, joinedMembers: [] };
    if (policy.kind === 'static') return identity;
    return { ...identity, firstRevision: decision.firstRevision ?? firstRevision() };
  }

  /** A data directory belongs to one cluster id. So two members that restore never mix data. */
  async #restore(members: readonly MemberRecord[], choice: Choice): Promise<NewIdentity | Wait> {
    const { location } = choice;
    const { random, restorer, onWait } = this.parts;
    await onWait(`this member restores ${location}`);
    const ids = { memberId: this.#id, clusterId: randomId(random) };
    const isRestored = await restorer?.restore({ ...ids, members }, choice);
    if (!isRestored) return wait(`failed to restore ${location}`);
    return { ...ids, initialMembers: [], joinedMembers: [] };
  }
}

/** Not 0. */
function randomId(random: Random): bigint {
  return (BigInt(random.below(2 ** 32)) << 32n) | BigInt(1 + random.below(2 ** 32 - 1));
}
