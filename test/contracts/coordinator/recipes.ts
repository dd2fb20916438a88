import assert from 'node:assert/strict';
import type { Behaves } from '../coordinator.contract.js';

/** Barriers and queues. */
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

  behaves('a queue returns its items in order', async ({ join, name }) => {
    const coordinator = await join();
    const queue = coordinator.queue<number>(name, { encoding: 'json' });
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
