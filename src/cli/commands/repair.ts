import type { Client } from '../../client/client.js';
import { ClientError } from '../../client/errors.js';
import { executeRepair, planRepair, type RepairLogin } from '../../client/repair.js';
import { formatPaddedId } from '../../lib/ids.js';
import type { RepairResponse } from '../../rpc/generated/raftkv.status.js';
import { defineCommand, type Globals } from '../command.js';
import { withEndpoint } from '../connect.js';
import { commandError } from '../failure.js';
import { toggle } from '../flags.js';
import { confirm, writeOut } from '../stdio.js';

export const repair = defineCommand({
  usage: 'repair',
  description:
    'Repairs a cluster that has lost its majority for good. ' +
    'The remaining member with the most data becomes a new cluster, which can lose the latest ' +
    'writes. The command says so and asks. It refuses while a majority of the voters answers.',
  flags: { yes: toggle('Do not ask') },
  examples: ['raftkv repair --endpoints 10.0.0.1:2379', 'raftkv repair --embedded --yes'],
  async run({ flags, globals }) {
    const { auth } = globals;
    const hasPassword = auth !== undefined && 'password' in auth;
    const login = hasPassword ? { user: auth.username, password: auth.password } : {};
    const withoutLogin = hasPassword ? { ...globals, auth: undefined } : globals;
    const endpoint = globals.embeddedDir ?? (await bestEndpoint(withoutLogin, login));
    return withEndpoint(withoutLogin, endpoint, (client) => repairWith(client, login, flags.yes));
  },
});

/** Returns the endpoint of the member with the most data, or another one if it does not respond. */
async function bestEndpoint(globals: Globals, login: RepairLogin): Promise<string> {
  const ask = async (endpoint: string) => {
    const plan = await withEndpoint(globals, endpoint, (client) => planRepair(client, login));
    return { endpoint, plan };
  };
  const outcomes = await Promise.allSettled(globals.endpoints.map(ask));
  const answers = outcomes.flatMap((one) => (one.status === 'fulfilled' ? one.value : []));
  const first = answers.find(({ plan }) => plan.refusal === '') ?? answers[0];
  if (first === undefined) throw explained((outcomes[0] as PromiseRejectedResult).reason);
  const better = await Promise.any(first.plan.betterEndpoints.map(ask)).catch(() => null);
  return (better?.plan.refusal === '' ? better : first).endpoint;
}

/** The usual advice, to start a member or a new cluster, would mislead here. */
function explained(thrown: unknown): unknown {
  if (!(thrown instanceof ClientError) || thrown.code !== 'CLIENT_UNREACHABLE') return thrown;
  if (/certificate|TLS/.test(thrown.message)) return thrown;
  return commandError(
    `${thrown.message}; set --endpoints to a member that has data. ` +
      'For the member of an application, use --embedded or --data-dir',
  );
}

async function repairWith(client: Client, login: RepairLogin, isConfirmed: boolean): Promise<void> {
  const plan = await planRepair(client, login);
  if (plan.refusal !== '') throw commandError(`nothing was repaired: ${plan.refusal}`);
  await writeOut([consequencesOf(plan)]);
  if (!isConfirmed) await confirm('repair the cluster', 'nothing was repaired');
  const { clusterId, revision } = await executeRepair(client, login, plan);
  const next = plan.isSelfManaged
    ? 'The other replicas join it by themselves.'
    : 'Add each further member with `raftkv member add --learner`, start it with an empty data ' +
      'directory, and run `raftkv member promote`.';
  await writeOut([
    `Repaired: ${plan.name} is cluster ${formatPaddedId(clusterId)}, at revision ${revision}.\n`,
    `${next}\n`,
  ]);
}

function consequencesOf(plan: RepairResponse): string {
  const { name, revision, unappliedEntries, missing, survivors, outdated, isSelfManaged } = plan;
  const fate = isSelfManaged ? 'set their data aside and join again' : 'stop, and keep their data';
  const lines = [
    `These voters do not answer: ${missing.join(', ')}.`,
    `${name} becomes a new cluster, with its data up to revision ${revision}` +
      (unappliedEntries > 0 ? ` and ${unappliedEntries} later entries of its log.` : '.'),
    ...(survivors.length > 0
      ? [`These members answer, and have no later data: ${survivors.join(', ')}.`]
      : []),
    '',
    '- Writes that only the missing voters have stored are lost, also acknowledged ones.',
    '- A lock among these writes can be granted again while its owner still uses it.',
    '  The new fencing tokens are higher. Watches end as compacted.',
    '- If the missing voters are only cut off, they may still serve their clients.',
    `  Stop them first: all that they accept is lost when they reach ${name}.`,
    `- All other members ${fate}.`,
  ];
  if (outdated.length > 0) {
    lines.push(
      `  But release 0.2.0 does not, and can go on as a second cluster: ${outdated.join(', ')}.`,
      '  Stop these members, and upgrade them before you start them again.',
    );
  }
  return `${lines.join('\n')}\n\n`;
}
