import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import type { LogEntry, SnapshotMarker } from '../../../src/raft/messages.js';
import { DamageError } from '../../../src/storage/errors.js';
import { writeMemberMarker } from '../../../src/storage/member-store.js';
import { RaftStoreOnDisk } from '../../../src/storage/raft-store.js';
import { SimDisk } from '../../../src/testing/simulation/disk.js';
import { Machine, Scheduler } from '../../../src/testing/simulation/scheduler.js';
import { CheckedDisk } from '../../simulation/checked-disk.js';
import { FaultyVolume } from '../../simulation/faulty-volume.js';
import { TestRandom } from '../../support/random.js';
import { log, marker, MARKER_0 } from './fixtures.js';

/** A machine whose disk takes virtual time. */
function simulatedMachine(seed: bigint) {
  const random = new TestRandom(seed);
  const scheduler = new Scheduler(random.fork('scheduler'));
  const volume = new FaultyVolume(random.fork('disk'));
  const machine = new Machine(0, 'm1');
  return {
    random: random.fork('test'),
    /** Lets virtual time pass until `promise` is settled or `untilMs` has come. */
    run: async <T>(work: () => Promise<T>): Promise<T> => {
      const promise = work();
      let isSettled = false;
      const note = () => void (isSettled = true);
      promise.then(note, note);
      await scheduler.run(scheduler.nowMs + 600_000, () => isSettled);
      return promise;
    },
    passMs: (ms: number) => scheduler.run(scheduler.nowMs + ms, () => false),
    boot: (Disk: typeof SimDisk | typeof CheckedDisk = SimDisk): SimDisk => {
      machine.start();
      return new Disk(scheduler, machine, volume, { writeMs: 0.1, syncMs: 2 });
    },
    cutPower: () => {
      machine.crash();
      volume.crash();
    },
  };
}

test('a missing or partly removed database is damaged, as on a real disk', async () => {
  const found = new Set<boolean>();
  for (let seed = 0n; seed < 20n; seed++) {
    const { run, boot, cutPower } = simulatedMachine(seed);
    const disk = boot();
    await run(() => RaftStoreOnDisk.create(disk, MARKER_0, []));
    void disk.remove('raft');
    cutPower();
    const again = boot();
    found.add(await again.exists('raft'));
    await run(() => assert.rejects(again.open('raft', { create: false }), DamageError));
    assert.equal(await run(() => RaftStoreOnDisk.isUsed(again)), false);
  }
  assert.equal(found.size, 2, 'both outcomes were seen');
});

test('the simulators accept a missing database only after an interrupted creation', async () => {
  const { run, boot } = simulatedMachine(0n);
  const disk = boot(CheckedDisk);
  const open = async (created: boolean) => {
    await writeMemberMarker(disk, { memberId: 1n, clusterId: 1n, created });
    await disk.open('raft', { create: false });
  };
  await run(() => assert.rejects(open(false), DamageError));
  const handled = run(() => assert.rejects(open(true), DamageError));
  await assert.rejects(handled, { invariant: 'intact data' });
});

/** What a store must hold after the changes asked for so far. */
interface Model {
  readonly currentTerm: number;
  readonly votedFor: bigint | null;
  readonly begin: SnapshotMarker;
  readonly entries: readonly LogEntry[];
}

test('a power cut at any moment keeps all acknowledged changes, and only a prefix of the requested ones', async () => {
  let unacknowledgedKept = 0;
  let unacknowledgedLost = 0;
  for (let seed = 0n; seed < 300n; seed++) {
    const { random, run, passMs, boot, cutPower } = simulatedMachine(seed);
    let model: Model = { currentTerm: 0, begin: MARKER_0, entries: [], votedFor: null };
    for (let life = 0; life < 3; life++) {
      const disk = boot();
      if (life === 0) await run(() => RaftStoreOnDisk.create(disk, MARKER_0, []));
      const store = await run(() => RaftStoreOnDisk.open(disk));
      await run(() => store.load());
      const history = [model];
      let acknowledged = 0;
      for (let step = 1 + random.below(25); step > 0; step--) {
        const { ask, next } = change(model, random);
        model = next;
        const position = history.push(model) - 1;
        void ask(store).then(() => (acknowledged = Math.max(acknowledged, position)));
        if (random.below(3) > 0) await passMs(random.below(4));
      }
      cutPower();
      const again = await run(() => RaftStoreOnDisk.open(boot()));
      const { hardState, snapshot, entries } = await run(() => again.load());
      const kept = history.findLastIndex((each) =>
        isDeepStrictEqual(each, { ...hardState, begin: snapshot, entries }),
      );
      assert.ok(
        kept >= acknowledged,
        `seed ${seed}: found state ${kept} of ${history.length - 1}, acknowledged ${acknowledged}`,
      );
      unacknowledgedKept += kept - acknowledged;
      unacknowledgedLost += history.length - 1 - kept;
      model = history[kept]!;
      await run(() => again.close());
      cutPower();
    }
  }
  assert.ok(unacknowledgedKept > 0 && unacknowledgedLost > 0, 'both outcomes were seen');
});

/** A random change that raft could ask for. */
function change(
  model: Model,
  random: TestRandom,
): { ask: (store: RaftStoreOnDisk) => Promise<void>; next: Model } {
  const { begin, entries, currentTerm } = model;
  const lastIndex = begin.index + entries.length;
  switch (random.below(6)) {
    case 0: {
      const hardState = {
        currentTerm: currentTerm + 1,
        votedFor: random.pick([null, 0xffff_ffff_ffff_fff0n]),
      };
      return { ask: (store) => store.save({ hardState }), next: { ...model, ...hardState } };
    }
    case 1: {
      const index = begin.index + random.below(entries.length + 1);
      const moved = marker(index, entries[index - begin.index - 1]?.term ?? begin.term);
      const next = { ...model, begin: moved, entries: entries.slice(index - begin.index) };
      return { ask: (store) => store.compact(moved), next };
    }
    case 2: {
      const index = begin.index + random.below(entries.length + 5);
      const keeps = index <= lastIndex && random.chance(0.5);
      const moved = marker(index, currentTerm);
      const next = {
        ...model,
        begin: moved,
        entries: keeps ? entries.slice(index - begin.index) : [],
      };
      return { ask: (store) => store.install(moved, keeps), next };
    }
    default: {
      const first = Math.max(begin.index + 1, lastIndex + 1 - random.below(4));
      const added = log(first, currentTerm, 1 + random.below(6));
      const next = { ...model, entries: [...entries.slice(0, first - begin.index - 1), ...added] };
      return { ask: (store) => store.save({ entries: added }), next };
    }
  }
}
