import type { Client } from '../../client/client.js';
import { ClientError } from '../../client/errors.js';
import { nameIn } from '../../client/messages.js';
import type { Answer } from '../../client/types.js';
import { formatGoDuration } from '../../config/go-flags.js';
import { initialClusterText } from '../../config/initial-cluster.js';
import { asError } from '../../lib/errors.js';
import { formatId } from '../../lib/ids.js';
import { voterCountProblem } from '../../lib/voters.js';
import { counted, shownName } from '../../member/status/checks.js';
import { notStoring } from '../../member/status/verdict.js';
import {
  type AlarmMember,
  AlarmRequest_AlarmAction as AlarmAction,
  type AlarmResponse,
  AlarmType,
  ClusterService,
  KVService,
  MaintenanceService,
  type Member,
  type StatusResponse,
} from '../../rpc/generated/etcdserverpb.js';
import { ClusterStatusService } from '../../rpc/generated/raftkv.status.js';
import type { Input } from '../../rpc/message.js';
import type { Method } from '../../rpc/service.js';
import { Status } from '../../rpc/status.js';
import { missingVoters } from '../cluster-view.js';
import { type Command, defineCommand, type Globals, type Invocation } from '../command.js';
import { request, withClient, withEndpoint, writeResponse } from '../connect.js';
import { badArguments, commandError, ExitCode, explainEndpoint } from '../failure.js';
import { integer, parsed, toggle } from '../flags.js';
import { withMemberName } from '../member-names.js';
import { fieldLines, humanBytes, jsonLine, plainMessage, printRows, quote } from '../print.js';
import { withProgress } from '../progress.js';
import { note, writeOut } from '../stdio.js';
import { consistencyOf, idOf } from '../values.js';

const MEMBER_COLUMNS = ['ID', 'STATUS', 'NAME', 'PEER ADDRS', 'CLIENT ADDRS', 'IS LEARNER'];

/** Formats an ID like Go's %16x. */
const padded = (id: bigint): string => formatId(id).padStart(16);

const peerUrls = parsed(peerUrlsOf, 'comma-separated peer URLs of the member');

/** The URLs in `--peer-urls`. @throws Failure */
export function peerUrlsOf(text: string): string[] {
  const urls = text.split(',').map((url) => url.trim());
  const wrong = urls.find(
    (url) => !/^(https?:\/\/(\[[\da-f:.%]+\]|[^:[\]@/]+):\d{1,5}|unixs?:\/\/.+)$/i.test(url),
  );
  if (wrong === undefined) return urls;
  throw badArguments(`--peer-urls: expected URLs such as http://h4:2380, found "${wrong}"`);
}

