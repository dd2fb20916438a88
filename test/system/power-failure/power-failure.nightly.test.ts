import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { after, before, test } from 'node:test';
import { TestRandom } from '../../support/random.js';
import { corners, everythingWritten, randomCut, writeImage } from './disk-model.js';
import { type RecordedLife, recordLife, whyNoRecording } from './recording.js';
import {
  cutAllAtOnce,
  cutAnywhere,
  damageWithout,
  distinct,
  NEEDLESS,
  Replay,
  syncPlacesIn,
} from './replay.js';
import type { Step } from './trace.js';

/*
 * Power cuts, and whether members keep their promises after them.
 *
 * kill -9 does not reveal a missing fsync, because the operating system still writes the data. So
 * three real members run under strace, which records every system call that changes a file
 * (trace.ts). They also record each promise right before they send it: a vote, an acknowledged
 * entry, a file that others rely on (recorded-member.ts, promises.ts). The recording is replayed on
 * a model of a disk that keeps only what was synced (disk-model.ts). The power can fail after any
 * step; then each unsynced name and each unsynced piece of a file may or may not be there. The code
 * of the product opens the result, which is compared with the promises (replay.ts). One recording
 * serves thousands of power cuts.
 *
 * To prove that this finds errors, the recording is also replayed without the syncs of each place
 * in the program. Each time a promise must break.
 */

/** `CUTS=1000 node test/run.js system/power-failure` makes more. */
const CUTS_PER_MEMBER = Number(process.env['CUTS'] ?? 100);

const skip = whyNoRecording();
const options = { skip };
let life: RecordedLife;
const seed = BigInt(Date.now());

before(async () => {
  if (skip === false) life = await recordLife();
});
after(() => (skip === false ? life.cluster.destroy() : undefined));

test('the recording contains all writes of the members', options, () => {
  const steps = life.recordings.flatMap((recording) => recording.steps);
  assert.ok(
    steps.some((step) => step.type === 'remove' && step.path.endsWith('kv-0')),
    'a snapshot was installed',
  );
  assert.ok(
    steps.some((step) => step.type === 'remove' && step.path.endsWith('raft-1')),
    'the log has moved to its other database, and back',
  );
  for (const recording of life.recordings) {
    const replay = new Replay(recording);
    while (replay.next) replay.step();
    const image = mkdtempSync(join(tmpdir(), 'raftkv-power-cut-'));
    writeImage(image, replay.disk.imageAfter(everythingWritten));
    for (const name of recording.directories) {
      assert.deepEqual(contentOf(join(image, name)), contentOf(join(recording.root, name)));
    }
    rmSync(image, { recursive: true });
  }
});

test(
  'a member starts again after a power cut at any moment, and keeps what it has promised',
  options,
  async (t) => {
    t.diagnostic(`seed ${seed}`);
    const random = new TestRandom(seed);
    for (const recording of life.recordings) {
      await cutAnywhere(recording, CUTS_PER_MEMBER, random);
    }
  },
);

test('a member survives a power cut at each step of reopening its key space', options, async () => {
  const isOnCopy = (step: Step) => 'path' in step && step.path.includes('linked-copy');
  const recording = life.recordings.find(({ steps }) => steps.some(isOnCopy));
  assert.ok(recording, 'no member has reopened its key space');
  const [first, last] = [
    recording.steps.findIndex(isOnCopy),
    recording.steps.findLastIndex(isOnCopy),
  ];
  const replay = new Replay(recording);
  while (replay.at <= last) {
    replay.step();
    if (replay.at < first) continue;
    for (const cut of corners) {
      assert.equal(await replay.restart(replay.disk.imageAfter(cut)), null);
    }
  }
});

test('a member survives a power cut during a recovery that drops its logs', options, async () => {
  const isCopy = (step: Step) => step.type === 'rename' && step.to.endsWith('.kept');
  const recording = life.recordings.find(({ steps }) => steps.some(isCopy));
  assert.ok(recording, 'no member has started without hard links');
  const random = new TestRandom(seed);
  const replay = new Replay(recording);
  let isRecovering = false;
  for (let step; (step = replay.next);) {
    replay.step();
    if (step.type === 'mark') continue;
    const isOnKeptLog = ('to' in step ? step.to : step.path).includes('.kept');
    if (isOnKeptLog) isRecovering = step.type !== 'remove';
    if (!isOnKeptLog && !isRecovering) continue;
    // A cut right before a sync can lose any of the changes since the previous sync.
    if (replay.next?.type !== 'sync') continue;
    const images = [...corners, randomCut(random)].map((cut) => replay.disk.imageAfter(cut));
    for (const image of distinct(images)) assert.equal(await replay.restart(image), null);
  }
});

test('omitting the syncs at any one place lets a power cut break a promise', options, async (t) => {
  const places = [...syncPlacesIn(life.recordings)].filter((place) => !(place in NEEDLESS));
  assert.ok(places.includes('raftkv: content of *.meta.part'), places.join('\n'));
  for (const place of places) {
    const damage = await damageWithout(place, life.recordings);
    assert.ok(damage, `nothing needs the syncs for ${place}`);
    t.diagnostic(`without ${place}: ${damage}`);
  }
});

test('a power cut of all members loses no acknowledged write', options, async () => {
  const random = new TestRandom(seed);
  for (let cuts = 0; cuts < CUTS_PER_MEMBER; cuts += 100) await cutAllAtOnce(life, random);
});

/** By path, the files below a directory. */
function contentOf(directory: string): Map<string, string> {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) =>
    entry.isFile(),
  );
  const paths = files.map((file) => join(file.parentPath, file.name)).sort();
  return new Map(paths.map((path) => [relative(directory, path), readFileSync(path, 'latin1')]));
}
