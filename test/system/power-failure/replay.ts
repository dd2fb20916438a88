import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { openMemberDisk } from '../../../src/member/member-disk.js';
import { openDataDirectory } from '../../../src/storage/leveldb/level-disk.js';
import type { TestRandom } from '../../support/random.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { callOnce } from '../cluster/harness.js';
import {
  corners,
  DiskModel,
  type Image,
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
  readonly disk;
  readonly #promises;
  /** The index of the next step. */
  at = 0;

  /** @param ignored the syncs at this place have no effect */
  constructor(
    private readonly recording: Recording,
    ignored?: SyncPlace,
  ) {
    this.disk = new DiskModel(recording.root, ignored);
    const first = recording.steps.find((step) => step.type === 'mark');
    assert.ok(first?.mark.type === 'start', `${recording.member} has never started`);
    this.#promises = new Promises(first.mark.options);
  }

  /** Undefined at the end. */
  get next() {
    return this.recording.steps[this.at];
  }

  /** @returns the place of a sync that made something durable, else null */
  step(): SyncPlace | null {
    const step = this.recording.steps[this.at++]!;
    if (step.type === 'mark') this.#promises.add(step.mark);
    return this.disk.apply(step);
  }

  /**
   * Opens what a power cut has left, like a starting member.
   *
   * @returns the promise that the member breaks, or why it does not start; null if all is correct
   */
  async restart(image: Image): Promise<string | null> {
    const { member, directories } = this.recording;
    const promises = this.#promises;
    const folder = mkdtempSync(join(IMAGES, 'raftkv-power-cut-'));
    const [dataDir = '', logDir = null] = directories.map((name) => join(folder, name));
    writeImage(folder, image);
    let directory, opened;
    try {
      promises.checkFiles((name) => {
        const path = join(dataDir, name);
        return existsSync(path) ? readFileSync(path) : null;
      });
      directory = await openDataDirectory(dataDir, { logDir });
      opened = await openMemberDisk(promises.options, directory.disk);
      // Peers could replace damaged data, but a power cut must not make that necessary.
      assert.ifError(opened.keySpace.damage?.error);
      promises.check(opened.loaded, opened.raftStore.incarnations);
      return null;
    } catch (error) {
      return `${member}, step ${this.at}: ${String(error)}`;
    } finally {
      await opened?.close();
      await directory?.close();
      rmSync(folder, { recursive: true });
    }
  }
}

/** Cuts the power `count` times at random steps. Throws if a promise breaks. */
export async function cutAnywhere(recording: Recording, count: number, random: TestRandom) {
  const positions = Array.from({ length: count }, () => random.between(1, recording.steps.length));
  const replay = new Replay(recording);
  for (const position of positions.sort((a, b) => a - b)) {
    while (replay.at < position) replay.step();
    const cut = random.chance(0.25) ? random.pick(corners) : randomCut(random);
    assert.equal(await replay.restart(replay.disk.imageAfter(cut)), null);
  }
}

/** Omits equal images, which would only cost time. */
export function distinct(images: readonly Image[]): Image[] {
  return images.filter(
    (image) => images.find((other) => isDeepStrictEqual(other, image)) === image,
  );
}

/** Places where a missing sync has no effect, with the reason. */
export const NEEDLESS: Readonly<Record<SyncPlace, string>> = {
  'LevelDB: content of *.dbtmp':
    'it becomes CURRENT, which raftkv writes again before it opens a database',
  'raftkv: content of *.log':
    'it covers only a write that a kill has interrupted, and that was never acknowledged',
  'raftkv: name of lock':
    'a start syncs all names in the data directory, and creates a missing lock',
};

/** The places of all syncs that made something durable. */
export function syncPlacesIn(recordings: readonly Recording[]): Set<SyncPlace> {
  const places = recordings.flatMap(({ root, steps }) => {
    const disk = new DiskModel(root);
    return steps.flatMap((step) => disk.apply(step) ?? []);
  });
  return new Set(places);
}

/**
 * After a missing sync, the power is cut right before each of this many later syncs, which might
 * make up for it.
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
    while (replay.next) {
      if (replay.step() === place) cutsLeft = LATER_SYNCS;
      if (recording.steps[replay.at]?.type !== 'sync' || cutsLeft-- <= 0) continue;
      const images = corners.map((cut) => replay.disk.imageAfter(cut));
      for (const image of distinct(images)) {
        const found = await replay.restart(image);
        if (found !== null) return found;
      }
    }
  }
  return null;
}

/**
 * Starts the cluster after a power cut of all members, right after a write was acknowledged. Throws
 * if an acknowledged write is lost.
 */
export async function cutAllAtOnce(
  { cluster, recordings, acknowledgedMs }: RecordedLife,
  random: TestRandom,
) {
  const cutMs = random.pick([...acknowledgedMs.values()]);
  for (const recording of recordings) {
    const { root, directories } = recording;
    const replay = new Replay(recording);
    while (replay.next && replay.next.timeMs <= cutMs) replay.step();
    for (const name of directories) rmSync(join(root, name), { recursive: true });
    writeImage(root, replay.disk.imageAfter(randomCut(random)));
  }
  for (const member of cluster.members) member.start(walArgsOf(member));
  await cluster.ready();
  for (const [key, timeMs] of acknowledgedMs) {
    if (timeMs > cutMs) break;
    const { kvs } = await callOnce(cluster.members[0]!.clientPort, methods.range, { key });
    assert.equal(String((kvs as { value: Buffer }[])[0]?.value), valueOf(key), `${key} is lost`);
  }
  for (const member of cluster.members) await member.kill();
}