/** The environment variables to start a new member with. */
export function joiningSettings(
  name: string,
  { ID, peerURLs }: Member,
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

export function settingLines(settings: Readonly<Record<string, string>>): string {
  return Object.entries(settings)
    .map(([variable, text]) => `${variable}=${quote(text)}`)
    .join('\n');
}

const memberCommands = [
  request({
    usage: 'member list',
    description:
      'Lists all members in the cluster. Columns of -w simple: ' +
      `${MEMBER_COLUMNS.join(', ').toLowerCase()}.`,
    flags: { consistency: parsed(consistencyOf, 'l: linearizable, s: serializable', 'l') },
    examples: [
      'raftkv member list -w table',
      'raftkv member list --consistency s  # also without a leader',
    ],
    hasTable: true,
    method: ClusterService.MemberList,
    request: (call) => ({ linearizable: call.flags.consistency === 'linearizable' }),
    simple: ({ members }, { globals }) => {
      const rows = members.map(({ ID, name, peerURLs, clientURLs, isLearner }) => [
        formatId(ID),
        name === '' ? 'unstarted' : 'started',
        name,
        peerURLs.join(),
        clientURLs.join(),
        `${isLearner}`,
      ]);
      return printRows(globals, MEMBER_COLUMNS, rows);
    },
  }),
  request({
    usage: 'member add <name>',
    description:
      'Adds a member to the cluster. Prints the environment variables to start it with. ' +
      'A learner does not vote until it is ' +
      'promoted. This is safer: ' +
      'a voting member that does not start reduces the fault tolerance of the cluster.',
    flags: { 'peer-urls': peerUrls, learner: toggle('add the member as a learner') },
    examples: [
      'raftkv member add n4 --peer-urls http://h4:2380 --learner  # then start it, and promote it',
    ],
    method: ClusterService.MemberAdd,
    request: ({ flags }) => ({ peerURLs: flags['peer-urls'], isLearner: flags.learner }),
    simple: ({ header, member, members }, { args: [name = ''] }) => {
      if (member === undefined) return [];
      const how = member.isLearner ? 'added as learner to' : 'added to';
      return (
        `Member ${padded(member.ID)} ${how} cluster ${padded(header.clusterId)}\n\n` +
        settingLines(joiningSettings(name, member, members))
      );
    },
  }),
  withMemberName(
    request({
      usage: 'member remove <name or ID>',
      description:
        'Removes a member from the cluster. The member stops, and its ID cannot be used again.',
      examples: ['raftkv member remove n3', 'raftkv member remove 8a3789516544c8da'],
      method: ClusterService.MemberRemove,
      request: ({ args }) => ({ ID: idOf(args[0]) }),
      simple: changed('removed from'),
    }),
  ),
  withMemberName(
    request({
      usage: 'member update <name or ID>',
      description: 'Changes the peer URLs of a member',
      flags: { 'peer-urls': peerUrls },
      examples: [
        'raftkv member update n3 --peer-urls http://new-host:2380  # before moving the member',
      ],
      method: ClusterService.MemberUpdate,
      request: (call) => ({ ID: idOf(call.args[0]), peerURLs: call.flags['peer-urls'] }),
      simple: changed('updated in'),
    }),
  ),
  withMemberName(
    request({
      usage: 'member promote <name or ID>',
      description: 'Promotes a learner that has caught up with the leader to a voting member',
      examples: ['raftkv member promote n3'],
      method: ClusterService.MemberPromote,
      request: ({ args }) => ({ ID: idOf(args[0]) }),
      simple: changed('promoted in'),
    }),
  ),
  request({
    usage: 'member set-voters <number>',
    description:
      'Sets the number of voters of a self-managed cluster, which then moves the votes itself. ' +
      'The number must be odd: three voters survive one failure, five survive two.',
    examples: ['raftkv member set-voters 5'],
    method: ClusterStatusService.SetVoters,
    request: ({ args }) => ({ voters: voterCountIn(args) }),
    simple: ({ previousVoters, members }, { args }) => {
      const voters = voterCountIn(args);
      const line = `Number of voters set to ${voters} (was ${previousVoters})`;
      if (members >= voters) return line;
      const lacking = voters - members;
      return `${line}\nThe cluster has ${counted(members, 'member')}: start ${lacking} more`;
    },
  }),
];

/** @throws Failure */
function voterCountIn([text = '']: readonly string[]): number {
  const problem = /^\d+$/.test(text)
    ? voterCountProblem(Number(text))
    : `expected a number such as 5, found "${text}"`;
  if (problem !== null) throw badArguments(`voters: ${problem}`);
  return Number(text);
}

/** Formats the confirmation for a change to the member that the first argument names. */
function changed(how: string) {
  return ({ header }: { header: { clusterId: bigint } }, { args }: { args: readonly string[] }) =>
    `Member ${padded(idOf(args[0]))} ${how} cluster ${padded(header.clusterId)}`;
}

const cluster = toggle('use all endpoints from the cluster member list');

type ClusterCall = Invocation<{ cluster: typeof cluster }>;

/** The endpoints in --endpoints or, with --cluster, those in the member list. */
async function endpointsOf(call: ClusterCall): Promise<readonly string[]> {
  if (!call.flags.cluster) return call.globals.endpoints;
  const { members } = await withClient(call.globals, (client) =>
    client.call(ClusterService.MemberList, {}),
  );
  const endpoints = members.flatMap(({ clientURLs }) => clientURLs);
  if (endpoints.length === 0) {
    throw commandError('no member has a client URL; omit --cluster, or use `raftkv status`');
  }
  for (const { name, clientURLs } of members) {
    if (name !== '' && clientURLs.length === 0) note(`Skipping ${name}, which has no client URL`);
  }
  return endpoints;
}

/** Asks all endpoints, and reports those that fail. Returns the exit code. */
async function askEach<Request, Response extends object>(
  call: ClusterCall,
  [what, name]: readonly [what: string, name: string],
  method: Method<Request, Response>,
  fields: Input<Request>,
  columns: readonly string[],
  row: (response: Answer<Response>) => readonly string[],
): Promise<number> {
  const { globals } = call;
  const endpoints = await endpointsOf(call);
  const answers = await Promise.allSettled(
    endpoints.map((endpoint) =>
      withEndpoint(globals, endpoint, (client) => client.call(method, fields)),
    ),
  );
  const found = answers.flatMap((answer, position) => {
    const endpoint = endpoints[position] ?? '';
    if (answer.status === 'fulfilled') return [{ endpoint, response: answer.value }];
    note(`Failed to get the ${what} of endpoint ${endpoint} (${explainEndpoint(answer.reason)})`);
    return [];
  });
  if (globals.format === 'json') {
    const list = found.map(({ endpoint, response }) => ({
      Endpoint: endpoint,
      [name]: plainMessage(method.response, response),
    }));
    await writeOut(jsonLine(list.length === 0 ? null : list));
  } else if (globals.format === 'fields') {
    for (const { endpoint, response } of found) {
      await writeOut([
        ...fieldLines(method.response, response, globals.hex),
        `"Endpoint" : ${quote(endpoint)}\n\n`,
      ]);
    }
  } else {
    await writeOut(
      printRows(
        globals,
        ['ENDPOINT', ...columns],
        found.map((one) => [one.endpoint, ...row(one.response)]),
      ),
    );
  }
  return found.length === endpoints.length ? ExitCode.ok : ExitCode.error;
}

/** The columns of the status of an endpoint, as etcdctl has them. */
const STATUS: Record<string, (status: StatusResponse) => string | number | boolean> = {
  ID: ({ header }) => formatId(header?.memberId ?? 0n),
  VERSION: ({ version }) => version,
  'STORAGE VERSION': ({ storageVersion }) => storageVersion,
  'DB SIZE': ({ dbSize }) => humanBytes(dbSize),
  'IN USE': ({ dbSizeInUse }) => humanBytes(dbSizeInUse),
  'PERCENTAGE NOT IN USE': ({ dbSize, dbSizeInUse }) =>
    `${100 - Math.floor((dbSizeInUse * 100) / (dbSize || 1))}%`,
  QUOTA: ({ dbSizeQuota }) => humanBytes(dbSizeQuota),
  'IS LEADER': ({ header, leader }) => leader === header?.memberId,
  'IS LEARNER': ({ isLearner }) => isLearner,
  'RAFT TERM': ({ raftTerm }) => raftTerm,
  'RAFT INDEX': ({ raftIndex }) => raftIndex,
  'RAFT APPLIED INDEX': ({ raftAppliedIndex }) => raftAppliedIndex,
  ERRORS: ({ errors }) => errors.join(', '),
  'DOWNGRADE TARGET VERSION': ({ downgradeInfo }) => downgradeInfo?.targetVersion ?? '',
  'DOWNGRADE ENABLED': ({ downgradeInfo }) => downgradeInfo?.enabled ?? false,
};
const STATUS_COLUMNS = Object.keys(STATUS);

/** Returns a function that returns the time since this call, as Go prints it. */
function stopwatch(): () => string {
  const started = performance.now();
  return () => formatGoDuration(performance.now() - started);
}

interface Health {
  readonly endpoint: string;
  readonly health: boolean;
  readonly took: string;
  readonly error?: string;
}

/**
 * Checks a member with a linearizable read, as etcdctl does. "Permission denied" also proves a
 * quorum. A member of a cluster with alarms is not healthy.
 */
export async function checkHealth(globals: Globals, endpoint: string): Promise<Health> {
  const took = stopwatch();
  try {
    const error = await withEndpoint(globals, endpoint, async (client) => {
      await client.call(KVService.Range, { key: 'health' }).catch((thrown: unknown) => {
        if (!(thrown instanceof ClientError) || thrown.status !== Status.PERMISSION_DENIED) {
          throw thrown;
        }
      });
      const { names, hasLeader } = await missingVoters(client);
      if (hasLeader) return notStoring(names);
      const { alarms } = await client.call(MaintenanceService.Alarm, {});
      const active = alarms.map(({ alarm }) => `${nameIn(AlarmType, alarm)} `).join('');
      return active === '' ? null : `Active Alarm(s): ${active}`;
    });
    return { endpoint, health: error === null, took: took(), ...(error !== null && { error }) };
  } catch (thrown) {
    if (!(thrown instanceof ClientError)) throw thrown;
    return { endpoint, health: false, took: took(), error: explainEndpoint(thrown) };
  }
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
        (await endpointsOf(call)).map((endpoint) => checkHealth(globals, endpoint)),
      );
      const rows = list.map(({ endpoint, health, took, error = '' }) => [
        endpoint,
        `${health}`,
        took,
        error,
      ]);
      const columns = ['ENDPOINT', 'HEALTH', 'TOOK', 'ERROR'];
      if (globals.format === 'json') {
        await writeOut(jsonLine(list));
      } else if (globals.format !== 'simple') {
        await writeOut(printRows({ ...globals, format: 'table' }, columns, rows));
      } else {
        for (const { endpoint, took, error } of list) {
          if (error !== undefined) {
            note(`${endpoint} is unhealthy: failed to commit proposal: ${error}`);
          } else {
            await writeOut([
              `${endpoint} is healthy: successfully committed proposal: took = ${took}\n`,
            ]);
          }
        }
      }
      if (list.some(({ health }) => !health)) {
        throw commandError('unhealthy cluster');
      }
    },
  }),
  defineCommand({
    usage: 'endpoint status',
    description:
      'Prints the status of the endpoints in --endpoints. Columns of -w simple: endpoint, ' +
      `${STATUS_COLUMNS.join(', ').toLowerCase()}. ` +
      'The version is the one of etcd that the member is compatible with. ' +
      'raftkv status shows the version of raftkv.',
    flags: { cluster },
    examples: ['raftkv endpoint status --cluster -w table  # the whole cluster'],
    hasTable: true,
    run(call) {
      const { Status } = MaintenanceService;
      return askEach(call, ['status', 'Status'], Status, {}, STATUS_COLUMNS, (status) =>
        Object.values(STATUS).map((value) => String(value(status))),
      );
    },
  }),
  defineCommand({
    usage: 'endpoint hashkv',
    description:
      'Prints a hash of the keys and their history for each endpoint. ' +
      'Members with the same compaction ' +
      'revision must have the same hash at the same revision.',
    flags: { cluster, rev: integer('maximum revision to hash; 0: the latest', 0) },
    examples: [
      'raftkv endpoint hashkv --cluster --rev 1200 -w table  # compares all members at a revision',
    ],
    hasTable: true,
    run(call) {
      const { HashKV } = MaintenanceService;
      const revision = call.flags.rev;
      const columns = ['HASH', 'HASH REVISION'];
      return askEach(call, ['hash', 'HashKV'], HashKV, { revision }, columns, (one) => [
        `${one.hash}`,
        `${one.hashRevision}`,
      ]);
    },
  }),
];

