import { randomBytes } from 'node:crypto';
import type { ClusterMember } from '../backup/restore/new-member.js';
import { type Candidate, chooseBeginning, type Restorer } from '../backup/restore/offers.js';
import { ConfigError } from '../config/errors.js';
import { type IdentifiedMember, initialMemberRecords } from '../config/initial-cluster.js';
import { type Bootstrap, requireBootstrap } from '../config/server-config.js';
import { urlsOf } from '../config/urls.js';
import { SystemClock } from '../lib/clock.js';
import { formatId } from '../lib/ids.js';
import { type Logger, silentLogger } from '../lib/logger.js';
import { WaitReport } from '../bootstrap/joining-member.js';
import { connectionLimitsOfProcess } from '../net/descriptors.js';
import type { PeerSecurity } from '../transport/dial.js';
import { describeReplica } from '../transport/join.js';
import { askMembers, type ClusterAnswer, isBootstrapped, otherPeerUrls } from './join-cluster.js';
import { openWaitingListeners, openWaitingPeerPort, type Ports } from './listeners.js';

/*
 * `--restore-from` for a cluster with `--initial-cluster`. When all members have answered that they
 * have no data, the one with the newest backup restores it, and the others join.
 *
 * The restored cluster gets a random id, and a data directory belongs to one cluster. So members
 * never mix their data, even if two of them restore, or others bootstrap an empty cluster
 * meanwhile.
 */

const PAUSE_MS = 200;

export interface BootstrapParts extends Ports {
  readonly security: PeerSecurity;
  /** Null without `--restore-from`. */
  readonly restorer: Restorer | null;
  /** Cancels the start. */
  readonly signal: AbortSignal;
}

/**
 * `restored`: this member has restored the backup, or joins the one that has. `ordinary`: it starts
 * as without the option, and `answers` are those of the members that have a cluster.
 */
export type BootstrapOutcome =
  | { readonly kind: 'restored'; readonly joined: ClusterMember }
  | { readonly kind: 'ordinary'; readonly answers: readonly ClusterAnswer[] };

/** What the other members in `--initial-cluster` have answered. */
interface Others {
  readonly answers: readonly ClusterAnswer[];
  /** Those that wait here too. */
  readonly waiting: readonly Candidate[];
  readonly silent: readonly string[];
}

/**
 * For a member without data. If it or another member has `--restore-from`, it waits without a time
 * limit until it is clear how the cluster begins.
 *
 * @throws ConfigError if a single member has nothing to restore, or the reason of the signal
 */
export async function awaitBootstrap(parts: BootstrapParts): Promise<BootstrapOutcome> {
  const { config, logger, restorer, signal } = parts;
  const bootstrap = requireBootstrap(config);
  let others = await askOthers(parts, bootstrap, logger);
  if (restorer === null && !others.waiting.some(({ restore }) => restore)) {
    return restoredIn(others.answers, bootstrap) ?? { kind: 'ordinary', answers: others.answers };
  }
  const clock = new SystemClock();
  const report = new WaitReport(clock, logger);
  const close = await answerWhileWaiting(parts, bootstrap, () => report.reason);
  try {
    for (;;) {
      const outcome = await decide(parts, bootstrap, others);
      if (typeof outcome !== 'string') return outcome;
      report.set(outcome);
      await clock.sleep(PAUSE_MS, signal);
      others = await askOthers(parts, bootstrap, silentLogger);
    }
  } finally {
    await close();
  }
}

