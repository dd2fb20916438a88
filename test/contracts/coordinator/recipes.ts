import assert from 'node:assert/strict';
import { type JobRun, json } from '../../../src/coordination/index.js';
import type { Behaves } from '../coordinator.contract.js';

/** Barriers, counters, queues, work that runs once, jobs and assignments. */
export function recipeContract(behaves: Behaves): void {
  behaves('a barrier blocks all waiting clients until it is lifted', async ({ join, name }) => {
    const [one, two] = [(await join()).barrier(name), (await join()).barrier(name)];
    await two.wait();
    await one.hold();
    await two.hold();
    await assert.rejects(two.wait({ waitMs: 0 }), {
      code: 'COORDINATION_TIMEOUT',
      retryable: true,
    });
    await assert.rejects(two.wait({ waitMs: 50 }), { code: 'COORDINATION_TIMEOUT' });
    const waiting = [two.wait(), one.wait({ waitMs: 60_000 })];
    await one.lift();
    await Promise.all(waiting);
    await two.lift();
  });

  behaves('once runs the work of each key on one client', async ({ join, name, sleep }) => {
    const parties = await Promise.all(Array.from({ length: 4 }, () => join()));
    // One key is a prefix of the other.
    for (const key of [`${name}/day`, name]) {
      let runs = 0;
      const work = () => sleep(5).then(() => ++runs);
      const results = await Promise.all(parties.map((party) => party.once(key, work)));
      assert.deepEqual(
        results.filter(({ ran }) => ran),
        [{ ran: true, value: 1 }],
      );
      assert.deepEqual(await (await join()).once(key, work), { ran: false });
      assert.equal(runs, 1);
    }
  });

  behaves('once lets a waiting client run work that has thrown', async ({ join, name, sleep }) => {
    const parties = await Promise.all(Array.from({ length: 3 }, () => join()));
    let runs = 0;
    const work = async () => {
      await sleep(5);
      if (++runs === 1) throw new Error('of the work');
    };
    const results = parties.map((party) => party.once(name, work).then(({ ran }) => ran, String));
    assert.deepEqual((await Promise.all(results)).sort(), ['Error: of the work', false, true]);
  });

  behaves('a later replica completes the tick of a closed one', async ({ join, name, until }) => {
    const schedule = (after: Date) => new Date(after.getTime() + 100);
    const runs: JobRun[] = [];
    const wait = async (run: JobRun): Promise<void> => {
      runs.push(run);
      await new Promise((resolve) => run.signal.addEventListener('abort', resolve));
      run.signal.throwIfAborted();
    };
    const first = (await join()).job(name, schedule, wait);
    const later = await join();
    await until('the run has begun', () => runs.length === 1);
    await first.close();
    const job = later.job(name, schedule, (run) => runs.push(run));
    await until('the next tick has begun', () => runs.length >= 3);
    await job.close();
    const start = runs[0]?.tick.getTime() ?? 0;
    const seen = runs.slice(0, 3).map(({ tick, attempt }) => `${+tick - start}/${attempt}`);
    assert.deepEqual(seen, ['0/1', '0/1', '100/1']);
  });

  behaves('assign spreads items over those who take part', async ({ join, name, until }) => {
    const items = Array.from({ length: 150 }, (_, index) => `tenant/${index}`);
    const takePart = async () => {
      const owned = new Set<string>();
      const assignment = (await join()).assign(name, items, ({ item, signal }) => {
        owned.add(item);
        signal.addEventListener('abort', () => owned.delete(item));
      });
      return { owned, assignment };
    };
    const [one, other] = [await takePart(), await takePart()];
    await until('each has half', () => one.owned.size === 75 && other.owned.size === 75);
    assert.equal(new Set([...one.owned, ...other.owned]).size, 150);
    await one.assignment.close();
    await until('the other has all', () => other.owned.size === 150);
  });

  behaves('a counter returns each sum once', async ({ join, name }) => {
    const [one, other] = [await join({ defaultTimeoutMs: 30_000 }), await join()];
    assert.equal(await one.counter(name).get(), 0);
    const adding = [one, one, one, other, other].map((party) => party.counter(name).add());
    assert.deepEqual((await Promise.all(adding)).sort(), [1, 2, 3, 4, 5]);
    assert.equal(await other.counter(name).add(-7), -2);
    assert.equal((await one.get(name))?.value, '-2');
    await one.put(name, '1.5');
    await assert.rejects(one.counter(name).add(), { code: 'COORDINATION_BAD_VALUE' });
  });

  behaves('a queue returns its items in order', async ({ join, name }) => {
    const coordinator = await join();
    const queue = coordinator.namespace('', { codec: json<number>() }).queue(name);
    for (let item = 0; item < 20; item++) await queue.add(item);
    const taken = [];
    for (let item = 0; item < 20; item++) taken.push(await queue.take());
    assert.deepEqual(
      taken,
      Array.from({ length: 20 }, (_, item) => item),
    );
    await assert.rejects(queue.take({ waitMs: 0 }), {
      code: 'COORDINATION_TIMEOUT',
      retryable: true,
    });
    const waiting = queue.take();
    await queue.add(20);
    assert.equal(await waiting, 20);
  });

  behaves('each item of a queue is delivered to one client', async ({ join, name }) => {
    const parties = await Promise.all(Array.from({ length: 4 }, () => join()));
    const taken: string[] = [];
    const takers = parties.flatMap((party) =>
      Array.from({ length: 2 }, async () => {
        for (let item = 0; item < 2; item++) taken.push(await party.queue(name).take());
      }),
    );
    const items = Array.from({ length: 16 }, (_, item) => `item ${item}`);
    await Promise.all(
      items.map(async (item, position) => parties[position % 4]?.queue(name).add(item)),
    );
    await Promise.all(takers);
    assert.deepEqual(taken.toSorted(), items.toSorted());
  });
}
