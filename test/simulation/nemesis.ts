import { sendSnapshotTo } from '../../src/raft/rpc/install-snapshot.js';
import { perfectNetwork } from '../../src/testing/simulation/links.js';
import type { SeededRandom } from '../../src/testing/simulation/random.js';
import type { Cluster, Host } from './cluster.js';
import { raftOf } from './raft-of.js';
import type { Simulation } from './simulation.js';

/** One occurrence of a fault. */
interface Strike {
  readonly sim: Simulation;
  readonly cluster: Cluster;
  readonly random: SeededRandom;
  readonly target: Host;
  /** The target if there is no leader. */
  readonly leader: Host;
  /** How long the fault lasts. */
  readonly holdMs: number;
}

/** Faults that may hit any number of members. */
export const FAULTS = {
  crash: (strike) => crash(strike, strike.target),
  'crash leader': (strike) => crash(strike, strike.leader),
  'power failure of all': cutPower,
  /** One member at a time stays down, so that the operator replaces it. */
  death({ cluster, target }) {
    if (cluster.hosts.length < 3 || cluster.hosts.some(({ isHeldDown }) => isHeldDown)) return;
    cluster.crash(target, 'power');
    target.isHeldDown = true;
  },
  pause: (strike) => pause(strike, strike.target),
  'pause leader': (strike) => pause(strike, strike.leader),
  partition: (strike) => partition(strike, someHosts(strike)),
  'one-way partition'(strike) {
    const side = someHosts(strike);
    cut(strike, (from, to) => side.includes(from) && !side.includes(to));
  },
  'isolate leader': (strike) => partition(strike, [strike.leader]),
  'isolate leader with another': (strike) => partition(strike, [strike.leader, strike.target]),
  /** Only learners receive the last entries of the leader, and then the power fails. */
  'learners ahead'(strike) {
    const { sim, cluster, leader } = strike;
    const holdMs = sim.profile.raft.electionTimeoutMs;
    cut(
      { ...strike, holdMs },
      (from, to) => from === leader && cluster.configuration.voters.includes(to.id),
    );
    sim.scheduler.after(holdMs, 'power failure', () => sim.phase === 'faults' && cutPower(strike));
  },
  /** Two sides that are connected only through the target. */
  bridge(strike) {
    const side = someHosts(strike);
    cut(
      strike,
      (from, to) =>
        side.includes(from) !== side.includes(to) && ![from, to].includes(strike.target),
    );
  },
  'closed ports'(strike) {
    const { closedPorts } = strike.cluster.links;
    for (const { index } of someHosts(strike)) closedPorts.add(index);
    later(strike, () => closedPorts.clear());
  },
  /** Blocks links, and releases them in any order. */
  'clogged links'(strike) {
    const { sim, cluster, random, holdMs } = strike;
    for (const from of someHosts(strike)) {
      for (const to of someHosts(strike)) {
        cluster.links.clog(from.index, to.index, sim.scheduler.nowMs + random.real(0, holdMs / 2));
      }
    }
  },
  'disk stall': ({ sim, target, holdMs }) =>
    void (target.volume.stalledUntilMs = sim.scheduler.nowMs + holdMs / 2),
  'disk failure': ({ target }) => void (target.volume.failNextWrite = true),
  /** Followers store entries that the leader's disk lacks, and then perhaps never gets. */
  'disk of the leader'(strike) {
    const { sim, leader, random, holdMs } = strike;
    const stallMs = holdMs / 10;
    leader.volume.stalledUntilMs = sim.scheduler.nowMs + stallMs;
    const end = random.pick(['recovery', 'failure', 'power failure']);
    if (end === 'failure') leader.volume.failNextWrite = true;
    if (end !== 'power failure') return;
    later({ ...strike, holdMs: random.real(0, stallMs) }, () => {
      strike.cluster.crash(leader, 'power');
      strike.cluster.bootAfter(holdMs / 2, leader);
    });
  },
  'leadership transfer'({ sim, leader, target, random }) {
    const id = random.chance(0.3) ? undefined : target.id;
    // The transfer may fail. Only the invariants count.
    void sim.ask(leader, 0, (member) =>
      member.membership.transferLeadership(id).catch(() => undefined),
    );
  },
  'needless snapshot'({ sim, leader, target }) {
    void sim.ask(leader, 0, async (member) => {
      const raft = raftOf(member);
      const progress = raft.progress.get(target.id);
      if (raft.stopped || raft.neededSnapshot !== null || !progress || progress.isSendingSnapshot) {
        return;
      }
      progress.mode = 'snapshot';
      progress.isSendingSnapshot = true;
      raft.spawn(() => sendSnapshotTo(raft, target.id, progress));
    });
  },
} satisfies Record<string, (strike: Strike) => void>;

/**
 * Faults of a minority of the members, always the same ones. These may stop, if they give a reason.
 * The cluster must lose nothing.
 */
export const DISK_FAULTS = {
  'write missing in the log'(strike) {
    const { target, random } = strike;
    crash(strike, target);
    if (target.volume.damage(target.disk.raftDatabase, (log) => log.loseWrite(random))) {
      target.isDamaged = true;
    }
  },
  'older copy put back': (strike) => void strike.sim.spawn(putCopyBack(strike)),
  'flipped bit in the log': (strike) => flipBit(strike, strike.target.disk.raftDatabase),
  'flipped bit in the state': (strike) => flipBit(strike, strike.target.disk.kvDatabase),
  'full disk'(strike) {
    const { volume } = strike.target;
    volume.freeBytes = strike.random.logUniform(10, 50_000);
    later(strike, () => (volume.freeBytes = Infinity));
  },
} satisfies Record<string, (strike: Strike) => void>;

