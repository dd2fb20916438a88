import assert from 'node:assert/strict';
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { TestRandom } from '../../support/random.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { HonestClient } from './honest-client.js';
import { ELECTION_TIMEOUT_MS, type Member, withMembers } from './members.js';
import type { Plan } from './plan.js';
import { mib } from './requests.js';
import { LARGE_KEYS, Scene, SMALL_KEYS, type Stage, type Trouble } from './trouble.js';
import { Verdict } from './verdict.js';

/** The time for the harm of a wave to develop. No assertion depends on it. */
const HOLD_MS = 1_000;

/** What the waves of a storm share. */
interface Storm {
  readonly seed: number;
  readonly members: readonly Member[];
  readonly honest: HonestClient;
  readonly verdict: Verdict;
}

/**
 * Runs a storm on a new cluster. Rejects only if the storm itself has a mistake.
 *
 * @returns each violated assertion with its evidence, and notes about the run
 */
export async function runStorm({ seed, tokens, waves }: Plan, maxTurnMs: number) {
  const verdict = new Verdict();
  const { notes } = verdict;
  await withMembers(tokens === 'jwt', verdict, async (members) => {
    const honest = new HonestClient(members, verdict);
    if (tokens !== 'none') await honest.enableUsers();
    await honest.fill(SMALL_KEYS, 3_000, 100);
    await honest.fill(LARGE_KEYS, 4, 1_000_000);
    const calm = new AbortController();
    const runWaves = async () => {
      for (const troubles of waves) await runWave({ seed, members, honest, verdict }, troubles);
      calm.abort();
    };
    await Promise.all([runWaves(), ...members.map((member) => honest.work(member, calm.signal))]);

    await honest.compact();
    const hasNoAlarm = async () =>
      assert.deepEqual((await honest.call(methods.alarm, {}))['alarms'], []);
    await verdict.eventually('the alarms end', hasNoAlarm, 'files stay within their limit');
    for (const member of members) {
      await honest.checkLedger(member);
      await member.checkFiles();
      await member.checkAtRest();
      member.sample();
      const { name, longestTurnMs, peakMemoryBytes, disk } = member;
      const turn = `the longest turn of ${name} took ${longestTurnMs} ms of CPU time`;
      if (longestTurnMs > maxTurnMs) verdict.report('no turn is long', turn);
      notes.push(`${turn}; it used at most ${mib(peakMemoryBytes)}`);
      if (!disk) notes.push(`NOT CHECKED: a small disk for ${name}, which needs root`);
    }
  });
  return { violations: [...verdict.violations].map((violation) => violation.join(': ')), notes };
}

async function runWave(storm: Storm, troubles: readonly Trouble[]): Promise<void> {
  const { seed, members, honest, verdict } = storm;
  const { leader, term } = await leadership(storm);
  const [follower, spare] = members.filter((member) => member !== leader) as [Member, Member];
  const end = new AbortController();
  const { signal } = end;
  setMaxListeners(Infinity, signal);
  void verdict.ended.then(() => end.abort());
  const stage: Stage = { verdict, honest, leader, follower, spare, signal, repairs: [] };
  // A member may notice a shortage after the wave that has caused it.
  honest.expectsAlarm ||= troubles.some(({ raisesAlarm }) => raisesAlarm);
  const run = (trouble: Trouble) => {
    // The parameters depend only on the seed and the name, so that `--only` repeats them.
    const scene = new Scene(stage, new TestRandom(BigInt(seed)).fork(trouble.name));
    signal.addEventListener('abort', () =>
      verdict.notes.push(`${trouble.name} ${scene.parameters.join(' ')}`),
    );
    return trouble.run(scene, stage);
  };

  await Promise.all([honest.watch(leader, signal), honest.watch(follower, signal)]);
  await Promise.all(troubles.map(run));
  await sleep(HOLD_MS);
  await Promise.all(members.map((member) => honest.useEverything(member)));
  for (const member of members) await member.checkBudget();

  end.abort();
  for (const repair of stage.repairs) await repair();
  const after = await leadership(storm);
  if (after.term === term || troubles.some(({ changesTerm }) => changesTerm)) return;
  for (const member of members) member.sample();
  // A pause of a member is a fault too. If its own work is the cause, its turn is too long.
  if (members.some(({ longestPauseMs }) => longestPauseMs >= ELECTION_TIMEOUT_MS / 2)) {
    verdict.notes.push(`NOT CHECKED: the election after term ${term}, because a member has paused`);
  } else {
    verdict.report('no term changes without a fault', `from term ${term} to ${after.term}`);
  }
}

/** Waits until all members have the same term and one of them leads. */
function leadership({ members, verdict }: Storm) {
  return verdict.eventually('the members agree on a leader', async () => {
    const all = await Promise.all(members.map((member) => member.metrics()));
    const terms = all.map((metric) => metric('raftkv_raft_term'));
    const leader = members[all.findIndex((metric) => metric('etcd_server_is_leader') === 1)];
    const term = Math.max(...terms);
    assert.ok(leader, 'no member leads');
    assert.ok(Math.min(...terms) === term, `the terms are ${terms.join()}`);
    return { leader, term };
  });
}
