import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { asError } from '../../src/lib/errors.js';
import { openMemberDisk } from '../../src/member/member-disk.js';
import type { MemberOptions } from '../../src/member/options.js';
import type { Random } from '../../src/raft/ports.js';
import { nullIfMissing } from '../../src/storage/files.js';
import { openDataDirectory } from '../../src/storage/leveldb/level-disk.js';
import { callOnce, type Cluster } from '../cluster/harness.js';
import { methods } from '../wire/etcd-messages.js';
import {
  corners,
  DiskModel,
  type PowerCut,
  randomCut,
  type SyncPlace,
  writeImage,
} from './disk-model.js';
import { Promises } from './promises.js';
import { type RecordedLife, type Recording, valueOf, walArgsOf } from './recording.js';

/** Images are written to memory where possible, because each is read only once. */
const SHARED_MEMORY = '/dev/shm';
const IMAGES = existsSync(SHARED_MEMORY) ? SHARED_MEMORY : tmpdir();

/** Replays a recording step by step. The power can fail after any step. */
export class Replay {
  readonly #model: DiskModel;
  readonly #promises = new Promises();
  #options: MemberOptions;
  #next = 0;

  constructor(
    private readonly recording: Recording,
    private readonly ignored: SyncPlace | null = null,
  ) {
    this.#model = new DiskModel(recording.root);
    const first = recording.steps.find((step) => step.type === 'mark');
    if (first?.mark.type !== 'start') throw new Error(`${recording.member} has never started`);
    this.#options = first.mark.options;
  }

  /** Index of the next step. */
  get at(): number {
    return this.#next;
  }

  get isAtEnd(): boolean {
    return this.#next === this.recording.steps.length;
  }

