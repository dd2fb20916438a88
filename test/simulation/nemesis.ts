import { sendSnapshotTo } from '../../src/raft/rpc/install-snapshot.js';
import { perfectNetwork } from '../../src/testing/simulation/links.js';
import type { Host } from './cluster.js';
import { raftOf } from './inspect.js';
import type { Simulation } from './simulation.js';
import { Strike } from './strike.js';

/** One occurrence of a fault in a cluster of hosts. */
class HostStrike extends Strike<Simulation, Host> {
  readonly cluster = this.sim.cluster;
  /** The target if there is no leader. */
  readonly leader = this.cluster.leader ?? this.target;

  crash(host = this.target): void {
    this.cluster.crash(host, this.random.pick(['power', 'kill']));
    this.cluster.bootAfter(this.holdMs / 2, host);
  }

  pause(host = this.target): void {
    host.pause();
    this.later(() => this.sim.scheduler.resume(host));
  }
}

/** Faults that may hit any number of members. */
export const FAULTS = {
  crash: (strike) => strike.crash(),
  'crash leader': (strike) => strike.crash(strike.leader),
  'power failure of all': cutPower,
  /** One member at a time stays down, so that the operator replaces it. */
  death({ cluster, target }) {
    if (cluster.hosts.length < 3 || cluster.hosts.some(({ isHeldDown }) => isHeldDown)) return;
    cluster.crash(target, 'power');
    target.isHeldDown = true;
  },
  pause: (strike) => strike.pause(),
  'pause leader': (strike) => strike.pause(strike.leader),
  partition: (strike) => strike.partition(),
  'one-way partition': (strike) => strike.partitionOneWay(),
  'isolate leader': (strike) => strike.partition([strike.leader]),
  'isolate leader with another': (strike) => strike.partition([strike.leader, strike.target]),
  /** Only learners receive the last entries of the leader, and then the power fails. */
  'learners ahead'(strike) {
    const { sim, cluster, leader } = strike;
    strike.holdMs = sim.profile.raft.electionTimeoutMs;
    strike.cut((from, to) => from === leader && cluster.configuration.voters.includes(to.id));
    strike.later(() => cutPower(strike));
  },
  /** Two sides that are connected only through the target. */
  bridge(strike) {
    const side = strike.someMachines();
    strike.cut(
      (from, to) =>
        side.includes(from) !== side.includes(to) && ![from, to].includes(strike.target),
    );
  },
  'closed ports'(strike) {
    const { closedPorts } = strike.cluster.links;
    for (const { index } of strike.someMachines()) closedPorts.add(index);
    strike.later(() => closedPorts.clear());
  },
  /** Blocks links, and releases them in any order. */
  'clogged links'(strike) {
    const { sim, cluster, random, holdMs } = strike;
    for (const from of strike.someMachines()) {
      for (const to of strike.someMachines()) {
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
    strike.holdMs = random.real(0, stallMs);
    strike.later(() => {
      strike.cluster.crash(leader, 'power');
      strike.cluster.bootAfter(holdMs / 2, leader);
    });
  },
  'leadership transfer'({ sim, leader, target, random }) {
    const toBest = random.chance(0.3);
    // The transfer may fail. Only the invariants count.
    void sim.ask(leader, 0, ({ membership, consensus }) => {
      const best = toBest ? consensus.bestSuccessor(() => true) : null;
      return membership.transferLeadership(best ?? target.id).catch(() => undefined);
    });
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
} satisfies Record<string, (strike: HostStrike) => void>;

/**
 * Faults of a minority of the members, always the same ones. These may stop, if they give a reason.
 * The cluster must lose nothing.
 */
export const DISK_FAULTS = {
  'write missing in the log'(strike) {
    const { target, random } = strike;
    strike.crash();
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
    strike.later(() => (volume.freeBytes = Infinity));
  },
} satisfies Record<string, (strike: HostStrike) => void>;

/** Starts the members, and causes the faults of the profile until `heal`. */
export function startFaults(sim: Simulation): void {
  const { cluster, profile } = sim;
  const minority = cluster.hosts.slice(0, (cluster.hosts.length - 1) >> 1);
  for (const host of minority) {
    host.volume.remembersWrites = 'write missing in the log' in profile.faults;
    host.isHeldDown = profile.startsLate;
  }
  sim.bootAll();
  // When members change, a minority of the first ones may become the majority of those that remain.
  const hasDiskFaults = minority.length > 0 && profile.membership === null;
  const causes: Record<string, (strike: HostStrike) => void> = { ...FAULTS, ...DISK_FAULTS };
  for (const [name, meanMs] of Object.entries(profile.faults)) {
    if (name in DISK_FAULTS && !hasDiskFaults) continue;
    sim.repeat(name, meanMs, (random) => {
      const target = random.pick(name in DISK_FAULTS ? minority : cluster.hosts);
      const holdMs = random.logUniform(50, 10_000);
      sim.scheduler.note(`fault: ${name}, ${target.name}, ${holdMs.toFixed(0)} ms`);
      causes[name]!(new HostStrike(sim, random, target, holdMs));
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
    scheduler.resume(host);
    cluster.boot(host);
  }
  // Some machines refuse connections, the others are silent.
  for (const host of down) if (sim.random.chance(0.5)) sim.isolate(host);
  await scheduler.run(
    Math.max(...links.busyUntilMs, ...hosts.map(({ volume }) => volume.busyUntilMs)),
  );
}

/** The machines boot one after the other. */
function cutPower({ cluster, random, holdMs }: HostStrike): void {
  for (const host of cluster.hosts) {
    cluster.crash(host, 'power');
    cluster.bootAfter(random.real(10, holdMs), host);
  }
}

function flipBit({ target, random }: HostStrike, database: string): void {
  if (target.volume.databases.get(database)?.flipBit(random)) target.isDamaged = true;
}

/**
 * Waits until all other members know a later incarnation. Before that, the cluster could lose
 * writes: docs/explanation/guarantees.md, "Conditions".
 */
async function putCopyBack(strike: HostStrike): Promise<void> {
  const { sim, cluster, target } = strike;
  const image = target.volume.image();
  const { publishedIncarnation } = target.disk;
  strike.crash();
  while (!cluster.knowIncarnationAfter(publishedIncarnation, target)) await sim.sleep(200);
  if (sim.phase !== 'faults') return;
  strike.crash();
  target.volume.restore(image);
  target.isDamaged = true;
}
