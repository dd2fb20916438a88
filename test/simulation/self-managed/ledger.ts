import type { KvResult } from '../../../src/kv/results.js';
import { joined } from '../../../src/lib/parts.js';
import { promised } from '../../../src/member/api.js';
import type { Member } from '../../../src/member/member.js';
import { judge } from '../../../src/member/status/verdict.js';
import { DATABASES } from '../../../src/storage/disk.js';
import type { Volume } from '../../../src/testing/simulation/volume.js';
import { rangeOf } from '../../unit/kv/support.js';
import { put } from '../../unit/member/support.js';
import { DurableLog } from '../durable-log.js';
import { assertInvariant } from '../violation.js';
import { request } from './clients.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

/** Each write has a key of its own, which can be found in responses and on disks. */
const KEY = /write-\d+;/g;
const ALL_KEYS = rangeOf({ key: '\0', rangeEnd: '\0' });

interface Write {
  readonly key: string;
  readonly replica: Replica;
  readonly environment: string;
  readonly sentMs: number;
  /** The member that has acknowledged it. */
  by?: Member;
  /** Whether it may remain only in `set-aside/`. */
  isSuperseded?: boolean;
}

/** Ends a run at a known limit, after which the checks cannot tell the environments apart. */
export class MixedEnvironments extends Error {}

/**
 * The writes of the clients, and what must hold for them after an operator's mistake. The checks of
 * consensus do not apply, because they assume that a disk never forgets.
 */
export class Ledger {
  readonly #writes = new Map<string, Write>();
  /** What linearizable reads have returned, by leader and revision. */
  readonly #contents = new Map<string, string>();
  #mistakeMs = 0;
  /** The applied writes that the last mistake has left on any disk. */
  #spared = new Set<string>();
  /** When each environment was cloned from production. */
  readonly clonedMs = new Map<string, number>();
  /** The machines that were rolled back, and the clones. */
  readonly outdated = new Set<Replica>();
  /** The environments in which a clone has restarted as `onStart` describes. */
  readonly #unguarded = new Set<string>();

  constructor(private readonly world: World) {}

  /** @param deletesData whether the operator has asked for that */
  onMistake(deletesData = false): void {
    this.#mistakeMs = this.world.scheduler.nowMs;
    this.#spared = deletesData ? new Set() : this.#onDisks(installedKeySpace);
  }

  /** Call it when another leader has superseded an outdated machine that has served. */
  onSuperseded(): void {
    this.world.accept('an outdated disk has served');
    for (const write of this.#writes.values()) {
      if (this.outdated.has(write.replica)) write.isSuperseded = true;
    }
  }

  /** Notes a clone that restarts after it has added members, while its original is down. */
  onStart({ environment }: Replica, member: Member): void {
    if (environment === 'production') return;
    const { replicas, addresses } = this.world;
    const hasAdded = member.knownMembers
      .peerAddresses()
      .some(({ peerURLs }) =>
        peerURLs.some((url) => addresses.at(url)?.environment === environment),
      );
    const isOriginalUp = replicas.some(
      (replica) =>
        replica.environment === 'production' && replica.serving?.memberId === member.memberId,
    );
    if (hasAdded && !isOriginalUp) this.#unguarded.add(environment);
  }

