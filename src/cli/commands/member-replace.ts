import { setTimeout as sleep } from 'node:timers/promises';
import { hasReason } from '../../client/errors.js';
import { hasSameUrls } from '../../config/urls.js';
import { formatId, hasStarted, shownName } from '../../lib/ids.js';
import { ClusterService } from '../../rpc/generated/etcdserverpb.js';
import { askForStatus, type MemberView, viewCluster } from '../cluster-view.js';
import { defineCommand, type Globals } from '../command.js';
import { explain, send, withClient } from '../connect.js';
import { commandError, ExitCode, Failure } from '../failure.js';
import { duration, isId, toggle } from '../flags.js';
import { findMemberId, unknownMember } from '../member-names.js';
import { writeLine, writeResult } from '../output.js';
import { interruption } from '../processes.js';
import { HOW_TO_START, joiningSettings, peerUrls, settingLines } from './member.js';

const POLL_MS = 500;

export interface Replacement {
  readonly failedId: bigint;
  readonly name: string;
  readonly peerURLs: readonly string[];
}

/**
 * Plans the remaining steps from the current state of the cluster, so that an interrupted
 * replacement can continue. The failed member is removed first, because otherwise it would count as
 * a voter and could raise the quorum that the other steps need. In the result, `joined` is the new
 * member, if it has already been added.
 * @throws Failure when the replacement is unsafe, or the arguments do not match the cluster
 */
export function planReplacement(
  views: readonly MemberView[],
  { failedId, name, peerURLs }: Replacement,
) {
  const reject = (why: string): never => {
    throw commandError(`${why}. Nothing was changed`);
  };
  const urls = peerURLs.toSorted().join();
  const failed = views.find(({ id }) => id === failedId);
  const joined = views.find((view) => view !== failed && hasSameUrls(view.peerUrls, peerURLs));
  const others = views.filter((view) => view !== failed && view !== joined);
  const stopped = others.filter((member) => !member.isRunning && hasStarted(member));
  if (failed?.isRunning) reject(`member ${shownName(failed)} is running; stop it first`);
  if (others.every((member) => member.isLearner)) {
    reject(
      `member ${formatId(failedId)} is the only voting member; ` +
        `create a new cluster with \`raftkv snapshot restore\``,
    );
  }
  // If no member has the given ID, either an earlier run has removed the failed member, or the ID
  // is wrong. If another member is down, the user probably meant that member.
  if (failed === undefined && !joined?.isLearner && stopped.length > 0) {
    reject(
      `no member has the ID ${formatId(failedId)}, but ` +
        `${stopped.map((member) => `${member.name} (${formatId(member.id)})`).join()} ` +
        'does not answer; check that you gave the ID of the failed member',
    );
  }
  const taken = others.find(
    (member) => member.name === name || member.peerUrls.some((url) => peerURLs.includes(url)),
  );
  if (taken !== undefined) {
    reject(`member ${shownName(taken)} already has the name ${name} or one of the URLs ${urls}`);
  }
  if (joined && hasStarted(joined) && joined.name !== name) {
    reject(`the member at ${urls} has the name ${joined.name}, not ${name}`);
  }
  const steps: ('remove' | 'add' | 'start' | 'promote')[] = [];
  if (failed) steps.push('remove');
  if (!joined) steps.push('add');
  if (!joined || !hasStarted(joined)) steps.push('start');
  if (!joined || joined.isLearner) steps.push('promote');
  return { steps, joined };
}

/**
 * Returns the ID of the failed member, which the user has specified by name or ID in `text`.
 * Returns 0 if an earlier, interrupted run has already removed the member and added its
 * replacement. A replacement that reuses the name is not mistaken for the failed member.
 * @throws Failure
 */
export function findFailed(
  views: readonly MemberView[],
  text: string,
  peerURLs: readonly string[],
): bigint {
  const added = views.find(
    (member) => member.isLearner && member.peerUrls.some((url) => peerURLs.includes(url)),
  );
  const members = views.map(({ id, name, peerUrls }) => ({ ID: id, name, peerURLs: peerUrls }));
  const candidates = members.filter(({ ID }) => !(added?.isRunning && ID === added.id));
  const id = findMemberId(candidates, text);
  if (id === null && added === undefined) throw unknownMember(members, text);
  return id ?? 0n;
}

/**
 * Returns the state of the cluster. A linearizable read first makes sure that the responding member
 * has applied all committed changes.
 */
async function viewCurrentCluster(globals: Globals) {
  await send(globals, ClusterService.MemberList, { linearizable: true });
  return viewCluster(globals);
}

