import { runKvClient } from './clients/kv-client.js';
import { runLeaseClient } from './clients/lease-client.js';
import { runLockClients } from './clients/lock-client.js';
import { Watcher } from './clients/watch-client.js';
import { type Host, MAX_SUPERVISOR_MS } from './cluster.js';
import { isMajority } from './invariants.js';
import { heal, startFaults } from './nemesis.js';
import { Operator } from './operator.js';
import { Simulation, type SimulationOptions } from './simulation.js';
import { assertInvariant } from './violation.js';

/** The model reads all history for each request, so the faults end after this many. */
const MAX_REQUESTS = 1_200;
/**
 * A connected majority must elect a leader within this many election timeouts. Votes may be split
 * several times.
 */
const LEADER_WITHIN_TIMEOUTS = 20;
const QUIET_TIMEOUTS = 10;
/**
 * The longest TTL on a slow clock, the extension by a new leader, and the time to propose the
 * expiry twice.
 */
const LEASES_END_WITHIN_MS = 15_000;

/**
 * Runs one seed: safety under faults, then progress of a bare majority, then progress of all.
 *
 * @throws InvariantViolation
 */
export async function runSeed(options: SimulationOptions): Promise<void> {
  const sim = new Simulation(options);
  const { profile, cluster, scheduler, oracle } = sim;
  const randoms = (name: string, length: number) =>
    Array.from({ length }, (_, number) => sim.random.fork(`${name} ${number}`));
  startFaults(sim);
  const operator = profile.membership && new Operator(sim, profile.membership);
  const watchers = randoms('watcher', profile.watchers).map((random) => new Watcher(sim, random));
  for (const watcher of watchers) void sim.spawn(watcher.run());
  const clients = sim.spawn(
    Promise.all([
      operator?.run(),
      ...randoms('client', profile.clients).map((random) => runKvClient(sim, random)),
      ...randoms('lease client', profile.leaseClients).map((random) => runLeaseClient(sim, random)),
      // Applications know only the first members.
      runLockClients(sim, randoms('application', operator ? 0 : profile.lockClients)),
    ]),
  );
  await scheduler.run(profile.faultsMs, () => sim.requests >= MAX_REQUESTS);

  sim.phase = 'healed';
  operator?.switchMachines();
  await heal(sim, dispensableHosts(sim));
  await checkMajority(sim);

  sim.phase = 'ending';
  await heal(sim, []);
  await sim.finish('the end of all clients', clients, 120_000);
  await sim.settle();
  await sim.until(
    'the end of all leases',
    () => oracle.model.leases.size === 0,
    LEASES_END_WITHIN_MS,
  );
  for (const host of sim.members) {
    await sim.finish(`a write and a read at ${host.name}`, writeAndRead(sim, host));
  }
  await sim.until('all events at every watcher', () =>
    watchers.every(({ hasReceivedAll }) => hasReceivedAll),
  );
  const { leaders } = cluster.invariants;
  const elections = leaders.size;
  await sim.pass(QUIET_TIMEOUTS * profile.raft.electionTimeoutMs);
  const isQuiet = leaders.size === elections || cluster.hosts.some(({ isDamaged }) => isDamaged);
  assertInvariant(isQuiet, 'progress', 'a healthy cluster elected a new leader');
  await sim.settle();
  const sizes = (): Set<unknown> => new Set(sim.members.map(({ member }) => member?.kv().bytes));
  await sim.until('the same compacted history on all members', () => sizes().size === 1);
}

/**
 * Whether `hosts` are a majority of the committed configuration, and of every later one that may be
 * in force.
 */
function areMajority({ cluster }: Simulation, hosts: readonly Host[]): boolean {
  const { changes, committedChanges } = cluster.invariants;
  const open = changes.filter(({ index }) => index > (committedChanges.at(-1)?.index ?? 0));
  return [cluster, ...open].every(({ configuration }) =>
    isMajority(configuration, (voter) => hosts.some(({ id }) => id === voter)),
  );
}

/**
 * The damaged members, and as many others as can fail without losing the majority. Members that
 * have never started are not among them.
 */
function dispensableHosts(sim: Simulation): Host[] {
  const { hosts } = sim.cluster;
  let alive = hosts.filter(({ isDamaged, isRetired }) => !isDamaged && !isRetired);
  for (const host of sim.random.shuffle(alive)) {
    const others = alive.filter((other) => other !== host);
    if (host.boot > 0 && areMajority(sim, others)) alive = others;
  }
  return hosts.filter((host) => !alive.includes(host));
}

/**
 * The promise of docs/explanation/guarantees.md: a majority that runs and is connected elects a
 * leader, and each of its members serves.
 */
async function checkMajority(sim: Simulation): Promise<void> {
  const { cluster, profile } = sim;
  // A change of members that was requested earlier may still take the majority away.
  const until = (what: string, holds: () => boolean, limitMs?: number): Promise<void> =>
    sim.until(
      `${what} of a bare majority`,
      () => holds() || !areMajority(sim, sim.members),
      limitMs,
    );
  cluster.links.closedPorts.add(sim.random.pick(cluster.hosts).index);
  await until(
    'the start',
    () => sim.members.every(({ member }) => member?.isStopped === false),
    2 * MAX_SUPERVISOR_MS,
  );
  await until(
    'a leader',
    () => cluster.leader !== null,
    LEADER_WITHIN_TIMEOUTS * profile.raft.electionTimeoutMs,
  );
  const waiting = new Set(sim.members);
  for (const host of waiting) void writeAndRead(sim, host).then(() => waiting.delete(host));
  await until('a write and a read at each member', () => waiting.size === 0, 30_000);
  if (waiting.size === 0) sim.count('bare majority served');
}

/** Repeats both until they succeed. */
async function writeAndRead(sim: Simulation, host: Host): Promise<void> {
  while (!host.isRetired) {
    const answer = await sim.ask(host, 2_000, async (member) => {
      await sim.oracle.put(member, { key: 'k0' });
      return sim.oracle.read(member, { key: '\0', rangeEnd: '\0' });
    });
    if (answer) return;
    await sim.sleep(100);
  }
}
