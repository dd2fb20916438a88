// The model of disasters.slow.test.ts: clusters that write backups, with wrong clocks.
import { type BackupMember, ScheduledBackups } from '../../../src/backup/schedule.js';
import type { BackupStore } from '../../../src/backup/stores/store.js';
import { raisedRevision } from '../../../src/kv/timeline.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { SnapshotStreamError } from '../../../src/storage/errors.js';
import { ManualClock } from '../../support/manual-clock.js';
import { TestRandom } from '../../support/random.js';

export const NAMES = ['a', 'b', 'c'];
const INTERVAL_MS = 60_000;
const YEAR_MS = 365 * 86_400_000;
const CLOCK_ERRORS_MS = [0, 0, 0, YEAR_MS, -YEAR_MS, 3_600_000, -30_000];

/** A backup that was written and verified. */
export interface File {
  readonly location: string;
  readonly member: string;
  readonly revision: number;
  /** The numbers of all changes that it has. */
  readonly changes: readonly number[];
  isDamaged: boolean;
}

/** The data of a cluster, as the schedules of its members see them. */
class ClusterData {
  readonly isPublished = true;
  readonly hasCorruptAlarm = false;
  readonly dataBytes = 0;
  readonly auth = { view: { isEnabled: false } };
  readonly schedules: ScheduledBackups[] = [];
  readonly clusterId = 7n;
  index = 1;
  leader = 'a';
  backups = 0;

  constructor(
    readonly timelineId: bigint,
    readonly pastTimelines: readonly bigint[],
    public revision: number,
    public changes: readonly number[],
  ) {}

  async stop(): Promise<void> {
    await Promise.all(this.schedules.splice(0).map((schedule) => schedule.stop()));
  }
}

export class World {
  readonly random: TestRandom;
  readonly clock = new ManualClock();
  readonly story: string[] = [];
  readonly #files = new Map<string, File>();
  readonly #clockErrors = new Map<string, number>();
  readonly #isShared: boolean;
  readonly #retention: number;
  #cluster!: ClusterData;
  #numbers = 0;
  /** The probability that a request to a store fails. */
  #failure = 0;

  constructor(seed: number) {
    this.random = new TestRandom(BigInt(seed));
    this.#isShared = this.random.chance(0.6);
    this.#retention = this.random.pick([1, 2, 7]);
  }

