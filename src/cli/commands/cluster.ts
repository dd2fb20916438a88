import type { Client } from '../../client/client.js';
import { ClientError, hasReason } from '../../client/errors.js';
import { nameIn } from '../../client/messages.js';
import type { Answer } from '../../client/types.js';
import { formatGoDuration } from '../../config/go-flags.js';
import { initialClusterText } from '../../config/initial-cluster.js';
import { urls, voterCount } from '../../config/option.js';
import { toUrls } from '../../config/urls.js';
import { asError } from '../../lib/errors.js';
import { formatId, hasStarted, shownName } from '../../lib/ids.js';
import { pluralize } from '../../lib/text.js';
import { notStoring } from '../../member/status/verdict.js';
import {
  type AlarmMember,
  AlarmRequest_AlarmAction as AlarmAction,
  type AlarmResponse,
  AlarmType,
  ClusterService,
  type HashKVResponse,
  KVService,
  MaintenanceService,
  type Member,
  type ResponseHeader,
  type StatusResponse,
} from '../../rpc/generated/etcdserverpb.js';
import { ClusterStatusService } from '../../rpc/generated/raftkv.status.js';
import type { Input } from '../../rpc/message.js';
import type { Method } from '../../rpc/service.js';
import { askForStatus, missingVoters } from '../cluster-view.js';
import { type Command, defineCommand, type Globals, type Invocation } from '../command.js';
import {
  askEach,
  explainEndpoint,
  onlyAt,
  request,
  send,
  WaitingError,
  withClient,
  writeResponse,
} from '../connect.js';
import { badArguments, commandError, ExitCode } from '../failure.js';
import { consistency, integer, parseArgument, parsed, toggle } from '../flags.js';
import { findMember } from '../member-names.js';
import {
  fieldLines,
  formatRows,
  humanBytes,
  note,
  plainMessage,
  quote,
  withProgress,
  writeLine,
  writeResult,
} from '../output.js';

const MEMBER_COLUMNS = ['ID', 'STATUS', 'NAME', 'PEER ADDRS', 'CLIENT ADDRS', 'IS LEARNER'];

/** Formats the line that confirms a membership change. The IDs are padded like Go's %16x. */
function changeLine({ ID }: { ID: bigint }, change: string, { clusterId }: ResponseHeader): string {
  const [member, cluster] = [ID, clusterId].map((id) => formatId(id).padStart(16));
  return `Member ${member} ${change} cluster ${cluster}`;
}

export const peerUrls = parsed(
  (text, name) => toUrls(parseArgument(urls, text, name)),
  'comma-separated peer URLs of the member',
);

/** The environment variables to start a new member with. */
export function joiningSettings(
  name: string,
  { ID, peerURLs }: Pick<Member, 'ID' | 'peerURLs'>,
  members: readonly Member[],
): Record<string, string> {
  const named = members.map((other) => ({
    ...other,
    name: other.ID === ID ? name : shownName({ id: other.ID, name: other.name }),
  }));
  return {
    RAFTKV_NAME: name,
    RAFTKV_INITIAL_CLUSTER: initialClusterText(named),
    RAFTKV_INITIAL_ADVERTISE_PEER_URLS: peerURLs.join(),
    RAFTKV_INITIAL_CLUSTER_STATE: 'existing',
  };
}