/** Starts the members, and causes the faults of the profile until `heal`. */
export function startFaults(sim: Simulation): void {
  const { cluster, profile } = sim;
  const minority = cluster.hosts.slice(0, (cluster.hosts.length - 1) >> 1);
  for (const host of minority) {
    host.volume.remembersWrites = 'write missing in the log' in profile.diskFaults;
    host.isHeldDown = profile.startsLate;
  }
  sim.bootAll();
  // When members change, a minority of the first ones may become the majority of those that remain.
  const hasDiskFaults = minority.length > 0 && profile.membership === null;
  const intervals: Record<string, number> = {
    ...profile.faults,
    ...(hasDiskFaults && profile.diskFaults),
  };
  for (const [name, cause] of Object.entries({ ...FAULTS, ...DISK_FAULTS })) {
    const meanMs = intervals[name];
    if (meanMs === undefined) continue;
    sim.repeat(name, meanMs, (random) => {
      const target = random.pick(name in DISK_FAULTS ? minority : cluster.hosts);
      const holdMs = random.logUniform(50, 10_000);
      sim.scheduler.note(`fault: ${name}, ${target.name}, ${holdMs.toFixed(0)} ms`);
      cause({ sim, cluster, random, target, leader: cluster.leader ?? target, holdMs });
    });
  }
}

/**
 * Ends all faults, and starts all machines except those that must stay down. Waits until disks and
 * links have worked off their queues.
 */
export async function heal(sim: Simulation, down: readonly Host[]): Promise<void> {
  const { cluster, profile, scheduler } = sim;
  const { links, hosts } = cluster;
  const { electionTimeoutMs } = profile.raft;
  scheduler.note(`healed, except for ${down.map(({ name }) => name).join() || 'none'}`);
  links.repairAll();
  // No message and no disk is so slow by chance that the leader changes. Any later election is an
  // error of the members.
  links.faults = {
    ...perfectNetwork,
    meanDelayMs: Math.min(links.faults.meanDelayMs, electionTimeoutMs / 50),
  };
  const healthy = {
    stalledUntilMs: 0,
    failNextWrite: false,
    freeBytes: Infinity,
    longestMs: electionTimeoutMs / 10,
  };
  for (const host of hosts) {
    Object.assign(host.volume, healthy);
    host.isHeldDown = down.includes(host);
    if (host.isHeldDown) cluster.crash(host, 'power');
    cluster.resume(host);
    cluster.boot(host);
  }
  // Some machines refuse connections, the others are silent.
  for (const host of down) if (sim.random.chance(0.5)) sim.isolate(host);
  await scheduler.run(
    Math.max(...links.busyUntilMs, ...hosts.map(({ volume }) => volume.busyUntilMs)),
  );
}

/**
 * Ends a fault when its time is over. Faults overlap, so the end of one may end another one too.
 */
function later({ sim, holdMs }: Strike, end: () => void): void {
  sim.scheduler.after(holdMs, 'end of a fault', () => sim.phase === 'faults' && end());
}

function someHosts({ cluster: { hosts }, random }: Strike): Host[] {
  return random.shuffle(hosts).slice(0, random.between(1, Math.max(1, hosts.length - 1)));
}

function crash({ cluster, random, holdMs }: Strike, host: Host): void {
  cluster.crash(host, random.pick(['power', 'kill']));
  cluster.bootAfter(holdMs / 2, host);
}

/** The machines boot one after the other. */
function cutPower({ cluster, random, holdMs }: Strike): void {
  for (const host of cluster.hosts) {
    cluster.crash(host, 'power');
    cluster.bootAfter(random.real(10, holdMs), host);
  }
}

function pause(strike: Strike, host: Host): void {
  strike.cluster.pause(host);
  later(strike, () => strike.cluster.resume(host));
}

function partition(strike: Strike, side: readonly Host[]): void {
  cut(strike, (from, to) => side.includes(from) !== side.includes(to));
}

function cut(strike: Strike, isCut: (from: Host, to: Host) => boolean): void {
  const { hosts, links } = strike.cluster;
  for (const from of hosts) {
    for (const to of hosts.filter((other) => isCut(from, other))) {
      links.cut(from.index, to.index);
      later(strike, () => links.repair(from.index, to.index));
    }
  }
}

function flipBit({ target, random }: Strike, database: string): void {
  if (target.volume.databases.get(database)?.flipBit(random)) target.isDamaged = true;
}

/**
 * Waits until all other members know a later incarnation. Before that, the cluster could lose
 * writes: docs/explanation/guarantees.md, "Conditions".
 */
async function putCopyBack(strike: Strike): Promise<void> {
  const { sim, cluster, target } = strike;
  const image = target.volume.image();
  const { publishedIncarnation } = target.disk;
  crash(strike, target);
  while (!cluster.knowIncarnationAfter(publishedIncarnation, target)) await sim.sleep(200);
  if (sim.phase !== 'faults') return;
  crash(strike, target);
  target.volume.restore(image);
  target.isDamaged = true;
}
