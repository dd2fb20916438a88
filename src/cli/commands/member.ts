import { initialClusterText } from '../../config/initial-cluster.js';
import { urls, voterCount } from '../../config/option.js';
import { parseUrl, toUrls, withHost } from '../../config/urls.js';
import { formatId, hasStarted, shownName } from '../../lib/ids.js';
import { isLoopback } from '../../lib/names.js';
import { pluralize } from '../../lib/text.js';
import {
  ClusterService,
  type Member,
  type ResponseHeader,
} from '../../rpc/generated/etcdserverpb.js';
import { ClusterStatusService } from '../../rpc/generated/raftkv.status.js';
import { type Command } from '../command.js';
import { request } from '../connect.js';
import { consistency, parseArgument, parsed, toggle } from '../flags.js';
import { findMember } from '../member-names.js';
import { formatRows, note, quote } from '../output.js';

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
    RAFTKV_LISTEN_PEER_URLS: [...new Set(peerURLs.map(listenUrl))].join(),
  };
}

/** The advertised host may belong to a proxy or a NAT, so the member listens on all addresses. */
function listenUrl(advertised: string): string {
  const at = parseUrl('--peer-urls', advertised);
  if (at.socketPath !== null || isLoopback(at.host)) return advertised;
  return withHost(at, at.host.includes(':') ? '::' : '0.0.0.0').url;
}

export const HOW_TO_START =
  'Start the new member with an empty data directory, its client URLs, the secret or ' +
  'certificates for its peer port, and the settings below.';

/** Uses double quotes, as etcdctl does, and escapes what a shell would expand within them. */
export function settingLines(settings: Readonly<Record<string, string>>): string {
  return Object.entries(settings)
    .map(([variable, text]) => `${variable}=${quote(text).replace(/[$`]/g, '\\$&')}`)
    .join('\n');
}

export const memberCommands: readonly Command[] = [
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
      // Scripts pass the lines of stdout to a shell.
      note(HOW_TO_START);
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