  /** The backups in the stores, in the order in which they were really written. */
  get verified(): File[] {
    return [...this.#files.values()];
  }

  fileAt(location: string): File {
    return this.#files.get(location) as File;
  }

  planOf(name: string) {
    const directory = `s3://${this.#isShared ? 'shared' : name}/backups/`;
    return { directory, intervalMs: INTERVAL_MS, retention: this.#retention };
  }

  /** A new timeline, empty or from a backup. */
  begin(from: Pick<File, 'revision' | 'changes'> | null, past: readonly bigint[]): void {
    const nowMs = this.#wallClock(this.random.pick(NAMES));
    const revision = from ? raisedRevision(from.revision, nowMs, silentLogger) : 1;
    this.#cluster = new ClusterData(BigInt(++this.#numbers), past, revision, from?.changes ?? []);
    this.story.push(`timeline ${this.#numbers.toString(16)} begins at revision ${revision}`);
  }

  /**
   * Runs the cluster until the next disaster. Resolves to whether another cluster may have written
   * competing backups.
   */
  async live(): Promise<boolean> {
    const { random } = this;
    const first = this.#cluster;
    const isBeside = first.pastTimelines.length === 0 && this.#files.size > 0;
    let hasForked = false;
    for (let steps = random.below(6); steps > 0; steps--) {
      for (const name of NAMES) this.#clockErrors.set(name, random.pick(CLOCK_ERRORS_MS));
      this.#failure = random.pick([0, 0, 0.3]);
      this.#cluster.leader = random.pick(NAMES);
      this.#change();
      if (random.chance(0.3)) await this.stop();
      const isRepaired = random.chance(0.1);
      if (isRepaired) await this.#repair();
      else if (random.chance(0.1)) hasForked = await this.#fork();
      await this.#run(random.real(0, 2 * INTERVAL_MS));
    }
    await this.stop();
    const last = this.verified.at(-1);
    if (last && random.chance(0.15)) last.isDamaged = true;
    this.story.push(`all disks are lost${last?.isDamaged ? ', the last backup is damaged' : ''}`);
    this.#failure = random.pick([0, 0.2]);
    return hasForked || isBeside;
  }

  /** Runs the cluster until each store has a backup of its present data. */
  async backUp(): Promise<void> {
    this.#failure = 0;
    const { backups } = this.#cluster;
    await this.#run(3 * INTERVAL_MS);
    if (this.#cluster.backups === backups) throw new Error('the schedule has stopped');
  }

  stop(): Promise<void> {
    return this.#cluster.stop();
  }

  /** @param contentPath what a download returns */
  storeAt(folder: string, member: string, contentPath = '', opened = () => ({})): BackupStore {
    const request = async () => {
      if (this.random.chance(this.#failure)) throw new Error('the store has failed');
    };
    return {
      suffix: '',
      describeLocation: (name) => folder + name,
      list: async () => {
        await request();
        return [...this.#files.keys()]
          .filter((location) => location.startsWith(folder))
          .map((location) => ({
            name: location.slice(folder.length),
            modifiedTime: 0,
            sizeBytes: 1,
          }));
      },
      write: async (name) => {
        await request();
        const location = folder + name;
        this.#files.delete(location);
        this.#files.set(location, { ...(opened() as File), location, member, isDamaged: false });
        this.story.push(`wrote ${location}`);
        return 1;
      },
      remove: async (name) => void this.#files.delete(folder + name),
      fetch: async ({ name }) => {
        await request();
        if (this.fileAt(folder + name).isDamaged) throw new SnapshotStreamError('it is damaged');
        return contentPath;
      },
    };
  }

  /** A change of users or leases has no revision. */
  #change(): void {
    const cluster = this.#cluster;
    cluster.changes = [...cluster.changes, ++this.#numbers];
    cluster.index++;
    if (this.random.chance(0.6)) cluster.revision++;
  }

  async #repair(): Promise<void> {
    const parent = this.#cluster;
    await this.stop();
    this.begin(parent, [parent.timelineId, ...parent.pastTimelines]);
  }

  /**
   * Hidden replicas restore a second cluster. An operator stops it, and the first cluster
   * continues.
   */
  async #fork(): Promise<true> {
    const parent = this.#cluster;
    await this.backUp();
    await this.#repair();
    this.#change();
    await this.backUp();
    await this.stop();
    this.#cluster = parent;
    this.#change();
    await this.backUp();
    return true;
  }

  #wallClock(name: string): number {
    return Date.UTC(2027, 0) + this.clock.now() + (this.#clockErrors.get(name) ?? 0);
  }

  async #run(ms: number): Promise<void> {
    const cluster = this.#cluster;
    if (cluster.schedules.length === 0) for (const name of NAMES) this.#start(cluster, name);
    await this.clock.run(ms);
  }

  #start(cluster: ClusterData, name: string): void {
    let opened = {};
    const member = Object.create(cluster, {
      isLeader: { get: () => cluster.leader === name },
    }) as BackupMember;
    member.linearizableRead = async () => undefined;
    member.openBackup = async () => {
      const { revision, index, changes } = cluster;
      opened = { revision, changes };
      cluster.backups++;
      return { revision, index, nextChunk: async () => null, close: async () => undefined };
    };
    const plan = this.planOf(name);
    const schedule = new ScheduledBackups(member, name, plan, {
      clock: this.clock,
      wallClock: () => this.#wallClock(name),
      logger: silentLogger,
      openStore: async () => this.storeAt(plan.directory, name, '', () => opened),
    });
    cluster.schedules.push(schedule);
    schedule.start();
  }
}
