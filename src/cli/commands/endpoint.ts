import { ClientError, ignoreReason } from '../../client/errors.js';
import { nameIn } from '../../client/messages.js';
import type { Answer } from '../../client/types.js';
import { formatGoDuration } from '../../config/go-flags.js';
import { formatId, hasStarted } from '../../lib/ids.js';
import { notStoring } from '../../member/status/verdict.js';
import {
  AlarmType,
  ClusterService,
  type HashKVResponse,
  KVService,
  MaintenanceService,
  type StatusResponse,
} from '../../rpc/generated/etcdserverpb.js';
import type { Input } from '../../rpc/message.js';
import type { Method } from '../../rpc/service.js';
import { missingVoters } from '../cluster-view.js';
import { type Command, defineCommand, type Globals, type Invocation } from '../command.js';
import { askEach, explainEndpoint, onlyAt, send, WaitingError, withClient } from '../connect.js';
import { commandError, ExitCode } from '../failure.js';
import { integer, toggle } from '../flags.js';
import {
  fieldLines,
  formatRows,
  humanBytes,
  note,
  plainMessage,
  quote,
  writeLine,
  writeResult,
} from '../output.js';

export const cluster = toggle('use all endpoints from the cluster member list');

type ClusterCall = Invocation<{ cluster: typeof cluster }>;

/** The endpoints in --endpoints or, with --cluster, those in the member list. */
export async function selectEndpoints({ flags, globals }: ClusterCall): Promise<readonly string[]> {
  if (!flags.cluster) return globals.endpoints;
  const { members } = await send(globals, ClusterService.MemberList, {});
  const endpoints = members.flatMap(({ clientURLs }) => clientURLs);
  if (endpoints.length === 0) {
    throw commandError('no member has a client URL; omit --cluster, or use `raftkv status`');
  }
  for (const { name, clientURLs } of members) {
    if (hasStarted({ name }) && clientURLs.length === 0) {
      note(`Skipping ${name}, which has no client URL`);
    }
  }
  return endpoints;
}

/** Maps each column title to a function that computes the column's value from a response. */
type Columns<Response> = Record<string, (response: Answer<Response>) => string | number | boolean>;

/** Prints the response of each endpoint, and reports those that fail. Returns the exit code. */
async function printEach<Request, Response extends object>(
  call: ClusterCall,
  method: Method<Request, Response>,
  fields: Input<Request>,
  columns: Columns<Response>,
): Promise<number> {
  const { globals } = call;
  const { answers, failures } = await askEach(await selectEndpoints(call), (endpoint) =>
    send(onlyAt(globals, endpoint), method, fields),
  );
  noteFailures(method.name === 'HashKV' ? 'hash' : 'status', failures);
  const list = answers.map(({ endpoint, answer }) => ({
    Endpoint: endpoint,
    [method.name]: plainMessage(method.response, answer),
  }));
  const lines = answers.flatMap(({ endpoint, answer }) => [
    ...fieldLines(method.response, answer, globals.hex),
    `"Endpoint" : ${quote(endpoint)}\n\n`,
  ]);
  const rows = answers.map(({ endpoint, answer }) => [
    endpoint,
    ...Object.values(columns).map((cell) => String(cell(answer))),
  ]);
  const table = await formatRows(globals, ['ENDPOINT', ...Object.keys(columns)], rows);
  await writeResult(
    globals,
    list.length > 0 ? list : null,
    globals.format === 'fields' ? lines : table,
  );
  return failures.length === 0 ? ExitCode.ok : ExitCode.error;
}

export function noteFailures(
  subject: string,
  failures: { endpoint: string; error: Error }[],
): void {
  for (const { endpoint, error } of failures) {
    note(`Failed to get the ${subject} of endpoint ${endpoint} (${explainEndpoint(error)})`);
  }
}

/** The columns that `endpoint status` prints. They are the same as in etcdctl. */
const STATUS: Columns<StatusResponse> = {
  ID: ({ header }) => formatId(header.memberId),
  VERSION: ({ version }) => version,
  'STORAGE VERSION': ({ storageVersion }) => storageVersion,
  'DB SIZE': ({ dbSize }) => humanBytes(dbSize),
  'IN USE': ({ dbSizeInUse }) => humanBytes(dbSizeInUse),
  'PERCENTAGE NOT IN USE': ({ dbSize, dbSizeInUse }) =>
    `${100 - Math.floor((dbSizeInUse * 100) / (dbSize || 1))}%`,
  QUOTA: ({ dbSizeQuota }) => humanBytes(dbSizeQuota),
  'IS LEADER': ({ header, leader }) => leader === header.memberId,
  'IS LEARNER': ({ isLearner }) => isLearner,
  'RAFT TERM': ({ raftTerm }) => raftTerm,
  'RAFT INDEX': ({ raftIndex }) => raftIndex,
  'RAFT APPLIED INDEX': ({ raftAppliedIndex }) => raftAppliedIndex,
  ERRORS: ({ errors }) => errors.join(', '),
  'DOWNGRADE TARGET VERSION': ({ downgradeInfo }) => downgradeInfo?.targetVersion ?? '',
  'DOWNGRADE ENABLED': ({ downgradeInfo }) => downgradeInfo?.enabled ?? false,
};