  /** @returns the place of a sync that made something durable, else null */
  step(): SyncPlace | null {
    const step = this.recording.steps[this.#next++]!;
    if (step.type === 'mark') this.#promises.add(step.mark);
    if (step.type === 'mark' && step.mark.type === 'start') this.#options = step.mark.options;
    return this.#model.apply(step, (place) => place === this.ignored);
  }

  /** Replays all steps before this time on the machine's clock. */
  stepUntil(timeMs: number): void {
    while (!this.isAtEnd && this.recording.steps[this.#next]!.timeMs <= timeMs) this.step();
  }

  /** Writes what `cut` leaves of the member's directories into `target`. */
  writeImage(target: string, cut: PowerCut): void {
    writeImage(target, this.#model.imageAfter(cut));
  }

  /** Those of `cuts` that leave something else than the ones before them. None may be random. */
  distinct(cuts: readonly PowerCut[]): PowerCut[] {
    const images = cuts.map((cut) => this.#model.imageAfter(cut));
    return cuts.filter(
      (_cut, at) => !images.slice(0, at).some((other) => isDeepStrictEqual(other, images[at])),
    );
  }

  /**
   * Starts the member after a power cut.
   *
   * @returns the promise that it breaks, or why it does not start; null if all is correct
   */
  async restartAfter(cut: PowerCut): Promise<string | null> {
    const image = mkdtempSync(join(IMAGES, 'raftkv-power-cut-'));
    try {
      this.writeImage(image, cut);
      const { dataDir, walDir } = this.recording;
      const [data, log] = [dataDir, walDir].map((path) => path && join(image, basename(path))) as [
        string,
        string | null,
      ];
      const broken =
        this.#promises.brokenByFiles((name) => readIfAny(join(data, name))) ??
        (await start(data, log, this.#options, this.#promises));
      return (
        broken && `${this.recording.member}, step ${this.#next}: ${broken.replaceAll(image, '')}`
      );
    } finally {
      rmSync(image, { recursive: true });
    }
  }
}

/** Opens a data directory like a starting member. */
async function start(
  dataDir: string,
  logDir: string | null,
  options: MemberOptions,
  promises: Promises,
): Promise<string | null> {
  try {
    const directory = await openDataDirectory(dataDir, { logDir });
    try {
      const disk = await openMemberDisk(options, directory.disk);
      try {
        // Peers could replace the data, but a power cut must not make that necessary.
        if (disk.keySpace.damage) {
          return `the data are damaged: ${disk.keySpace.damage.error.message}`;
        }
        return promises.brokenBy(disk.loaded, disk.raftStore.incarnations);
      } finally {
        await disk.close();
      }
    } finally {
      await directory.close();
    }
  } catch (thrown) {
    return `the member does not start: ${asError(thrown).message}`;
  }
}

function readIfAny(path: string): Buffer | null {
  try {
    return readFileSync(path);
  } catch (thrown) {
    return nullIfMissing(thrown);
  }
}

/** Cuts the power `count` times at random steps. @returns the errors with their member and step */
export async function cutAnywhere(
  recording: Recording,
  count: number,
  random: Random,
): Promise<string[]> {
  const { steps } = recording;
  const places = Array.from({ length: count }, () => 1 + random.below(steps.length)).sort(
    (a, b) => a - b,
  );
  const replay = new Replay(recording);
  const broken: string[] = [];
  for (const [number, place] of places.entries()) {
    while (replay.at < place) replay.step();
    const cut = number % 4 === 0 ? corners[random.below(corners.length)]! : randomCut(random);
    const found = await replay.restartAfter(cut);
    if (found !== null) broken.push(found);
  }
  return broken;
}

/** Places where a missing sync has no effect, with the reason. */
export const NEEDLESS: Readonly<Record<SyncPlace, string>> = {
  'LevelDB: content of *.dbtmp':
    'it becomes CURRENT, which raftkv writes again before it opens a database',
  'raftkv: name of lock':
    'a start syncs all names in the data directory, and creates a missing lock',
};

/** The places of all syncs that made something durable. */
export function syncPlacesIn(recordings: readonly Recording[]): Set<SyncPlace> {
  const places = new Set<SyncPlace>();
  for (const recording of recordings) {
    const replay = new Replay(recording);
    while (!replay.isAtEnd) {
      const place = replay.step();
      if (place !== null) places.add(place);
    }
  }
  return places;
}

/**
 * After a missing sync the power is cut right before each of so many later syncs, which might make
 * up for it.
 */
const LATER_SYNCS = 24;

/**
 * Replays the recording without the syncs at `place`, with power cuts after each.
 *
 * @returns the first error; null if the syncs were not needed
 */
export async function damageWithout(
  place: SyncPlace,
  recordings: readonly Recording[],
): Promise<string | null> {
  for (const recording of recordings) {
    const replay = new Replay(recording, place);
    let cutsLeft = 0;
    while (!replay.isAtEnd) {
      if (replay.step() === place) cutsLeft = LATER_SYNCS;
      if (recording.steps[replay.at]?.type !== 'sync' || cutsLeft-- <= 0) continue;
      for (const cut of replay.distinct(corners)) {
        const found = await replay.restartAfter(cut);
        if (found !== null) return found;
      }
    }
  }
  return null;
}

/**
 * Starts the cluster after a power cut of all members, some time after a write was acknowledged.
 *
 * @returns acknowledged keys that are missing or have another value
 */
export async function cutAllAtOnce(
  { cluster, recordings, acknowledgedMs }: RecordedLife,
  random: Random,
): Promise<string[]> {
  const times = [...acknowledgedMs.values()];
  const cutMs = times[random.below(times.length)]!;
  for (const recording of recordings) {
    const replay = new Replay(recording);
    replay.stepUntil(cutMs);
    for (const directory of [recording.dataDir, recording.walDir]) {
      if (directory) rmSync(directory, { recursive: true });
    }
    replay.writeImage(recording.root, randomCut(random));
  }
  for (const member of cluster.members) member.start(walArgsOf(member));
  await cluster.ready();
  const promised = [...acknowledgedMs].filter(([, timeMs]) => timeMs <= cutMs).map(([key]) => key);
  const lost = await missingOf(cluster, promised);
  await Promise.all(cluster.members.map((member) => member.kill()));
  return lost;
}

async function missingOf(cluster: Cluster, keys: readonly string[]): Promise<string[]> {
  const [member] = cluster.members;
  const reply = await callOnce(
    member!.clientPort,
    methods.range,
    { key: 'key-', range_end: 'key.' },
    60_000,
  );
  const found = new Map(
    (reply['kvs'] as { key: Buffer; value: Buffer }[]).map(({ key, value }) => [
      String(key),
      String(value),
    ]),
  );
  return keys.filter((key) => found.get(key) !== valueOf(key));
}
