/* The rules for a replica with `--join` that has no data. */
import { chooseBeginning } from '../backup/restore/offers.js';
import { FIRST_COMMAND_VERSION } from '../kv/commands.js';
import type { MemberRecord } from '../kv/members.js';
import { formatId } from '../lib/ids.js';
import { UPGRADE_THROUGH_BRIDGE } from '../lib/version.js';
import { assumeHealthy, wantedVoters } from '../member/autopilot/wanted-voters.js';
import { requireUpToDate } from '../member/command-version.js';
import { isSameCluster } from '../member/identity/cluster-identity.js';
import { LOST_MAJORITY_REMEDY } from '../member/status/majority-check.js';
import { type Configuration, configurationFrom } from '../raft/messages.js';
import { hasQuorum, voterSets } from '../raft/node.js';
import type { Replica } from '../rpc/generated/raftkv.join.js';
import {
  type JoiningDecision,
  type JoiningState,
  type SelfManagedPolicy,
  wait,
} from './decision.js';
import {
  type Answer,
  candidateOf,
  hasCluster,
  isDirect,
  isEstablished,
  type MemberAnswer,
  type Survey,
  urlOf,
} from './survey.js';

/** How `--join` must be set instead of the address of a load balancer. */
const EACH_ADDRESS =
  'give --join the addresses of the replicas, or a name that resolves to all of them, ' +
  'such as a headless service';

/**
 * Joins a cluster if any answering replica has one. Otherwise bootstraps a cluster, unless
 * something prevents it.
 */
export function decideSelfManaged(
  state: JoiningState,
  found: Survey,
  policy: SelfManagedPolicy,
): JoiningDecision {
  const { own } = state;
  const { answers } = found;
  const members = answers.filter(hasCluster);
  if (members.length > 0) return join(own.id, members);
  const voters = medianVoters(policy.voters, answers);
  const obstacle = obstacleToBootstrap(state, found, { ...policy, voters });
  return obstacle === null ? bootstrap(own, answers, voters) : wait(obstacle);
}

/**
 * Uses the median, because a single replica with a different `--voters` must not decide for the
 * cluster, even if it creates the cluster.
 */
function medianVoters(own: number, answers: readonly Answer[]): number {
  const values = [own, ...answers.flatMap(({ voters }) => voters || [])].sort((a, b) => a - b);
  return values[Math.floor(values.length / 2)] ?? own;
}

function join(memberId: bigint, members: readonly MemberAnswer[]): JoiningDecision {
  const listing = members.find(({ cluster }) => cluster.members.some(({ id }) => id === memberId));
  if (listing) {
    const { firstRevision } = listing;
    const { clusterId, members } = listing.cluster;
    return firstRevision === 0
      ? { kind: 'join', clusterId, memberId, members }
      : { kind: 'bootstrap', clusterId, firstRevision, members: members.map(initialMemberOf) };
  }
  const [{ cluster: first }] = members as [MemberAnswer];
  if (!members.some(({ cluster }) => isEstablished(cluster))) {
    const urls = first.members.map(urlOf).sort().join(', ');
    const id = formatId(first.clusterId);
    return wait(`cluster ${id} is being bootstrapped by ${urls}; see the log there`);
  }
  const led = members.filter(({ leaderId }) => leaderId !== 0n);
  if (led.length === 0) return wait(whyLeaderless(members));
  const outsider = led.find((one) =>
    led.some((other) => !isSameCluster(one.cluster, other.cluster)),
  );
  if (outsider !== undefined) {
    return wait(
      `${outsider.url} belongs to another cluster than some other replicas; ` +
        'stop all clusters but one, or give each its own addresses',
    );
  }
  for (const { cluster } of led) requireUpToDate(cluster.commandVersion);
  if (led.some(leadsOutdatedCluster)) {
    return wait(`the cluster has a member of raftkv 0.2.0; ${UPGRADE_THROUGH_BRIDGE}`);
  }
  return { kind: 'request', members: led };
}

/** Once all members have started, only a 0.2.0 member can keep the command version from rising. */
function leadsOutdatedCluster({ id, leaderId, cluster }: MemberAnswer): boolean {
  const haveAllStarted = cluster.members.every(({ name }) => name !== '');
  return id === leaderId && haveAllStarted && cluster.commandVersion === FIRST_COMMAND_VERSION;
}

function whyLeaderless(members: readonly MemberAnswer[]): string {
  const [first] = members as [MemberAnswer];
  const { cluster } = first;
  // A member with --initial-cluster does not name its leader.
  const unmanaged = members.find((one) => !one.cluster.isLeaderless);
  if (unmanaged) return `${unmanaged.url} does not run with --join; restart the members with it`;
  const configuration = configurationOf(first);
  const answers = (voter: bigint) => members.some(({ id }) => id === voter);
  const leaderless = `cluster ${formatId(cluster.clusterId)} has no leader`;
  if (hasQuorum(configuration, answers)) return leaderless;
  const voters = [...new Set(voterSets(configuration).flat())];
  const missing = voters.filter((id) => !answers(id));
  const nameOf = (voter: bigint) => {
    const record = cluster.members.find(({ id }) => id === voter);
    return record ? record.name || urlOf(record) : formatId(voter);
  };
  const names = missing.map(nameOf).sort();
  return (
    `${leaderless}: ${missing.length} of its ${voters.length} voters are missing ` +
    `(${names.join(', ')}). ${LOST_MAJORITY_REMEDY}`
  );
}

