/*
 * All possible findings about the health of a cluster. To add a finding, add a row here and write a
 * check for it. The check belongs in own-findings.ts if a member can run it alone, or in checks.ts
 * if it compares members. The commands, the console and the metrics then show the finding.
 */
import type { Finding } from '../../rpc/generated/raftkv.status.js';

/** See `Finding.severity` in proto/status.proto. */
export type Severity = 'ok' | 'warning' | 'error' | 'critical';

type Row = readonly [severity: Severity, subject: string, remedy: string];

const SPACE = 'see docs/how-to/runbooks.md, "Writes fail for lack of space"';
const STORING = 'see docs/how-to/runbooks.md, "A member does not store entries"';
const RENEWAL = 'see docs/how-to/tls.md, "Renew and revoke certificates"';
const DIVERGENCE = 'see docs/how-to/runbooks.md, "Logs that have diverged"';

const FINDINGS = {
  // The summary of a verdict (verdict.ts) has exactly one of the following codes.
  HEALTHY: ['ok', 'cluster', ''],
  DEGRADED: ['error', 'cluster', ''],
  REJECTS_WRITES: ['critical', 'cluster', ''],
  STALLED: ['critical', 'cluster', STORING],
  NO_LEADER: [
    'critical',
    'cluster',
    'wait for the election, or see docs/how-to/runbooks.md, "There is no leader"',
  ],
  NO_MAJORITY: [
    'critical',
    'cluster',
    'start the missing voters, or fix the network. If those voters have lost their data, run ' +
      '`raftkv repair` on a remaining member. A repair can lose the latest writes: ' +
      'see docs/how-to/restore.md, "When the majority is lost"',
  ],

  // The finding for an alarm has the alarm's name as its code.
  NOSPACE: ['critical', 'alarms', `delete keys and compact, or free up disk space; ${SPACE}`],
  CORRUPT: ['critical', 'alarms', 'see docs/how-to/runbooks.md, "Members that differ"'],
  RESTORED: ['error', 'alarms', 'check the keys and users, then run `raftkv alarm disarm`'],
  DIVERGED: [
    'error',
    'alarms',
    `that member holds acknowledged writes that the cluster has lost; ${DIVERGENCE}`,
  ],

  SECOND_CLUSTER: ['error', 'cluster', 'see docs/how-to/self-managed.md, "A second cluster"'],
  ENDPOINTS_DIFFER: [
    'error',
    'cluster',
    'use the endpoints of only one cluster, or see docs/how-to/runbooks.md, ' +
      '"Endpoints of different clusters"',
  ],
  SEVERAL_LEADERS: ['error', 'cluster', `if this persists, ${DIVERGENCE}`],
  VERSIONS_DIFFER: [
    'warning',
    'versions',
    'upgrade all members to the same version, one at a time',
  ],
  DISCOVERY_GAP: [
    'warning',
    'discovery',
    'see docs/how-to/self-managed.md, "Add or replace a machine"',
  ],
  UNDISCOVERED: [
    'warning',
    'discovery',
    'add the missing member to --join. Otherwise, losing disks can cause a split brain; ' +
      'see docs/how-to/self-managed.md, "Add or replace a machine"',
  ],
  ISOLATED: [
    'error',
    'discovery',
    'fix DNS or --join. If this member is meant to be a separate copy, give it its own peer secret',
  ],

  WAITING: ['error', 'member', ''],
  DISK_LOW: [
    'error',
    'member',
    'free up disk space, or the member may stop. Look for old data in its folder set-aside',
  ],
  MEMORY_LOW: ['error', 'member', SPACE],
  REPORTED_ERROR: ['error', 'member', 'see docs/how-to/runbooks.md'],
  VOTER_DOWN: [
    'error',
    'member',
    'check its log and restart it, or replace it with `raftkv member replace`',
  ],
  REPLICA_DOWN: [
    'error',
    'member',
    'check its log and restart it, or start another replica to replace it. ' +
      'If you have scaled down, run `raftkv member set-voters`',
  ],
  VOTER_CUT_OFF: ['error', 'member', 'check its log and its connections to its peers'],
  VOTER_STALLED: ['error', 'member', STORING],
  LEARNER_DOWN: ['warning', 'member', 'start it, or remove it with `raftkv member remove`'],
  LEARNER_STALLED: ['warning', 'member', STORING],
  LEARNER_WAITS: ['warning', 'member', 'run `raftkv member promote` once it has caught up'],
  SHEDDING_LOAD: ['warning', 'member', 'slow that client down, or give the members more CPU time'],
  LAGGING: ['warning', 'member', 'check its disk and its network'],

  // This is a warning even at the limit, because one user must not make the cluster degraded.
  LEASE_LIMIT: [
    'warning',
    'leases',
    '`raftkv lease owners` names the user; ' +
      'see docs/how-to/runbooks.md, "A user has too many leases"',
  ],

  CERTIFICATE_EXPIRES: ['warning', 'certificates', RENEWAL],
  CERTIFICATE_EXPIRED: ['error', 'certificates', `new connections fail; ${RENEWAL}`],
  CALLER_CERTIFICATE_EXPIRES: ['warning', 'certificates', RENEWAL],

  VOTERS_DISCONNECTED: ['error', 'voters', 'check their peer URLs and the network between them'],
  VOTERS_EVEN: ['warning', 'voters', 'add or remove a member'],
  VOTERS_OPTION: [
    'warning',
    'voters',
    'correct --voters, or change the setting of the cluster with `raftkv member set-voters`',
  ],

  ZONE_SPARE: ['ok', 'zones', ''],
  ZONE_NEEDED: ['warning', 'zones', 'run healthy voters in at least three zones'],

  BACKUPS_WORK: ['ok', 'backups', ''],
  BACKUPS_FAIL: ['error', 'backups', 'see docs/how-to/runbooks.md, "Backups fail"'],
  BACKUPS_AMBIGUOUS: ['warning', 'backups', ''],
  RESTORING: [
    'error',
    'backups',
    'if the restore command hangs, run `raftkv snapshot cancel-restore`',
  ],
} as const satisfies Record<string, Row>;

export type FindingCode = keyof typeof FINDINGS;

/** @param members the members that the finding is about */
export function finding(
  code: FindingCode,
  message: string,
  members: readonly { readonly id: bigint }[] = [],
): Finding {
  const [severity, subject, remedy] = FINDINGS[code];
  return { code, severity, subject, memberIds: members.map(({ id }) => id), message, remedy };
}

export function remedyFor(code: FindingCode): string {
  return finding(code, '').remedy;
}

export function withCode(findings: readonly Finding[], code: FindingCode): Finding | undefined {
  return findings.find((candidate) => candidate.code === code);
}

/** The message and the remedy in one line. */
export function findingText({ message, remedy }: Pick<Finding, 'message' | 'remedy'>): string {
  return remedy === '' ? message : `${message}; ${remedy}`;
}
