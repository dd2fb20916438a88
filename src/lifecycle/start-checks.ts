/* The surveys that a member needs before it may take part in its cluster. */
import { decideForMember } from './member-rules.js';
import type { MemberMonitor } from './monitor.js';
import { addedMembers, isRunning } from './static-rules.js';
import { allUrls, hasCluster, type Survey, survey } from './survey.js';

/**
 * How long a member delays the first election while it waits for the other initial members to
 * answer, in election timeouts.
 */
const BOOTSTRAP_TIMEOUTS = 2;
const BOOTSTRAP_POLL_MS = 50;

/**
 * Call this before the member starts. A sole voter becomes the leader without contacting any
 * peer. Without this check, a sole voter that starts from a cloned data directory, or from the
 * temporary directory of an earlier cluster, would accept writes until its first survey.
 *
 * @throws the reason why the member must not start
 */
export async function checkBeforeStart(monitor: MemberMonitor, signal: AbortSignal): Promise<void> {
  const { memberId, consensus } = monitor.member;
  const policy = monitor.parts.policy();
  const state = monitor.state();
  let found: Survey;
  if (policy.kind === 'static') {
    found = await monitor.ask(allUrls(addedMembers(state, policy)), signal);
  } else if (consensus.isVoter && consensus.otherVoters.length === 0) {
    const former = monitor.listedUrls.filter((url) => !state.own.peerURLs.includes(url));
    found = await (policy.leavesOnStop
      ? survey(monitor.parts.network.discovery(signal), memberId, former)
      : monitor.ask(former, signal));
  } else {
    return;
  }
  const decision = decideForMember(state, found, policy);
  if (decision.kind === 'leave') throw decision.reason;
}

/**
 * Delays the first election of a static cluster until the other initial members have answered.
 * One of them may have the data of another cluster, and may be silent only because it is
 * restarting.
 */
export async function awaitInitialMembers(monitor: MemberMonitor): Promise<void> {
  const { member } = monitor;
  const { clock } = monitor.parts;
  const deadline = clock.now() + BOOTSTRAP_TIMEOUTS * member.electionTimeoutMs;
  let silent = monitor.isSelfManaged ? [] : monitor.addresses.listed;
  while (silent.length > 0 && clock.now() < deadline) {
    const found = await monitor.ask(allUrls(silent));
    const answers = found.answers.filter(hasCluster);
    if (!monitor.decide(found) || isRunning(answers, member.clusterId)) return;
    silent = silent.filter(({ peerURLs }) => !answers.some(({ url }) => peerURLs.includes(url)));
    if (silent.length > 0) await clock.sleep(BOOTSTRAP_POLL_MS);
  }
}
