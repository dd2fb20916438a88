import { AlarmType } from '../../kv/alarms.js';
import { KvError } from '../../kv/errors.js';
import { asError } from '../../lib/errors.js';
import type { Logger } from '../../lib/logger.js';
import type { MemberApi } from '../../member/api.js';
import { MemberError } from '../../member/errors.js';
import { findingText, withCode } from '../../member/status/findings.js';
import { ALARM_NAMES } from '../../member/status/own-findings.js';
import { judge } from '../../member/status/verdict.js';
import { RangeRequest } from '../../rpc/generated/etcdserverpb.js';
import { statusOf } from '../errors.js';

interface ProbeReply {
  readonly status: number;
  /** Sent as plain text, as in etcd, even if it is JSON. */
  readonly text: string;
}

/** Results of /health, for the metrics. */
export interface HealthCounts {
  successes: number;
  failures: number;
}

/** Handles one path. */
export type Probe = (query: URLSearchParams) => Promise<ProbeReply>;

/** Rejects with a short reason if the check fails. */
type Check = () => Promise<void>;

/** A serializable read of a key that need not exist. */
const LOCAL_READ = RangeRequest.decode(RangeRequest.encode({ key: 'health', serializable: true }));

/**
 * The probes by path: etcd's /health, and /livez and /readyz as in etcd 3.7, with a path for each
 * of their checks. Only raftkv has /can-stop.
 */
export function probes(
  member: MemberApi,
  logger: Logger,
  counts: HealthCounts,
): ReadonlyMap<string, Probe> {
  const failure = (error: Error) => new Error(statusOf(error, logger).message);
  const linearizableRead: Check = () =>
    member.linearizableRead().catch((thrown: unknown) => Promise.reject(failure(asError(thrown))));
  const localRead =
    (isExpected: (error: Error) => boolean): Check =>
    () =>
      new Promise((resolve, reject) => {
        member.range(LOCAL_READ, {}, (error) =>
          error && !isExpected(error) ? reject(failure(error)) : resolve(),
        );
      });
  const serializableRead = localRead(isRefusal);
  // A member whose data is being replaced is not ready, but must not be restarted.
  const anyAnswer = localRead((error) => isRefusal(error) || isDataUnavailable(error));
  const livenessRead: Check = async () => (member.isReplacingData ? undefined : anyAnswer());
  const nonLearner: Check = async () => {
    if (!member.membership.servesClients) throw new Error('not supported for learner');
    if (member.isAwaitingVote) throw new Error('waiting for the vote that this member is due');
  };
  const noCorruption: Check = async () => {
    if (member.maintenance.alarms(AlarmType.corrupt).length > 0) {
      throw new Error('alarm activated: CORRUPT');
    }
  };
  const diskSpace: Check = async () => {
    const { isLow, isNeeded, freeBytes } = member.maintenance.disk;
    // If the cluster has no quorum without this member, it stays ready, so that clients can delete
    // keys to free space.
    if (isLow && !isNeeded) throw new Error(`disk almost full, ${freeBytes} bytes free`);
  };

  // Reads may work while the disks of a majority hang, because heartbeats confirm them.
  const commit: Check = async () => {
    const health = await member.reporter.recentHealth();
    if (health && health.tolerance < 0) throw new Error('no majority of the voters stores entries');
  };

  /** etcd's checks come first, in etcd's order, followed by the checks that only raftkv has. */
  const readiness: ReadonlyMap<string, Check> = new Map([
    ['data_corruption', noCorruption],
    ['serializable_read', serializableRead],
    ['linearizable_read', linearizableRead],
    ['non_learner', nonLearner],
    ['disk_space', diskSpace],
    ['commit', commit],
  ]);
  const liveness: ReadonlyMap<string, Check> = new Map([['serializable_read', livenessRead]]);

  const unwell = async (query: URLSearchParams): Promise<string> => {
    const isSerializable = query.get('serializable') === 'true';
    const excluded = query.getAll('exclude');
    const alarm = member.maintenance
      .alarms()
      .find(({ type }) => !excluded.includes(ALARM_NAMES[type]));
    if (alarm !== undefined) return `ALARM ${ALARM_NAMES[alarm.type]}`;
    if (!isSerializable && member.status().leaderId === null) return 'RAFT NO LEADER';
    if (isSerializable) return reasonOf('RANGE', livenessRead);
    return (await reasonOf('RANGE', linearizableRead)) || reasonOf('COMMIT', commit);
  };
  const health: Probe = async (query) => {
    const reason = await unwell(query);
    if (reason === '') counts.successes++;
    else counts.failures++;
    const text = JSON.stringify({ health: reason === '' ? 'true' : 'false', reason });
    return reason === '' ? { status: 200, text } : { status: 503, text: `${text}\n` };
  };
  // Callers share one round of requests, so that they cannot flood the peers.
  let round: Promise<ProbeReply> | null = null;
  return new Map([
    ['/health', health],
    ['/can-stop', () => (round ??= canStop(member).finally(() => (round = null)))],
    ...checklist('/livez', liveness),
    ...checklist('/readyz', readiness),
  ]);
}

/** Whether this member can be stopped now, for example for a restart, without losing the quorum. */
async function canStop(member: MemberApi): Promise<ProbeReply> {
  const { serves, summary, findings } = judge(await member.reporter.describeMembers('recent'));
  if (!serves) return { status: 503, text: `${summary.message}\n` };
  const needed = withCode(findings, 'VOTERS_NEEDED');
  if (!needed?.memberIds.includes(member.memberId)) return { status: 200, text: 'ok\n' };
  return { status: 503, text: `${summary.message}; ${findingText(needed)}\n` };
}

/** Returns why a check fails, in the format of /health, or an empty string if it succeeds. */
function reasonOf(name: string, check: Check): Promise<string> {
  return check().then(
    () => '',
    (thrown: unknown) => `${name} ERROR:${asError(thrown).message}`,
  );
}

/**
 * Probes are not authenticated. If the member rejects the read only for that reason, the check
 * succeeds, as in etcd.
 */
function isRefusal(error: Error): boolean {
  return (
    error instanceof KvError &&
    (error.code === 'KV_USER_EMPTY' || error.code === 'KV_PERMISSION_DENIED')
  );
}

function isDataUnavailable(error: Error): boolean {
  return error instanceof MemberError && error.code === 'MEMBER_DATA_UNAVAILABLE';
}

/** Returns one probe that runs all `checks`, and one probe for each single check. */
function checklist(path: string, checks: ReadonlyMap<string, Check>): [string, Probe][] {
  const all: Probe = (query) => {
    const excluded = query.getAll('exclude');
    return runChecks(
      [...checks].filter(([name]) => !excluded.includes(name)),
      query,
    );
  };
  const single = [...checks].map((check): [string, Probe] => [
    `${path}/${check[0]}`,
    (query) => runChecks([check], query),
  ]);
  return [[path, all], ...single];
}

/** The response has one line per check if one fails, or if the client asks for `verbose`. */
async function runChecks(
  checks: readonly (readonly [name: string, check: Check])[],
  query: URLSearchParams,
): Promise<ProbeReply> {
  let isWell = true;
  let lines = '';
  for (const [name, check] of checks) {
    try {
      await check();
      lines += `[+]${name} ok\n`;
    } catch (thrown) {
      isWell = false;
      lines += `[-]${name} failed: ${asError(thrown).message}\n`;
    }
  }
  if (!isWell) return { status: 503, text: `${lines}\n` };
  return { status: 200, text: query.has('verbose') ? `${lines}ok\n` : 'ok\n' };
}
