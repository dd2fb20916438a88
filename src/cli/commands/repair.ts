import type { Client } from '../../client/client.js';
import { executeRepair, planRepair, type RepairLogin } from '../../client/repair.js';
import { asError } from '../../lib/errors.js';
import { formatPaddedId } from '../../lib/ids.js';
import type { RepairResponse } from '../../rpc/generated/raftkv.status.js';
import { defineCommand, type Globals } from '../command.js';
import { askEach, onlyAt, WaitingError, withClient } from '../connect.js';
import { commandError } from '../failure.js';
import { toggle } from '../flags.js';
import { confirm } from '../input.js';
import { writeLine, writeOut } from '../output.js';

export const repair = defineCommand({
  usage: 'repair',
  description:
    'Repairs a cluster that has permanently lost its majority. The remaining member with the ' +
    'most data forms a new cluster. The latest writes may be lost. The command explains the ' +
    'consequences and asks for confirmation. It refuses to run if a majority of the voters is ' +
    'reachable.',
  flags: { yes: toggle('do not ask for confirmation') },
  unreachableAdvice:
    'set --endpoints to a member that has data. ' +
    'For a member that is embedded in an application, use --embedded or --data-dir',
  examples: ['raftkv repair --endpoints 10.0.0.1:2379', 'raftkv repair --embedded --yes'],
  async run({ flags, globals }) {
    const { auth } = globals;
    const hasPassword = auth !== undefined && 'password' in auth;
    const login = hasPassword ? { user: auth.username, password: auth.password } : {};
    const withoutLogin = hasPassword ? { ...globals, auth: undefined } : globals;
    const endpoint = globals.embeddedDir ?? (await bestEndpoint(withoutLogin, login));
    return withClient(onlyAt(withoutLogin, endpoint), (client) =>
      repairWith(client, login, flags.yes),
    );
  },
});

/**
 * Returns the endpoint of the member with the most data. If that member does not respond, returns
 * the endpoint of another member that has responded.
 */
async function bestEndpoint(globals: Globals, login: RepairLogin): Promise<string> {
  const ask = (endpoint: string) =>
    withClient(onlyAt(globals, endpoint), (client) => planRepair(client, login));
  const { answers, failures } = await askEach(globals.endpoints, ask);
  const first = answers.find(({ answer }) => answer.refusal === '') ?? answers[0];
  const failure = failures.find(({ error }) => error instanceof WaitingError) ?? failures[0];
  if (first === undefined) throw asError(failure?.error);
  if (failure?.error instanceof WaitingError) await writeLine(failure.error.message);
  const better = await askEach(first.answer.betterEndpoints, ask);
  return (better.answers.find(({ answer }) => answer.refusal === '') ?? first).endpoint;
}

async function repairWith(client: Client, login: RepairLogin, isConfirmed: boolean): Promise<void> {
  const plan = await planRepair(client, login);
  if (plan.refusal !== '') throw commandError(`nothing was repaired: ${plan.refusal}`);
  await writeLine(describeConsequences(plan));
  if (!isConfirmed) await confirm('repair the cluster', 'nothing was repaired');
  const { clusterId, revision } = await executeRepair(client, login, plan);
  const next = plan.isSelfManaged
    ? 'The other replicas will join the new cluster automatically.'
    : 'Add each further member with `raftkv member add --learner`, start it with an empty data ' +
      'directory, and run `raftkv member promote`.';
  await writeOut([
    `Repaired: ${plan.name} is now the only member of cluster ` +
      `${formatPaddedId(clusterId)}, at revision ${revision}.\n`,
    `${next}\n`,
  ]);
}

function describeConsequences(plan: RepairResponse): string {
  const { name, revision, unappliedEntries, missing, survivors, isSelfManaged } = plan;
  const fate = isSelfManaged ? 'set their data aside and join again' : 'stop, and keep their data';
  const lines = [
    `These voters do not answer: ${missing.join(', ')}.`,
    ...plan.gaps.map((gap) => `  ${gap}`),
    `${name} becomes a new cluster, with its data up to revision ${revision}` +
      (unappliedEntries > 0 ? ` and its unapplied log entries (${unappliedEntries}).` : '.'),
    ...(survivors.length > 0
      ? [`These members answer, and have no newer data than ${name}: ${survivors.join(', ')}.`]
      : []),
    '',
    '- Writes that only the missing voters have stored are lost, even acknowledged ones.',
    '- If a lost write acquired a lock, the lock can be granted again while it is still in use.',
    '  New fencing tokens are higher than the old ones. Watches end with a compaction error.',
    '- If the missing voters are only partitioned, they may still be serving their clients.',
    `  Stop them first: all writes that they accept are lost once they reconnect to ${name}.`,
    `- All other members ${fate}.`,
  ];
  return `${lines.join('\n')}\n`;
}