/** Resolves to the outcome, or to the reason to wait. */
async function decide(
  { logger, restorer }: BootstrapParts,
  bootstrap: Bootstrap,
  { answers, waiting, silent }: Others,
): Promise<BootstrapOutcome | string> {
  const restored = restoredIn(answers, bootstrap);
  if (restored) {
    logger.info({ clusterId: formatId(restored.joined.clusterId) }, 'joining a restored cluster');
    return restored;
  }
  const { clusterId, memberId, members } = bootstrap;
  const hasOther = answers.some(({ description }) => description.clusterId !== clusterId);
  if (hasOther || isBootstrapped(answers, clusterId)) {
    logger.warn({}, 'restoring no backup, because other members already have a cluster');
    return { kind: 'ordinary', answers };
  }
  if (silent.length > 0) {
    return `no answer from ${silent.join(', ')}; all members must answer that they have no data`;
  }

  await restorer?.refresh();
  const own = { url: urlOf(members.find(({ id }) => id === memberId)), restore: restorer?.offer };
  const beginning = chooseBeginning([own, ...waiting]);
  if (beginning.kind === 'empty') return { kind: 'ordinary', answers };
  if (beginning.kind === 'wait') {
    const isFinal = members.length === 1 && own.restore?.isUnknown === false;
    if (isFinal) throw new ConfigError(`cannot restore: ${own.restore?.problem}`);
    return beginning.reason;
  }
  const { url, backup } = beginning;
  if (answers.length > 0) {
    return (
      `${answers.map((answer) => answer.url).join(', ')} began without ${backup.location}; ` +
      'start it again with an empty data directory'
    );
  }
  if (url !== own.url) return `${url} restores ${backup.location}`;
  const joined = {
    memberId,
    clusterId: randomBytes(8).readBigUInt64BE(),
    members: initialMemberRecords(members),
  };
  const isRestored = await restorer?.restore(joined);
  return isRestored ? { kind: 'restored', joined } : `failed to restore ${backup.location}`;
}

/** A cluster that another member has restored, and in which this member has never started. */
function restoredIn(answers: readonly ClusterAnswer[], { memberId, clusterId }: Bootstrap) {
  const descriptions = answers.map(({ description }) => description);
  const restored = descriptions.find(
    (cluster) =>
      cluster.clusterId !== clusterId &&
      (cluster.timeline?.origin ?? 0n) !== 0n &&
      cluster.members.some(({ id }) => id === memberId),
  );
  if (restored === undefined) return null;
  const hasStarted = descriptions
    .filter((cluster) => cluster.clusterId === restored.clusterId)
    .some((cluster) => !cluster.members.some(({ id, name }) => id === memberId && name === ''));
  if (hasStarted) return null;
  const joined = { memberId, clusterId: restored.clusterId, members: restored.members };
  return { kind: 'restored', joined } as const;
}

async function askOthers(
  { config, security, signal }: BootstrapParts,
  { memberId, members }: Bootstrap,
  logger: Logger,
): Promise<Others> {
  const urls = otherPeerUrls(config);
  // Only a member that waits here has this method.
  const describe = (url: string) => describeReplica(url, security, signal).catch(() => null);
  const [answers, replicas] = await Promise.all([
    askMembers(urls, security, logger),
    Promise.all(urls.map(describe)),
  ]);
  signal.throwIfAborted();
  const waiting: Candidate[] = [];
  const silent: string[] = [];
  for (const member of members.filter(({ id }) => id !== memberId)) {
    if (answers.some(({ url }) => member.peerURLs.includes(url))) continue;
    const replica = replicas.find((one) => one?.id === member.id && one.cluster === undefined);
    if (replica) waiting.push({ url: urlOf(member), restore: replica.restore });
    else silent.push(urlOf(member));
  }
  return { answers, waiting, silent };
}

/** Answers the other members and probes. Resolves to the function that ends this. */
async function answerWhileWaiting(
  parts: BootstrapParts,
  { memberId }: Bootstrap,
  reason: () => string,
): Promise<() => Promise<void>> {
  const { config, restorer } = parts;
  const describe = () => ({
    id: memberId,
    peerURLs: urlsOf(config.initialAdvertisePeerUrls),
    cluster: undefined,
    leaderId: 0n,
    firstRevision: 0,
    proposal: [],
    bootstrapperId: 0n,
    zone: '',
    restore: restorer?.offer,
  });
  const probes = await openWaitingListeners(parts, connectionLimitsOfProcess(), reason);
  try {
    const peers = await openWaitingPeerPort(parts, describe);
    return () => peers.close().finally(() => probes.close(0));
  } catch (thrown) {
    await probes.close(0);
    throw thrown;
  }
}

function urlOf(member: IdentifiedMember | undefined): string {
  return member?.peerURLs.toSorted()[0] ?? '';
}