/** A member that has no log yet reports only its member list. */
function configurationOf({ configuration, cluster }: MemberAnswer): Configuration {
  if (configuration?.voters.length) return configurationFrom(configuration);
  const voters = cluster.members.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
  return { voters, learners: [] };
}

/** The reason why the replicas must not create a cluster although none of them has one, or null. */
function obstacleToBootstrap(
  { own, recent, seenCluster }: JoiningState,
  { answers, withOwnId, gaps }: Survey,
  policy: SelfManagedPolicy,
): string | null {
  const lost = [own, ...answers].flatMap(({ lostClusters }) => lostClusters);
  if (seenCluster !== null && !lost.includes(seenCluster)) {
    return (
      `this replica has seen cluster ${seenCluster}, and none of its members answers now; ` +
      'start them. If that cluster is permanently lost, restart one replica with ' +
      `--lost-cluster ${seenCluster} (in startNode, lostCluster: '${seenCluster}') ` +
      'to allow a new one, which has no keys or users unless it restores a backup'
    );
  }
  if (gaps.length > 0) {
    return `${gaps.join('; ')}; a new cluster needs an answer from every address in discovery`;
  }
  if (!policy.allowsBootstrap) {
    return 'no discovered replica has a cluster, and bootstrap is not allowed';
  }
  const indirect = [...answers, ...withOwnId].filter((answer) => !isDirect(answer));
  const balancer = indirect.find(({ url }) => isLoadBalancer(url, recent));
  if (balancer) {
    const { url } = balancer;
    return `${url} is a load balancer, at which different replicas answer; ${EACH_ADDRESS}`;
  }
  const urls = [own, ...answers].map(urlOf).sort();
  const shared = urls.find((url, place) => url === urls[place + 1]);
  if (shared !== undefined) return `several replicas advertise ${shared}; give each its own URL`;
  const { voters } = policy;
  if (urls.length >= voters) return null;
  // A load balancer may always choose the same replica. If the operator then lowered the number of
  // voters, each replica would bootstrap its own cluster.
  const [forwarded] = indirect;
  const otherwise = forwarded
    ? `. If ${forwarded.url} is a load balancer, ${EACH_ADDRESS}`
    : ', or lower the number of voters';
  return (
    `a new cluster with ${voters} voters needs ${voters} replicas, found ${urls.length} ` +
    `(${urls.join(', ')}); start more replicas${otherwise}`
  );
}

/**
 * Requires more than one change, because a single change may only mean that another replica has
 * taken over the address.
 */
function isLoadBalancer(url: string, recent: readonly Answer[]): boolean {
  const replicas = recent.filter((answer) => answer.url === url).map(urlOf);
  const changes = replicas.slice(1).filter((replica, place) => replica !== replicas[place]);
  return changes.length > 1;
}

/**
 * When all replicas propose the same list, the first replica in it creates the cluster. That is the
 * replica with the newest backup, or else the one with the lowest URL. The other voters find their
 * ids in the new cluster and start too.
 */
function bootstrap(own: Replica, answers: readonly Answer[], voters: number): JoiningDecision {
  const beginning = chooseBeginning([own, ...answers].map(candidateOf));
  if (beginning.kind === 'wait') return beginning;
  const urls = [own, ...answers].map(urlOf).sort();
  const first = beginning.kind === 'restore' ? beginning.url : (urls[0] ?? '');
  const proposal = [first, ...urls.filter((url) => url !== first)];
  const bootstrapper = answers.find((other) => urlOf(other) === first);
  const dissenters = [own, ...answers].filter(
    (one) =>
      one.proposal.join() !== proposal.join() || one.bootstrapperId !== (bootstrapper ?? own).id,
  );
  if (dissenters.includes(own)) return { kind: 'propose', proposal, bootstrapper };
  const waitFor = (reason: string) => ({ ...wait(reason), isProposing: true });
  if (dissenters.length > 0) {
    return waitFor(
      `${dissenters.map(urlOf).sort().join(', ')} must agree to bootstrap a cluster with ` +
        `${proposal.join(', ')}; see the log there`,
    );
  }
  const members = firstVoters(own, answers, voters);
  if (beginning.kind === 'empty') {
    if (bootstrapper) return waitFor(`${first} is about to bootstrap the cluster`);
    return { kind: 'bootstrap', members };
  }
  if (bootstrapper) return waitFor(`${first} restores ${beginning.location}`);
  return { kind: 'restore', members, choice: beginning };
}

/** The voters that a leader would choose, so that no vote has to move after the bootstrap. */
function firstVoters(own: Replica, others: readonly Answer[], voters: number): MemberRecord[] {
  const sorted = others.toSorted((a, b) => (urlOf(a) < urlOf(b) ? -1 : 1));
  const candidates = [own, ...sorted].map((replica) =>
    assumeHealthy({ ...initialMemberOf(replica), zone: replica.zone }, replica === own),
  );
  return wantedVoters(candidates, { voters, knowsZones: true }).map(initialMemberOf);
}

/**
 * All initial members must begin with the same records. Each member publishes its remaining fields
 * when it starts. If a member never starts, the autopilot must be able to replace it.
 */
function initialMemberOf({ id, peerURLs }: Pick<MemberRecord, 'id' | 'peerURLs'>): MemberRecord {
  return {
    id,
    name: '',
    peerURLs,
    clientURLs: [],
    isLearner: false,
    // Initial members that run 0.3.0 begin with this value too.
    commandVersion: FIRST_COMMAND_VERSION,
    management: { isTemporary: true, isStopping: false },
  };
}
