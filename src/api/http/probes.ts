import { AlarmType } from '../../kv/alarms.js';
import { KvError } from '../../kv/errors.js';
import { asError } from '../../lib/errors.js';
import type { Logger } from '../../lib/logger.js';
import { votersAmong } from '../../lib/voters.js';
import { type MemberApi, promised } from '../../member/api.js';
import { MemberError } from '../../member/errors.js';
import { type FindingCode, findingText } from '../../member/status/findings.js';
import { ALARM_NAMES } from '../../member/status/own-findings.js';
import { judge } from '../../member/status/verdict.js';
import { RangeRequest } from '../../rpc/generated/etcdserverpb.js';
import { toStatus } from '../errors.js';

interface PageContent {
  readonly status: number;
  readonly text: string;
  /**
   * Defaults to plain text. As in etcd, even the JSON body of /health is labelled as plain text.
   */
  readonly contentType?: string;
}

/** Counts successful and failed requests to /health. The metrics report these counts. */
export interface HealthCounts {
  successes: number;
  failures: number;
}

/** Produces the response to a request for one URL path. */
export type Page = (query: URLSearchParams) => Promise<PageContent>;

/** Rejects with a short reason if the check fails. */
type Check = () => Promise<void>;

/** A serializable read of a key that need not exist. */
const LOCAL_READ = RangeRequest.decode(RangeRequest.encode({ key: 'health', serializable: true }));

/**
 * Returns the health probes, keyed by URL path. /health comes from etcd. /livez and /readyz work as
 * in etcd 3.7, and each of their checks also has its own path. /can-stop exists only in raftkv.
 */
export function probes(
  member: MemberApi,
  logger: Logger,
  counts: HealthCounts,
): ReadonlyMap<string, Page> {
  const throwStatus = (thrown: unknown): never => {
    throw new Error(toStatus(thrown, logger).message);
  };
  const linearizableRead: Check = async () => {
    if (member.reporter.isolation) throw new Error(findingText(member.reporter.isolation));
    await member.linearizableRead().catch(throwStatus);
  };
  const localRead = async (isExpected: (thrown: unknown) => boolean): Promise<void> => {
    try {
      await promised((done) => member.range(LOCAL_READ, {}, done));
    } catch (thrown) {
      if (!isExpected(thrown)) throwStatus(thrown);
    }
  };
  // A member whose data is being replaced fails the readiness check. It passes the liveness check,
  // because a supervisor such as Kubernetes would otherwise restart the member in the middle of the
  // replacement.
  const livenessRead: Check = async () => {
    if (!member.isReplacingData) {
      await localRead((error) => isRefusal(error) || isDataUnavailable(error));
    }
  };
  const nonLearner: Check = async () => {
    if (!member.membership.servesClients) throw new Error('not supported for learner');
    if (member.isAwaitingVote) throw new Error('waiting to be promoted to a voter');
  };
  const noCorruption: Check = async () => {
    if (member.maintenance.alarms(AlarmType.corrupt).length > 0) {
      throw new Error('alarm activated: CORRUPT');
    }
  };
  const diskSpace: Check = async () => {
    const { isLow, isNeeded, freeBytes } = member.maintenance.disk;
    // A member whose disk is almost full normally fails this check. It passes if the cluster needs
    // it for a quorum, so that clients can still connect and delete keys to free space.
    if (isLow && !isNeeded) throw new Error(`disk almost full, ${freeBytes} bytes free`);
  };

  // A linearizable read needs only heartbeats, so it can succeed even if a majority of the voters
  // have a hanging disk. This check detects that case.
  const commit: Check = async () => {
    const health = await member.reporter.recentHealth();
    if (health && health.tolerance < 0) {
      throw new Error('a majority of the voters cannot store entries');
    }
  };

  const shutdown: Check = async () => {
    if (member.reporter.isStopping) throw new Error('the member is stopping');
  };

  /** etcd's checks come first, in etcd's order, followed by the checks that only raftkv has. */
  const readiness = {
    data_corruption: noCorruption,
    serializable_read: () => localRead(isRefusal),
    linearizable_read: linearizableRead,
    non_learner: nonLearner,
    disk_space: diskSpace,
    commit,
    shutdown,
  };

  const findProblem = async (query: URLSearchParams): Promise<string> => {
    const isSerializable = query.get('serializable') === 'true';
    const excluded = query.getAll('exclude');
    const alarm = member.maintenance
      .alarms()
      .find(({ type }) => !excluded.includes(ALARM_NAMES[type]));
    if (alarm !== undefined) return `ALARM ${ALARM_NAMES[alarm.type]}`;
    if (!isSerializable && member.status().leaderId === null) return 'RAFT NO LEADER';
    if (isSerializable) return describeFailure('RANGE', livenessRead);
    if (member.reporter.isStopping) return describeFailure('SHUTDOWN', shutdown);
    return (await describeFailure('RANGE', linearizableRead)) || describeFailure('COMMIT', commit);
  };
  const health: Page = async (query) => {
    const reason = await findProblem(query);
    if (reason === '') counts.successes++;
    else counts.failures++;
    const text = JSON.stringify({ health: reason === '' ? 'true' : 'false', reason });
    return reason === '' ? { status: 200, text } : { status: 503, text: `${text}\n` };
  };
  // /can-stop asks all peers for their status. Concurrent callers share one round of status
  // requests, so that many calls to /can-stop cannot flood the peers.
  let round: Promise<PageContent> | null = null;
  return new Map([
    ['/health', health],
    ['/can-stop', () => (round ??= canStop(member).finally(() => (round = null)))],
    ...checklist('/livez', { serializable_read: livenessRead }),
    ...checklist('/readyz', readiness),
  ]);
}

