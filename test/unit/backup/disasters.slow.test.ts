// Several disasters in a row, from a seed. The schedule, the choice and the restore are real. The
// members, their clocks and their stores are models. DISASTER_SEEDS=1-500 runs other seeds.
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { backupChunks } from '../../../src/backup/format/writer.js';
import { RestoreSource } from '../../../src/backup/restore/source.js';
import { loadState } from '../../../src/kv/load.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { decideStatic } from '../../../src/lifecycle/static-rules.js';
import { NO_ANSWER } from '../../../src/lifecycle/survey.js';
import { kvDatabase } from '../../../src/storage/disk.js';
import { KvStoreOnDisk } from '../../../src/storage/kv-store.js';
import { RESTORED } from '../../system/cluster/restore.js';
import { temporaryDirectory } from '../storage/fixtures.js';
import { InstantDisk } from '../storage/instant-disk.js';
import { type File, NAMES, World } from './disaster-world.js';

const DISASTERS = 6;
const [FIRST_SEED = 1, LAST_SEED = FIRST_SEED] = (process.env['DISASTER_SEEDS'] ?? '1-30')
  .split('-')
  .map(Number);
const MEMBERS = NAMES.map((name, index) => {
  return { id: BigInt(index + 1), name, peerURLs: [name] };
});

type Outcome =
  | { readonly kind: 'empty' }
  | { readonly kind: 'wait'; readonly reason: string }
  | {
      readonly kind: 'restore';
      readonly file: File;
      readonly passedOver: readonly File[];
      /** The log says that it could not read all stores. */
      readonly isUnsure: boolean;
      readonly past: readonly bigint[];
    };

/** Starts all members without data. @param chosen the `--restore-from` of the member that has it */
async function start(world: World, directory: string, chosen?: File): Promise<Outcome> {
  const disk = new InstantDisk(world.random.fork('disk'));
  let logged = { backup: '', passedOver: [''], unread: [''] };
  const warn = (fields: object, message: string) => {
    if (message === RESTORED) logged = fields as typeof logged;
  };
  const sources = NAMES.map((name) => {
    const backups = world.planOf(name);
    const restoreFrom = chosen?.member === name ? chosen.location : null;
    return new RestoreSource({
      config: { dataDir: directory, walDir: null, backups, restoreFrom },
      disk,
      clock: world.clock,
      logger: { ...silentLogger, warn },
      signal: new AbortController().signal,
      openStore: async (location) => world.storeAt(location, name, join(directory, 'backup.db')),
    });
  });
  let announced: boolean[] = [];
  for (let round = 0; round < 1_000; round++, world.clock.jump(5_000)) {
    for (const source of sources) await source.refresh();
    const answers = MEMBERS.map((member, index) => {
      const [restore, isRestoring = false] = [sources[index]?.offer, announced[index]];
      return { ...NO_ANSWER, ...member, url: member.name, restore, isRestoring };
    });
    const decisions = answers.map((own) => {
      const others = answers.filter((answer) => answer !== own);
      const bootstrap = { members: MEMBERS, memberId: own.id, clusterId: 7n };
      return decideStatic(
        { own, recent: [], hasSeenOffer: true, seenCluster: null, callers: [] },
        { answers: others, discovered: others, withOwnId: [], gaps: [] },
        { kind: 'static', state: 'new', bootstrap },
      );
    });
    announced = decisions.map((made) => made.kind === 'wait' && made.isRestoring === true);
    const acting = decisions.filter(({ kind }) => kind !== 'wait');
    const [decision = decisions[0]] = acting;
    if (decision?.kind === 'bootstrap') return { kind: 'empty' };
    if (decision?.kind === 'wait' && decision.reason.includes('Choose one')) return decision;
    if (decision?.kind === 'wait' && decision.reason.includes('is damaged')) return decision;
    if (decision?.kind !== 'restore') continue;
    assert.equal(acting.length, 1);
    const cluster = { memberId: 1n, clusterId: 7n, members: decision.members };
    if (!(await sources[decisions.indexOf(decision)]?.restore(cluster, decision.choice))) continue;
    const store = await KvStoreOnDisk.open(disk, kvDatabase(0), { create: false });
    const { timelineRestoredFrom: past } = await loadState(store).finally(() => store.close());
    const passedOver = logged.passedOver.map((location) => world.fileAt(location));
    const isUnsure = logged.unread.length > 0;
    return { kind: 'restore', file: world.fileAt(logged.backup), passedOver, isUnsure, past };
  }
  return assert.fail('the members wait, and do not ask for an operator');
}

/** Whether `file` has all changes that `other` has. */
function contains(file: File, other: File): boolean {
  return other.changes.every((change) => file.changes.includes(change));
}

async function play(world: World, directory: string, count: (what: string) => void) {
  const { random } = world;
  /** Since an operator last chose a backup, two clusters have written backups that differ. */
  let hasRival = false;
  world.begin(null, []);
  for (let disaster = 0; disaster < DISASTERS; disaster++) {
    if (await world.live()) hasRival = true;
    const last = world.verified.at(-1);
    if (random.chance(0.15)) {
      count('told to begin empty');
      world.begin(null, []);
      continue;
    }
    const intact = world.verified.filter(({ isDamaged }) => !isDamaged);
    let chosen = intact.length > 0 && random.chance(0.15) ? random.pick(intact) : undefined;
    let outcome = await start(world, directory, chosen);
    if (outcome.kind === 'wait') {
      const hasDamage = world.verified.some(({ isDamaged }) => isDamaged);
      assert.ok(hasRival || hasDamage, `needs an operator without a reason: ${outcome.reason}`);
      count('waited for an operator');
      chosen = intact.at(-1);
      if (chosen === undefined) return;
      outcome = await start(world, directory, chosen);
    }
    if (outcome.kind !== 'restore') {
      assert.deepEqual([outcome.kind, last], ['empty', undefined]);
      world.begin(null, []);
      continue;
    }
    const { file, passedOver, isUnsure, past } = outcome;
    assert.ok(last);
    if (chosen) assert.equal(file.location, chosen.location);
    if (contains(file, last)) {
      count('restored the last backup');
    } else {
      const text = `restored ${file.location}, but the last backup is ${last.location}`;
      assert.ok(chosen ?? last.isDamaged, text);
      const isSaid = isUnsure || passedOver.some((other) => contains(other, last));
      assert.ok(isSaid, `${text}, and the log does not say so`);
      count(chosen ? 'went back as told' : 'passed over a damaged backup');
    }
    world.begin(file, past);
    // The choice takes effect when the new cluster has recorded it.
    if (chosen === undefined) continue;
    await world.backUp();
    hasRival = isUnsure;
  }
}

test('after each disaster, a cluster has its last verified backup, or says why not', async (t) => {
  const directory = await temporaryDirectory(t);
  // Each backup has this content, without keys. The world knows what it stands for.
  await writeFile(join(directory, 'backup.db'), backupChunks({ async *scan() {} }, 0, 7n));
  const counts = new Map<string, number>();
  const count = (what: string) => void counts.set(what, (counts.get(what) ?? 0) + 1);
  for (let seed = FIRST_SEED; seed <= LAST_SEED; seed++) {
    const world = new World(seed);
    await play(world, directory, count)
      .catch((cause: unknown) => {
        const story = world.story.slice(-40).join('\n');
        throw new Error(`DISASTER_SEEDS=${seed} fails: ${String(cause)}\n${story}`, { cause });
      })
      .finally(() => world.stop());
  }
  t.diagnostic(JSON.stringify([...counts]));
  if (LAST_SEED - FIRST_SEED > 20) assert.equal(counts.size, 5);
});
