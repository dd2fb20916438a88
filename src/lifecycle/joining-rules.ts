/* The rules for a replica that runs with `--join` and has no data. */
import { chooseBeginning } from '../backup/restore/offers.js';
import { FIRST_COMMAND_VERSION } from '../kv/commands.js';
import type { MemberRecord } from '../kv/members.js';
import { formatId, hasStarted } from '../lib/ids.js';
import { assumeHealthy, wantedVoters } from '../member/autopilot/wanted-voters.js';
import { requireUpToDate } from '../member/command-version.js';
import { isSameCluster } from '../member/identity/cluster-identity.js';
import { LOST_MAJORITY_REMEDY } from '../member/status/majority-check.js';
import { configurationFrom } from '../raft/messages.js';
import { hasQuorum, voterSets } from '../raft/node.js';
import type { Replica } from '../rpc/generated/raftkv.join.js';
import {
  type JoiningDecision,
  type JoiningState,
  type SelfManagedPolicy,
  wait,
} from './decision.js';
import { requireNoIgnoredBackup } from './static-rules.js';
import {
  hasCluster,
  hasLeader,
  isDirect,
  isEstablished,
  type MemberAnswer,
  primaryUrl,
  type Survey,
  type SurveyAnswer,
  toCandidate,
} from './survey.js';

/** The advice for an operator who has given `--join` the address of a load balancer. */
const EACH_ADDRESS =
  'give --join the addresses of the replicas, or a name that resolves to all of them, ' +
  'such as a headless service';

/**
 * Decides to join a cluster if any replica that answered belongs to one. Otherwise decides to
 * bootstrap a cluster, unless something prevents the bootstrap.
 */
export function decideSelfManaged(
  state: JoiningState,
  found: Survey,
  policy: SelfManagedPolicy,
): JoiningDecision {
  const { own } = state;
  const { answers } = found;
  const members = answers.filter(hasCluster);
  if (members.length > 0) return join(own, members);
  // Use the median of all `--voters` values, because a single replica with a different value must
  // not decide for the cluster, even if that replica is the bootstrapper.
  const options = [policy.voters, ...answers.flatMap(({ voters }) => voters || [])];
  const voters = options.sort((a, b) => a - b)[Math.floor(options.length / 2)] ?? policy.voters;
  const obstacle = obstacleToBootstrap(state, found, { ...policy, voters });
  return obstacle === null ? bootstrap(own, answers, voters) : wait(obstacle);
}

function join(own: Replica, members: readonly MemberAnswer[]): JoiningDecision {
  const memberId = own.id;
  const listing = members.find(({ cluster }) => cluster.members.some(({ id }) => id === memberId));
  if (listing) {
    const { firstRevision } = listing;
    const { clusterId, members } = listing.cluster;
    return firstRevision === 0
      ? { kind: 'join', clusterId, memberId, members }
      : { kind: 'bootstrap', clusterId, firstRevision, members: members.map(toInitialMember) };
  }
  const [first] = members as [MemberAnswer];
  if (!members.some(({ cluster }) => isEstablished(cluster))) {
    const urls = first.cluster.members.map(primaryUrl).sort().join(', ');
    const id = formatId(first.cluster.clusterId);
    return wait(`cluster ${id} is being bootstrapped by ${urls}; see their logs`);
  }
  const led = members.filter(hasLeader);
  if (led.length === 0) return wait(whyLeaderless(first, members));
  const outsider = led.find((answer) =>
    led.some((other) => !isSameCluster(answer.cluster, other.cluster)),
  );
  if (outsider !== undefined) {
    return wait(
      `${outsider.url} and other replicas belong to different clusters; ` +
        'stop all clusters but one, or give each cluster its own addresses',
    );
  }
  for (const { cluster } of led) requireUpToDate(cluster.commandVersion);
  // A replica that joins a cluster with data may be a replacement that still has the option.
  if (led.every(({ revision }) => revision <= 1)) requireNoIgnoredBackup(own, first);
  return { kind: 'request', members: led };
}

function whyLeaderless(first: MemberAnswer, members: readonly MemberAnswer[]): string {
  const { cluster } = first;
  // If a member has a leader but does not name the leader in its answer, that member was started
  // with --initial-cluster instead of --join.
  const unmanaged = members.find((answer) => !answer.cluster.isLeaderless);
  if (unmanaged) {
    return `${unmanaged.url} does not run with --join; restart the members with --join`;
  }
  // A member that has no log yet reports no Raft configuration, so use its member list instead.
  const listedVoters = cluster.members.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
  const configuration = first.configuration?.voters.length
    ? configurationFrom(first.configuration)
    : { voters: listedVoters, learners: [] };
  const answers = (voter: bigint) => members.some(({ id }) => id === voter);
  const leaderless = `cluster ${formatId(cluster.clusterId)} has no leader`;
  if (hasQuorum(configuration, answers)) return leaderless;
  const voters = [...new Set(voterSets(configuration).flat())];
  const missing = voters.filter((id) => !answers(id));
  const formatVoter = (voter: bigint) => {
    const record = cluster.members.find(({ id }) => id === voter);
    if (!record) return formatId(voter);
    return hasStarted(record) ? record.name : primaryUrl(record);
  };
  const names = missing.map(formatVoter).sort();
  return (
    `${leaderless}: ${missing.length} of its ${voters.length} voters are missing ` +
    `(${names.join(', ')}). ${LOST_MAJORITY_REMEDY}`
  );
}

/**
 * Called when no replica belongs to a cluster. Returns the reason why the replicas must not create
 * a cluster yet, or null if they may create one.
 */