const HASH: Columns<HashKVResponse> = {
  HASH: ({ hash }) => hash,
  'HASH REVISION': ({ hashRevision }) => hashRevision,
};

/** Starts a stopwatch. The returned function reports the elapsed time in Go's duration format. */
export function stopwatch(): () => string {
  const started = performance.now();
  return () => formatGoDuration(performance.now() - started);
}

/**
 * Checks a member with a linearizable read, as etcdctl does. A "permission denied" error counts as
 * success, because it also proves that there is a quorum. If the cluster has an active alarm, the
 * member is reported as unhealthy.
 */
export async function checkHealth(globals: Globals, endpoint: string) {
  const took = stopwatch();
  const error = await withClient(onlyAt(globals, endpoint), async (client) => {
    await client.call(KVService.Range, { key: 'health' }).catch(ignoreReason('PERMISSION_DENIED'));
    const { names, hasLeader } = await missingVoters(client);
    if (hasLeader) return notStoring(names);
    const { alarms } = await client.call(MaintenanceService.Alarm, {});
    const active = alarms.map(({ alarm }) => `${nameIn(AlarmType, alarm)} `).join('');
    return active === '' ? undefined : `Active Alarm(s): ${active}`;
  }).catch((thrown: unknown) => {
    if (thrown instanceof ClientError || thrown instanceof WaitingError) {
      return explainEndpoint(thrown);
    }
    throw thrown;
  });
  return { endpoint, health: error === undefined, took: took(), error };
}

export const endpointCommands: readonly Command[] = [
  defineCommand({
    usage: 'endpoint health',
    description: 'Checks the health of the endpoints in --endpoints',
    flags: { cluster },
    examples: ['raftkv endpoint health --cluster -w table  # the whole cluster'],
    hasTable: true,
    async run(call) {
      const { globals } = call;
      const list = await Promise.all(
        (await selectEndpoints(call)).map((endpoint) => checkHealth(globals, endpoint)),
      );
      if (globals.format === 'simple') {
        for (const { endpoint, health, took, error } of list) {
          if (health) {
            await writeLine(
              `${endpoint} is healthy: successfully committed proposal: took = ${took}`,
            );
          } else {
            note(`${endpoint} is unhealthy: failed to commit proposal: ${error}`);
          }
        }
      } else {
        const head = ['ENDPOINT', 'HEALTH', 'TOOK', 'ERROR'];
        const rows = list.map((result) => [
          result.endpoint,
          `${result.health}`,
          result.took,
          result.error ?? '',
        ]);
        await writeResult(
          globals,
          list,
          await formatRows({ ...globals, format: 'table' }, head, rows),
        );
      }
      if (list.some(({ health }) => !health)) throw commandError('unhealthy cluster');
    },
  }),
  defineCommand({
    usage: 'endpoint status',
    description:
      'Prints the status of the endpoints in --endpoints. Columns of -w simple: endpoint, ' +
      `${Object.keys(STATUS).join(', ').toLowerCase()}. ` +
      'The version is the etcd version that the member is compatible with; ' +
      '`raftkv status` shows the raftkv version.',
    flags: { cluster },
    examples: ['raftkv endpoint status --cluster -w table  # the whole cluster'],
    hasTable: true,
    run: (call) => printEach(call, MaintenanceService.Status, {}, STATUS),
  }),
  defineCommand({
    usage: 'endpoint hashkv',
    description:
      'Prints a hash of the keys and their history for each endpoint. ' +
      'Members with the same compaction revision must have the same hash at the same revision.',
    flags: { cluster, rev: integer('maximum revision to hash; 0 means the latest', 0) },
    examples: [
      'raftkv endpoint hashkv --cluster --rev 1200 -w table  # compares all members at a revision',
    ],
    hasTable: true,
    run: (call) => printEach(call, MaintenanceService.HashKV, { revision: call.flags.rev }, HASH),
  }),
];