function alarmLines(alarms: readonly AlarmMember[]): string[] {
  return alarms.map(
    ({ memberID, alarm }) =>
      `${memberID === 0n ? '' : `memberID:${memberID} `}alarm:${nameIn(AlarmType, alarm)}\n`,
  );
}

/** Includes the alarms that only raftkv has, which a request for all alarms omits. */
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
      'Lists all alarms. NOSPACE: the quota is exceeded. CORRUPT: ' +
      'the data of a member differs from the other members. ' +
      'RESTORED: the cluster has lost its data, and has returned from a backup. ' +
      'DIVERGED: a member has acknowledged writes that the cluster has lost.',
    examples: ['raftkv alarm list  # prints nothing when there is no alarm'],
    async run({ globals }) {
      const response = await withClient(globals, listAlarms);
      await writeResponse(globals, MaintenanceService.Alarm, response, alarmLines(response.alarms));
    },
  }),
  defineCommand({
    usage: 'alarm disarm',
    description:
      'Disarms all alarms. Replace a corrupt member first. NOSPACE usually ends by itself.',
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
      'Members free most space by themselves ' +
      'after a compaction; this frees the rest. ' +
      'Endpoints are defragmented one after the other, and continue to serve requests.',
    flags: { cluster },
    examples: [
      'raftkv defrag --cluster --command-timeout 60s  # the whole cluster, with a lot of data',
    ],
    hasTable: true,
    async run(call) {
      let exitCode: number = ExitCode.ok;
      const endpoints = await endpointsOf(call);
      for (const [position, endpoint] of endpoints.entries()) {
        const took = stopwatch();
        try {
          await withProgress(
            `Defragmenting ${endpoint} (${position + 1} of ${endpoints.length})`,
            () =>
              withEndpoint(call.globals, endpoint, (client) =>
                client.call(MaintenanceService.Defragment, {}),
              ),
          );
          await writeOut([`Finished defragmenting etcd member[${endpoint}]. took ${took()}\n`]);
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
  withMemberName(
    defineCommand({
      usage: 'move-leader <name or ID>',
      description:
        'Transfers leadership to a member. One of the --endpoints must be the current leader.',
      examples: ['raftkv move-leader n2  # before the leader is restarted'],
      async run({ args, globals }) {
        const targetID = idOf(args[0]);
        for (const endpoint of globals.endpoints) {
          const hasMoved = await withEndpoint(globals, endpoint, async (client) => {
            const { header, leader } = await client
              .call(MaintenanceService.Status, {})
              .catch((thrown: unknown) => {
                if (globals.endpoints.length === 1) throw thrown;
                note(
                  `Failed to get the status of endpoint ${endpoint} (${asError(thrown).message})`,
                );
                return { header: undefined, leader: 0n };
              });
            if (leader === 0n || header?.memberId !== leader) return false;
            const response = await client.call(MaintenanceService.MoveLeader, { targetID });
            const [from, to] = [leader, targetID].map(formatId);
            const line = `Leadership transferred from ${from} to ${to}\n`;
            return writeResponse(globals, MaintenanceService.MoveLeader, response, [line]);
          });
          if (hasMoved) return;
        }
        const given = globals.endpoints.join(' ');
        const advice = globals.embeddedDir
          ? 'run the command on the machine of the leader'
          : 'list all members in --endpoints';
        throw badArguments(`no leader endpoint given at [${given}]; ${advice}`);
      },
    }),
  ),
];

export const clusterCommands: readonly Command[] = [
  ...memberCommands,
  ...endpointCommands,
  ...maintenanceCommands,
];