/** Uses double quotes, as etcdctl does, and escapes what a shell would expand within them. */
export function settingLines(settings: Readonly<Record<string, string>>): string {
  return Object.entries(settings)
    .map(([variable, text]) => `${variable}=${quote(text).replace(/[$`]/g, '\\$&')}`)
    .join('\n');
}

const cluster = toggle('use all endpoints from the cluster member list');

const memberCommands = [
  request({
    usage: 'member list',
    description:
      'Lists all members in the cluster. Columns of -w simple: ' +
      `${MEMBER_COLUMNS.join(', ').toLowerCase()}.`,
    flags: { consistency },
    examples: [
      'raftkv member list -w table',
      'raftkv member list --consistency s  # works without a leader',
    ],
    hasTable: true,
    method: ClusterService.MemberList,
    request: ({ flags }) => ({ linearizable: flags.consistency.isLinearizable }),
    simple: ({ members }, { globals }) => {
      const rows = members.map(({ ID, name, peerURLs, clientURLs, isLearner }) => [
        formatId(ID),
        hasStarted({ name }) ? 'started' : 'unstarted',
        name,
        peerURLs.join(),
        clientURLs.join(),
        `${isLearner}`,
      ]);
      return formatRows(globals, MEMBER_COLUMNS, rows);
    },
  }),
  request({
    usage: 'member add <name>',
    description:
      'Adds a member to the cluster. Prints the environment variables to start it with. A ' +
      'learner does not vote until it is promoted. Adding the member as a learner is safer, ' +
      'because a voting member that does not start reduces the fault tolerance of the cluster.',
    flags: { 'peer-urls': peerUrls, learner: toggle('add the member as a learner') },
    examples: [
      'raftkv member add n4 --peer-urls http://h4:2380 --learner  # then start it, and promote it',
    ],
    method: ClusterService.MemberAdd,
    request: ({ flags }) => ({ peerURLs: flags['peer-urls'], isLearner: flags.learner }),
    simple: ({ header, member, members }, { args: [name = ''] }) => {
      if (member === undefined) return [];
      const line = changeLine(
        member,
        member.isLearner ? 'added as learner to' : 'added to',
        header,
      );
      return `${line}\n\n${settingLines(joiningSettings(name, member, members))}`;
    },
  }),
  request({
    usage: 'member remove <name or ID>',
    description:
      'Removes a member from the cluster. The member stops, and its ID cannot be used again.',
    examples: ['raftkv member remove n3', 'raftkv member remove 8a3789516544c8da'],
    method: ClusterService.MemberRemove,
    request: findMember,
    simple: ({ header }, { sent }) => changeLine(sent, 'removed from', header),
  }),
  request({
    usage: 'member update <name or ID>',
    description: 'Changes the peer URLs of a member',
    flags: { 'peer-urls': peerUrls },
    examples: [
      'raftkv member update n3 --peer-urls http://new-host:2380  # before moving the member',
    ],
    method: ClusterService.MemberUpdate,
    request: async (call) => ({ ...(await findMember(call)), peerURLs: call.flags['peer-urls'] }),
    simple: ({ header }, { sent }) => changeLine(sent, 'updated in', header),
  }),
  request({
    usage: 'member promote <name or ID>',
    description: 'Promotes a learner to a voting member. The learner must be up to date.',
    examples: ['raftkv member promote n3'],
    method: ClusterService.MemberPromote,
    request: findMember,
    simple: ({ header }, { sent }) => changeLine(sent, 'promoted in', header),
  }),
  request({
    usage: 'member set-voters <number>',
    description:
      'Sets the number of voters of a self-managed cluster. The cluster then promotes or demotes ' +
      'members by itself. The number must be odd. Three voters survive one failure, and five ' +
      'survive two.',
    examples: ['raftkv member set-voters 5'],
    method: ClusterStatusService.SetVoters,
    request: ({ args: [text = ''] }) => ({
      voters: parseArgument(voterCount, text, 'voters'),
    }),
    simple({ previousVoters, members }, { sent: { voters } }) {
      const line = `Number of voters set to ${voters} (was ${previousVoters})`;
      if (members >= voters) return line;
      const advice = `start ${voters - members} more`;
      return `${line}\nThe cluster has ${pluralize(members, 'member')}: ${advice}`;
    },
  }),
];

type ClusterCall = Invocation<{ cluster: typeof cluster }>;

/** The endpoints in --endpoints or, with --cluster, those in the member list. */
async function selectEndpoints({ flags, globals }: ClusterCall): Promise<readonly string[]> {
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

function noteFailures(subject: string, failures: { endpoint: string; error: Error }[]): void {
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
function stopwatch(): () => string {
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
    await client.call(KVService.Range, { key: 'health' }).catch((thrown: unknown) => {
      if (!hasReason(thrown, 'PERMISSION_DENIED')) throw thrown;
    });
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

const endpointCommands: readonly Command[] = [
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

function alarmLines(alarms: readonly AlarmMember[]): string[] {
  return alarms.map(
    ({ memberID, alarm }) =>
      `${memberID === 0n ? '' : `memberID:${memberID} `}alarm:${nameIn(AlarmType, alarm)}\n`,
  );
}

/**
 * Lists all alarms. The raftkv-specific alarm types are requested separately, because the server
 * omits them if the request names no type.
 */
async function listAlarms(client: Client): Promise<AlarmResponse> {
  const list = (alarm: AlarmType) => client.call(MaintenanceService.Alarm, { alarm });
  const usual = await list(AlarmType.NONE);
  const others = await Promise.all([AlarmType.RESTORED, AlarmType.DIVERGED].map(list));
  return { ...usual, alarms: [usual, ...others].flatMap(({ alarms }) => alarms) };
}

const maintenanceCommands: readonly Command[] = [
  defineCommand({
    usage: 'alarm list',
    description:
      'Lists all alarms. NOSPACE: the storage quota is exceeded. ' +
      "CORRUPT: a member's data differs from the data of the other members. " +
      'RESTORED: the cluster lost its data, and was restored from a backup. ' +
      'DIVERGED: the cluster has lost writes that a member had acknowledged.',
    examples: ['raftkv alarm list  # prints nothing when there is no alarm'],
    async run({ globals }) {
      const response = await withClient(globals, listAlarms);
      await writeResponse(globals, MaintenanceService.Alarm, response, alarmLines(response.alarms));
    },
  }),
  defineCommand({
    usage: 'alarm disarm',
    description:
      'Disarms all alarms. If there is a CORRUPT alarm, replace the corrupt member first. A ' +
      'NOSPACE alarm usually clears by itself.',
    examples: ['raftkv alarm disarm'],
    run: ({ globals }) =>
      withClient(globals, async (client) => {
        const alarms: AlarmMember[] = [];
        for (const alarm of (await listAlarms(client)).alarms) {
          const disarmed = await client.call(MaintenanceService.Alarm, {
            ...alarm,
            action: AlarmAction.DEACTIVATE,
          });
          alarms.push(...disarmed.alarms);
        }
        const response = { header: undefined, alarms };
        await writeResponse(globals, MaintenanceService.Alarm, response, alarmLines(alarms));
      }),
  }),
  defineCommand({
    usage: 'defrag',
    description:
      'Defragments the storage of the endpoints in --endpoints. ' +
      'Members free most space by themselves after a compaction; this command frees the rest. ' +
      'Endpoints are defragmented one after the other, and continue to serve requests.',
    flags: { cluster },
    examples: [
      'raftkv defrag --cluster --command-timeout 60s  # allows more time for a large database',
    ],
    hasTable: true,
    async run(call) {
      let exitCode: number = ExitCode.ok;
      const endpoints = await selectEndpoints(call);
      for (const [position, endpoint] of endpoints.entries()) {
        const took = stopwatch();
        try {
          await withProgress(
            `Defragmenting ${endpoint} (${position + 1} of ${endpoints.length})`,
            () => send(onlyAt(call.globals, endpoint), MaintenanceService.Defragment, {}),
          );
          await writeLine(`Finished defragmenting etcd member[${endpoint}]. took ${took()}`);
        } catch (thrown) {
          exitCode = ExitCode.error;
          note(
            `Failed to defragment etcd member[${endpoint}]. took ${took()}. ` +
              `(${asError(thrown).message})`,
          );
        }
      }
      return exitCode;
    },
  }),
  defineCommand({
    usage: 'move-leader <name or ID>',
    description:
      'Transfers leadership to a member. One of the --endpoints must be the current leader.',
    examples: ['raftkv move-leader n2  # before the leader is restarted'],
    async run(call) {
      const { globals } = call;
      const { ID: targetID } = await findMember(call);
      const leader = await findLeader(globals);
      if (leader === undefined) {
        const advice = globals.embeddedDir
          ? "run the command on the leader's machine"
          : 'list all members in --endpoints';
        throw badArguments(
          `no leader endpoint given at [${globals.endpoints.join(' ')}]; ${advice}`,
        );
      }
      const { MoveLeader } = MaintenanceService;
      const response = await send(onlyAt(globals, leader.endpoint), MoveLeader, { targetID });
      const [from, to] = [leader.answer.leader, targetID].map(formatId);
      const line = `Leadership transferred from ${from} to ${to}`;
      await writeResponse(globals, MoveLeader, response, line);
    },
  }),
];

/**
 * Asks the endpoints one by one until it finds the leader. A member that hangs therefore causes a
 * delay only if it is listed before the leader.
 */
async function findLeader(globals: Globals) {
  for (const endpoint of globals.endpoints) {
    const { answers, failures } = await askForStatus(globals, [endpoint]);
    if (failures[0] && globals.endpoints.length === 1) throw failures[0].error;
    noteFailures('status', failures);
    const leader = answers.find(({ answer }) => answer.leader === answer.header.memberId);
    if (leader) return leader;
  }
  return undefined;
}

export const clusterCommands: readonly Command[] = [
  ...memberCommands,
  ...endpointCommands,
  ...maintenanceCommands,
];