  /** Whether a member has acknowledged a write in production since the last mistake. */
  hasServed(member: Member): boolean {
    return this.#acknowledged().some(
      (write) => write.by === member && write.environment === 'production',
    );
  }

  write(replica: Replica): Promise<boolean> {
    const { environment } = replica;
    const key = `write-${this.#writes.size};`;
    const write: Write = { key, replica, environment, sentMs: this.world.scheduler.nowMs };
    this.#writes.set(key, write);
    return request(this.world, replica, async (member) => {
      await put(member, key);
      write.by = member;
    });
  }

  /** Resolves to the keys of a linearizable read, or to null. */
  async read(replica: Replica): Promise<string[] | null> {
    let keys: string[] | null = null;
    await request(this.world, replica, async (member) => {
      const { body, revision } = await promised<KvResult>((done) =>
        member.range(ALL_KEYS, {}, done),
      );
      keys = keysIn(joined(body));
      this.#checkRead(replica, member, revision, keys);
    });
    return keys;
  }

  #checkRead(replica: Replica, member: Member, revision: number, keys: readonly string[]): void {
    const { name, environment, process } = replica;
    const clonedMs = this.clonedMs.get(environment) ?? 0;
    const foreign = keys
      .map((key) => this.#writes.get(key)!)
      .find((write) => write.environment !== environment && write.sentMs > clonedMs);
    if (
      foreign &&
      [environment, foreign.environment].some((involved) => this.#unguarded.has(involved))
    ) {
      this.world.accept('a clone has reached production after adding members');
      throw new MixedEnvironments();
    }
    const text = `${name} in ${environment} has ${foreign?.key} of ${foreign?.environment}`;
    assertInvariant(foreign === undefined, 'separate environments', text);

    const own = process?.connections;
    const leader = member.isLeader ? own : own?.peerOf(member.consensus.leaderId ?? 0n);
    if (!leader) return;
    const moment = `${leader.endpoint} ${revision}`;
    const expected = this.#contents.get(moment) ?? keys.join('');
    this.#contents.set(moment, expected);
    assertInvariant(
      expected === keys.join(''),
      'equal states',
      `${name} and another member with its leader differ at revision ${revision}`,
    );
  }

  /** Call it when the faults have ended, and no client writes. */
  async checkEnd(): Promise<void> {
    const { world } = this;
    // A write that is still waiting for a leader may be acknowledged after the last reads.
    const acknowledged = this.#acknowledged();
    const answers = await world.finish(
      'the last reads',
      Promise.all(world.replicas.map((replica) => this.#readIfHealthy(replica))),
    );
    const healthy = answers.flat();
    for (const answer of healthy) {
      const { name, environment } = answer.replica;
      const other = healthy.find(
        ({ replica, keys }) =>
          replica.environment === environment && keys.join() !== answer.keys.join(),
      );
      const text = `${name} and ${other?.replica.name} differ, and both report health`;
      assertInvariant(other === undefined, 'health', text);
      // A repair may lose the writes of the cluster that it replaces.
      const { ancestors } = answer.member.identity.timeline;
      const missing = acknowledged
        .filter((write) => write.environment === environment && !write.isSuperseded)
        .filter(({ key }) => !answer.keys.includes(key));
      for (const write of missing) {
        if (ancestors.includes(write.by!.identity.timeline.id)) {
          world.accept('a repair has set writes aside');
        } else {
          const problem = `${name} lacks ${write.key} and is healthy`;
          assertInvariant(this.#isReplacedByClone(write), 'no silent loss', problem);
          world.accept('a clone has replaced the only voter');
        }
      }
    }
    const stored = this.#onDisks(() => DATABASES);
    const kept = [...this.#spared, ...this.#acknowledged().map(({ key }) => key)];
    const deleted = kept.find((key) => !stored.has(key));
    assertInvariant(!deleted, 'no deleted data', `${deleted} is on no disk any more`);
    world.count(healthy.length > 0 ? 'end: healthy' : 'end: a problem is reported');
  }

  /** Whether the only voter has acknowledged the write, and its clone now serves instead. */
  #isReplacedByClone({ by, replica, environment }: Write): boolean {
    const isClone = (other: Replica) =>
      other !== replica &&
      other.environment === environment &&
      other.serving?.memberId === by!.memberId;
    const { isVoter, otherVoters } = by!.consensus;
    return isVoter && otherVoters.length === 0 && this.world.replicas.some(isClone);
  }

  async #readIfHealthy(replica: Replica) {
    const member = replica.isReady ? replica.serving : null;
    let state = '';
    const asked = request(this.world, replica, async (serving) => {
      ({ state } = judge(await serving.reporter.describeMembers()));
    });
    const answers = Promise.all([this.read(replica), asked]);
    const [keys] = (await Promise.race([answers, this.world.sleep(1_000)])) ?? [];
    return member && keys && state === 'healthy' ? [{ replica, member, keys }] : [];
  }

  #acknowledged(): Write[] {
    return [...this.#writes.values()].filter(({ by, sentMs }) => by && sentMs > this.#mistakeMs);
  }

  #onDisks(select: (volume: Volume) => readonly string[]): Set<string> {
    const volumes = this.world.replicas.flatMap(({ volume, folders }) => [
      volume,
      ...folders.values(),
    ]);
    const databases = volumes.flatMap((volume) =>
      select(volume).flatMap((name) => volume.databases.get(name) ?? []),
    );
    return new Set(databases.flatMap(({ synced }) => [...synced.values()].flatMap(keysIn)));
  }
}

/** The other database may hold a part of a snapshot, which the member has never applied. */
function installedKeySpace({ files, databases }: Volume): string[] {
  const log = new DurableLog(() => files);
  const content = databases.get(log.raftDatabase)?.synced;
  if (content) log.onDamaged(log.raftDatabase, content);
  return [log.kvDatabase];
}

function keysIn(bytes: Buffer): string[] {
  return bytes.toString('latin1').match(KEY) ?? [];
}