function obstacleToBootstrap(
  { own, recent, seenCluster, callers }: JoiningState,
  { answers, withOwnId, gaps }: Survey,
  policy: SelfManagedPolicy,
): string | null {
  const lost = [own, ...answers].flatMap(({ lostClusters }) => lostClusters);
  const calling = callers.map(({ clusterId }) => formatId(clusterId));
  const seen = [seenCluster, ...calling].find((id) => id !== null && !lost.includes(id));
  if (typeof seen === 'string') {
    return (
      `this replica has seen cluster ${seen}, and none of its members answers now; ` +
      'start them, or add their addresses to --join. ' +
      `If that cluster is permanently lost, restart one replica with --lost-cluster ${seen} ` +
      `(in startNode, server: { 'lost-cluster': '${seen}' }) ` +
      'to allow a new cluster. The new cluster has no keys or users unless it restores a backup'
    );
  }
  if (gaps.length > 0) {
    return `${gaps.join('; ')}; a new cluster needs an answer from every discovered address`;
  }
  if (!policy.allowsBootstrap) {
    return 'no discovered replica has a cluster, and bootstrap is not allowed';
  }
  const indirect = [...answers, ...withOwnId].filter((answer) => !isDirect(answer));
  const balancer = indirect.find(({ url }) => isLoadBalancer(url, recent));
  if (balancer) {
    const { url } = balancer;
    return `${url} is a load balancer in front of several replicas; ${EACH_ADDRESS}`;
  }
  const urls = [own, ...answers].map(primaryUrl).sort();
  const shared = urls.find((url, index) => url === urls[index + 1]);
  if (shared !== undefined) return `several replicas advertise ${shared}; give each its own URL`;
  const { voters } = policy;
  if (urls.length >= voters) return null;
  // If a load balancer may be involved, do not advise lowering the number of voters. The balancer
  // may hide the other replicas by always choosing the same one. With fewer voters required, each
  // replica could bootstrap its own cluster.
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
 * Whether different replicas take turns answering at `url`. Returns true only if the answering
 * replica has changed at least twice, because a single change also occurs when a new replica takes
 * over the address.
 */
function isLoadBalancer(url: string, recent: readonly SurveyAnswer[]): boolean {
  const replicas = recent.filter((answer) => answer.url === url).map(primaryUrl);
  const changes = replicas.slice(1).filter((replica, index) => replica !== replicas[index]);
  return changes.length > 1;
}

/**
 * Each replica proposes a list of the replicas that will form the cluster. The list begins with the
 * replica that has the newest backup or, if there are no backups, with the replica that has the
 * lowest URL.
 *
 * When all proposals are equal, the first replica in the list creates the cluster. The other voters
 * start when they find their ids in the new cluster's member list.
 */
function bootstrap(
  own: Replica,
  answers: readonly SurveyAnswer[],
  voters: number,
): JoiningDecision {
  const replicas = [own, ...answers];
  const beginning = chooseBeginning(replicas.map(toCandidate));
  if (beginning.kind === 'wait') return beginning;
  const urls = replicas.map(primaryUrl).sort();
  const first = beginning.kind === 'restore' ? beginning.url : (urls[0] ?? '');
  const proposal = [first, ...urls.filter((url) => url !== first)];
  const bootstrapper = answers.find((other) => primaryUrl(other) === first);
  const dissenters = replicas.filter(
    (replica) =>
      replica.proposal.join() !== proposal.join() ||
      replica.bootstrapperId !== (bootstrapper ?? own).id,
  );
  if (dissenters.includes(own)) return { kind: 'propose', proposal, bootstrapper };
  const waitFor = (reason: string) => ({ ...wait(reason), isProposing: true });
  if (dissenters.length > 0) {
    return waitFor(
      `${dissenters.map(primaryUrl).sort().join(', ')} must agree to bootstrap a cluster with ` +
        `${proposal.join(', ')}; see their logs`,
    );
  }
  if (bootstrapper) {
    return waitFor(
      beginning.kind === 'empty'
        ? `${first} is about to bootstrap the cluster`
        : `${first} is restoring ${beginning.location}`,
    );
  }
  const members = firstVoters(own, answers, voters);
  if (beginning.kind === 'empty') return { kind: 'bootstrap', members };
  return { kind: 'restore', members, choice: beginning };
}

/**
 * Chooses the same voters as a leader would, so that the leader need not promote or demote any
 * member after the bootstrap.
 */
function firstVoters(
  own: Replica,
  others: readonly SurveyAnswer[],
  voters: number,
): MemberRecord[] {
  const sorted = others.toSorted((a, b) => (primaryUrl(a) < primaryUrl(b) ? -1 : 1));
  const candidates = [own, ...sorted].map((replica) =>
    assumeHealthy({ ...toInitialMember(replica), zone: replica.zone }, replica === own),
  );
  return wantedVoters(candidates, { voters, knowsZones: true }).map(toInitialMember);
}

/**
 * All initial members must begin with the same member records. So only the id and the peer URLs are
 * filled in here, and each member publishes its other fields when it starts. Until then the member
 * counts as temporary, so that the autopilot can replace it if it never starts.
 */
function toInitialMember({ id, peerURLs }: Pick<MemberRecord, 'id' | 'peerURLs'>): MemberRecord {
  return {
    id,
    name: '',
    peerURLs,
    clientURLs: [],
    isLearner: false,
    // The other initial members may run another release, and must create the same record.
    commandVersion: FIRST_COMMAND_VERSION,
    management: { isTemporary: true, isStopping: false },
  };
}
