import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { PROJECT, run } from '../support/programs.js';
import {
  type Bootstrap,
  Cluster,
  electionTimeoutMs,
  type MemberProcess,
  type Place,
  type Program,
} from '../system/cluster/harness.js';
import { freePort } from '../system/cluster/ports.js';
import { Network } from './network.js';

/** Long enough for an election, and for some writes after it. */
const OUTAGE_MS = 3.5 * electionTimeoutMs;

export interface TestbedOptions {
  /** Default: raftkv. */
  readonly program?: Program;
  readonly members: number;
  readonly bootstrap: Bootstrap;
  /** Between members, in each direction. */
  readonly delayMs: number;
  /** Receives the logs of the members. */
  readonly folder?: string;
  readonly argsOf?: (place: Place) => readonly string[];
}

/** Each function causes a fault, and resolves when it has ended it. */
export type Faults = Record<string, () => Promise<void>>;

/** A cluster whose members reach each other through a `Network`, and its faults. */
export class Testbed {
  private constructor(
    readonly cluster: Cluster,
    readonly network: Network,
    private readonly relays: ReadonlyMap<string, { port: number; target: number }>,
  ) {}

  /** Calls `use` with a running cluster, and then destroys the cluster. */
  static async run<T>(options: TestbedOptions, use: (testbed: Testbed) => Promise<T>): Promise<T> {
    const { program = 'raftkv', members, bootstrap, delayMs, folder } = options;
    const relays = new Map<string, { port: number; target: number }>();
    while (relays.size < members) {
      relays.set(`m${relays.size + 1}`, { port: await freePort(), target: 0 });
    }
    const names = [...relays.keys()];
    const addressOf = (name: string) => `127.0.0.1:${relays.get(name)!.port}`;
    const peers =
      bootstrap === 'join'
        ? `--join=${names.map(addressOf).join()}`
        : `--initial-cluster=${names.map((name) => `${name}=http://${addressOf(name)}`).join()}`;
    const argsOf = (place: Place) => {
      relays.get(place.name)!.target = place.peer;
      const advertised = `--initial-advertise-peer-urls=http://${addressOf(place.name)}`;
      return [peers, advertised, ...(options.argsOf?.(place) ?? [])];
    };
    const cluster = await Cluster.prepare({ program, members, bootstrap, argsOf });
    const testbed = new Testbed(cluster, new Network(delayMs), relays);
    try {
      await testbed.start(cluster.members);
      await testbed.recovered();
      return await use(testbed);
    } finally {
      await cluster.destroy();
      testbed.network.close();
      for (const { name, log } of cluster.members) {
        if (folder !== undefined) writeFileSync(join(folder, `${name}.log`), log);
      }
    }
  }

  /** Resolves when all members serve. Rejects if one has ended by itself. */
  async recovered(): Promise<void> {
    await Promise.all(this.cluster.members.map((member) => this.cluster.memberReady(member)));
  }

  leader(): Promise<MemberProcess> {
    return this.cluster.leaderByMetrics();
  }

  async follower(): Promise<MemberProcess> {
    const leader = await this.leader();
    return pick(this.cluster.members.filter((member) => member !== leader));
  }

  get faults(): Faults {
    const { members } = this.cluster;
    const ofOneMember: Faults = {
      'kill the leader': async () => this.restart([await this.leader()], 'SIGKILL'),
      'stop the leader': async () => this.restart([await this.leader()], 'SIGTERM'),
      'pause the leader': async () => this.pause(await this.leader()),
    };
    if (members.length === 1) return ofOneMember;
    return {
      ...ofOneMember,
      'cut off the leader': async () => this.cutOff(await this.leader()),
      'kill a follower': async () => this.restart([await this.follower()], 'SIGKILL'),
      'pause a follower': async () => this.pause(await this.follower()),
      'cut off a follower': async () => this.cutOff(await this.follower()),
      'kill all members': () => this.restart(members, 'SIGKILL'),
    };
  }

  async restart(members: readonly MemberProcess[], signal: NodeJS.Signals): Promise<void> {
    await this.stop(members, signal);
    await sleep(randomInt(electionTimeoutMs));
    await this.start(members);
  }

  async stop(members: readonly MemberProcess[], signal: NodeJS.Signals): Promise<void> {
    for (const { isRunning, name } of members) assert.ok(isRunning, `${name} has ended by itself`);
    await Promise.all(members.map((member) => member.signal(signal)));
    // Followers begin an election early if the leader's port refuses connections.
    this.network.close(members.map(({ name }) => this.relays.get(name)!.port));
  }

  async pause(member: MemberProcess): Promise<void> {
    member.pause();
    await sleep(OUTAGE_MS);
    member.resume();
  }

  /** Separates a member from its peers. Clients still reach it. */
  cutOff(member: MemberProcess): Promise<void> {
    return this.network.cutOff(member, OUTAGE_MS);
  }

  async start(members: readonly MemberProcess[], extraArgs?: readonly string[]): Promise<void> {
    for (const member of members) {
      const { port, target } = this.relays.get(member.name)!;
      this.network.hosts.add(member);
      await this.network.open(port, target, member);
      member.start(extraArgs);
    }
  }
}

/** Returns a function that looks up a metric without labels. A missing metric is NaN. */
export async function metricsOf(member: MemberProcess): Promise<(name: string) => number> {
  const { text } = await member.probe('/metrics');
  return (name) => Number(new RegExp(`^${name} (\\S+)`, 'm').exec(text)?.[1]);
}

export const pick = <T>(items: readonly T[]): T => items[randomInt(items.length)]!;

export function shuffled<T>(items: readonly T[]): T[] {
  const rest = [...items];
  return items.flatMap(() => rest.splice(randomInt(rest.length), 1));
}

/** Builds a program in the folder `go`, and returns its path. */
export async function buildGo(name: 'robustness' | 'recipes'): Promise<string> {
  const program = join(PROJECT, 'node_modules/.cache/checkers', name);
  await run('go', ['build', '-o', program, `./${name}`], { cwd: new URL('go', import.meta.url) });
  return program;
}