/**
 * Returns a copy of `globals` whose endpoints are limited to the voters that respond, if there are
 * any. An unresponsive endpoint would delay every step of the replacement.
 */
async function withAnswering(globals: Globals): Promise<Globals> {
  const { answers } = await askForStatus(globals);
  const endpoints = answers
    .filter(({ answer }) => !answer.isLearner)
    .map((outcome) => outcome.endpoint);
  return endpoints.length === 0 ? globals : { ...globals, endpoints };
}

export const replaceMember = defineCommand({
  usage: 'member replace <name or ID of the failed member> <name of the new member>',
  description:
    'Replaces a failed member with a new one. Removes the failed member, adds the new one as a ' +
    'learner, prints how to start it, waits until it has caught up, and promotes it. ' +
    'After an error or an interruption, run the same command again to continue.',
  flags: {
    'peer-urls': { ...peerUrls, describe: 'comma-separated peer URLs of the new member' },
    'dry-run': toggle('check the cluster and print the steps without executing them'),
    wait: duration('maximum time for the new member to start and to catch up', '10m'),
  },
  examples: ['raftkv member replace n3 n4 --peer-urls http://h4:2380'],
  async run({ args: [failed = '', name = ''], flags, globals: given }) {
    const peerURLs = flags['peer-urls'];
    const deadline = performance.now() + flags.wait;
    const globals = await withAnswering(given);
    const { members: views } = await viewCurrentCluster(globals);
    const failedId = findFailed(views, failed, peerURLs);
    const { steps, joined } = planReplacement(views, { failedId, name, peerURLs });
    if (flags['dry-run']) return writeLine(`steps: ${steps.join(', ') || 'none'}`);

    const report = (step: string, member: bigint, text: string, more?: object) => {
      const id = formatId(member);
      return writeResult(globals, { step, id, ...more }, [`Member ${id} ${text}\n`]);
    };
    const signal = interruption();
    /**
     * Repeats `attempt` until it returns a value. Also retries while the cluster is not ready for
     * the change.
     */
    const until = async <T>(problem: string, attempt: () => Promise<T | undefined>): Promise<T> => {
      for (;;) {
        try {
          const result = await attempt();
          if (result) return result;
        } catch (thrown) {
          if (!hasReason(thrown, 'UNHEALTHY_CLUSTER', 'LEARNER_NOT_READY')) throw thrown;
        }
        if (performance.now() > deadline) {
          throw commandError(`${problem} within the time set by --wait`);
        }
        await sleep(POLL_MS, undefined, { signal });
      }
    };
    try {
      await withClient(globals, async (client) => {
        if (steps.includes('remove')) {
          await until('the failed member was not removed', () =>
            client.call(ClusterService.MemberRemove, { ID: failedId }),
          );
          await report('removed', failedId, 'removed');
        }
        const add = async () =>
          (await client.call(ClusterService.MemberAdd, { peerURLs, isLearner: true })).member;
        const ID = joined?.id ?? (await until('the new member was not added', add)).ID;
        if (steps.includes('start')) {
          // Use a linearizable read, because the member that answers may not have applied the
          // MemberAdd request yet.
          const list = async () =>
            (await client.call(ClusterService.MemberList, { linearizable: true })).members;
          const environment = joiningSettings(name, { ID, peerURLs }, await list());
          const advice = `has been added as a learner. ${HOW_TO_START}`;
          await report('added', ID, `${advice}\n\n${settingLines(environment)}`, { environment });
          await until('the new member did not start', async () =>
            (await list()).find((member) => member.ID === ID && hasStarted(member)),
          );
          await report('started', ID, `has started as ${name} and is receiving the data`);
        }
        if (steps.includes('promote')) {
          await until('the new member did not catch up', () =>
            client.call(ClusterService.MemberPromote, { ID }),
          );
          await report('promoted', ID, 'has caught up and is a voting member now');
        }
        const { verdict } = await viewCurrentCluster(globals);
        await report('done', ID, `has replaced ${failed}`, { verdict: verdict.summary.message });
      });
    } catch (thrown) {
      const failure = signal.aborted
        ? new Failure(ExitCode.interrupted, 'interrupted')
        : explain(thrown, globals);
      if (failure === null) throw thrown;
      // Tell the user to give the ID next time, because a member can no longer be found by name
      // after it has been removed.
      const how =
        isId(failed) || failedId === 0n ? '' : `, with ${formatId(failedId)} as the failed member`;
      throw new Failure(
        failure.exitCode,
        `${failure.message}. To continue, run the same command again${how}`,
      );
    }
  },
});