/** The findings that /can-stop shows without a login. Others can name files, buckets and users. */
const VOTER_FINDINGS: readonly string[] = [
  'VOTER_DOWN',
  'REPLICA_DOWN',
  'VOTER_CUT_OFF',
  'VOTER_STALLED',
  'VOTERS_DISCONNECTED',
  'DIVERGED',
] satisfies FindingCode[];

/** Whether this member can be stopped now, for example for a restart, without losing the quorum. */
async function canStop(member: MemberApi): Promise<PageContent> {
  const members = await member.reporter.describeMembers();
  const { serves, summary, findings } = judge(members);
  const causes = findings.filter(({ code }) => VOTER_FINDINGS.includes(code)).map(findingText);
  const refuse = (reason: string) => ({ status: 503, text: `${[reason, ...causes].join('; ')}\n` });
  if (!serves) return refuse(summary.message);
  const sets = votersAmong(members).map((set) => set.map(({ id }) => id));
  const otherIds = members
    .filter(
      ({ id, isUnhealthy, status }) => id !== member.memberId && !isUnhealthy && status?.leaderId,
    )
    .map(({ id }) => id);
  // One or two voters can never spare one, but they too must be restarted some time.
  const isTooSmall =
    sets.every(({ length }) => length <= 2) && members.every(({ voteChange }) => voteChange === '');
  if (isTooSmall || (await member.reporter.confirmMajority(sets, otherIds))) {
    return { status: 200, text: 'ok\n' };
  }
  return refuse('too few other voters are healthy, connected to each other, and not stopping');
}

/**
 * Runs a check. Returns the reason for its failure in the format that /health uses, or an empty
 * string if the check succeeds.
 */
function describeFailure(name: string, check: Check): Promise<string> {
  return check().then(
    () => '',
    (thrown: unknown) => `${name} ERROR:${asError(thrown).message}`,
  );
}

/**
 * Whether the member has rejected a read because the caller is not authenticated or authorized.
 * Probes send no credentials, so such a rejection counts as success, as in etcd.
 */
function isRefusal(error: unknown): boolean {
  return (
    error instanceof KvError &&
    (error.code === 'KV_USER_EMPTY' || error.code === 'KV_PERMISSION_DENIED')
  );
}

function isDataUnavailable(error: unknown): boolean {
  return error instanceof MemberError && error.code === 'MEMBER_DATA_UNAVAILABLE';
}

/** Returns one probe that runs all `checks`, and a separate probe for each individual check. */
function checklist(path: string, checks: Record<string, Check>): [string, Page][] {
  const named = Object.entries(checks);
  const all: Page = (query) => {
    const included = named.filter(([name]) => !query.getAll('exclude').includes(name));
    return runChecks(included, query);
  };
  const single = named.map(([name, check]): [string, Page] => [
    `${path}/${name}`,
    (query) => runChecks([[name, check]], query),
  ]);
  return [[path, all], ...single];
}

/**
 * Runs the checks. The response lists the result of every check if any of them fails, or if the
 * query contains `verbose`.
 */
async function runChecks(
  checks: readonly (readonly [name: string, check: Check])[],
  query: URLSearchParams,
): Promise<PageContent> {
  let hasPassed = true;
  let lines = '';
  for (const [name, check] of checks) {
    try {
      await check();
      lines += `[+]${name} ok\n`;
    } catch (thrown) {
      hasPassed = false;
      lines += `[-]${name} failed: ${asError(thrown).message}\n`;
    }
  }
  if (!hasPassed) return { status: 503, text: `${lines}\n` };
  return { status: 200, text: query.has('verbose') ? `${lines}ok\n` : 'ok\n' };
}
