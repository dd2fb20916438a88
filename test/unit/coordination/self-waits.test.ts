import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Coordinator, Namespace } from '../../../src/client.js';
import { codeOf, every, watched, world } from './support.js';

/* Work that waits for its own end. */

type Work = () => unknown;
type Closable = Pick<Coordinator, 'close'>;

const inBackground: Record<string, (coordinator: Coordinator, work: Work) => Closable> = {
  job: (coordinator, work) => coordinator.job('n', every(100), work),
  lead: (coordinator, work) => coordinator.lead('n', work),
  assign: (coordinator, work) => coordinator.assign('n', ['item'], work),
};
const recipes: Record<string, (coordinator: Coordinator, work: Work) => unknown> = {
  ...inBackground,
  withLock: (coordinator, work) => coordinator.withLock('n', work),
  once: (coordinator, work) => coordinator.once('n', work),
};

async function below(frames: number, call: Work): Promise<void> {
  await (frames === 0 ? call() : below(frames - 1, call));
}

for (const [recipe, start] of Object.entries(inBackground)) {
  test(`the work of ${recipe} can await its own close(), while other callers wait for the work`, async () => {
    const { clock, join, log } = await world();
    const { coordinator } = join();
    let closes = 0;
    const own = start(coordinator, async () => {
      await coordinator.withLock('l', () => below(30, () => own.close()));
      closes++;
      await clock.sleep(500);
    });
    await clock.run(200);
    const closing = watched(own.close());
    await clock.run(200);
    assert.deepEqual([closes, closing.isPending], [1, true]);
    await clock.run(300);
    assert.deepEqual([closes, closing.isPending, log.lines], [1, false, []]);
  });
}

for (const [recipe, start] of Object.entries(recipes)) {
  test(`the work of ${recipe} can await close() of its coordinator`, async () => {
    const { clock, cluster, join, log } = await world();
    const { coordinator, client } = join();
    start(coordinator, () => coordinator.close());
    await clock.run(200);
    assert.deepEqual([client.closed.aborted, cluster.leases.size], [true, 0]);
    assert.match(log.lines.map(({ message }) => message).join(), /^close\(\) returns early/);
  });
}

test('close() waits for work that calls it without awaiting it, and for other work', async () => {
  const { clock, join } = await world();
  const { coordinator } = join();
  const events: string[] = [];
  const other = coordinator.lead('e', () => clock.sleep(500).then(() => events.push('term')));
  const job = coordinator.job('j', every(100), async () => {
    void job.close().then(() => events.push('closed'));
    await other.close();
    events.push('tick');
  });
  await clock.run(600);
  assert.deepEqual(events, ['term', 'tick', 'closed']);
});

const nestings: [string, string, (coordinator: Namespace) => Promise<unknown>][] = [
  ['withLock', 'withLock', (coordinator) => coordinator.withLock('n', () => 0)],
  ['withLock', 'lock', (coordinator) => coordinator.lock('n', { waitMs: 60_000 })],
  [
    'withLock',
    'lock below another one',
    (coordinator) => coordinator.withLock('other', () => coordinator.lock('n')),
  ],
  [
    'withLock',
    'lock in Promise.all',
    (coordinator) => Promise.all([coordinator.get('k'), coordinator.lock('n')]),
  ],
  ['lead', 'withLock', (coordinator) => coordinator.withLock('n', () => 0)],
  ['once', 'once', (coordinator) => coordinator.once('n', () => 0)],
];

for (const [outer, inner, call] of nestings) {
  test(`${inner} fails at once inside ${outer} with the same name`, async () => {
    const { clock, join } = await world();
    const { coordinator } = join();
    const errors: unknown[] = [];
    recipes[outer]!(coordinator, async () => {
      for (const caller of [coordinator, join().coordinator]) {
        await call(caller).catch((error: unknown) => errors.push(error));
      }
    });
    await clock.run(10);
    assert.deepEqual(errors.map(codeOf), Array(2).fill('COORDINATION_CONFLICT'));
    assert.match(String(errors[0]), /n is held by the work that awaits this call/);
  });
}

test('work can queue for its own lock, try it, and lock the same name in another cluster', async () => {
  const { coordinator } = (await world()).join();
  const elsewhere = (await world()).join().coordinator;
  const { later } = await coordinator.withLock('n', async () => {
    const queued = coordinator.withLock('n', () => 'later');
    assert.equal(await coordinator.tryLock('n'), null);
    await elsewhere.withLock('n', () => 0);
    return { later: queued };
  });
  assert.equal(await later, 'later');
});

test('a nested lock behind a callback is logged', async () => {
  const { clock, join, log } = await world();
  const { coordinator } = join();
  const nested = (done: () => void) => void coordinator.lock('n').then(() => done());
  void coordinator.withLock('n', () => new Promise<void>(nested));
  await clock.run(60_000);
  assert.equal(log.with('a call is waiting for work of the same process').length, 1);
});
