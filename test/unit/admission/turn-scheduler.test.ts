import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MEMBER, Owner } from '../../../src/admission/callers.js';
import {
  GETS_PER_READING,
  TURN_MS,
  TurnScheduler,
  type WorkClass,
} from '../../../src/admission/turn-scheduler.js';

/** A scheduler whose turns and clock the test runs. */
function start() {
  let now = 0;
  const deferred: (() => void)[] = [];
  const scheduler = new TurnScheduler({
    now: () => now,
    defer: (task) => deferred.push(task),
    sleep: () => assert.fail('it never sleeps'),
  });
  const done: string[] = [];
  const work = (name: string, ms: number): void => {
    done.push(name);
    now += ms;
  };
  return {
    scheduler,
    deferred,
    done,
    work,
    /** Adds a task that takes `ms`. */
    add: (workClass: WorkClass, name: string, ms = 1, owner = MEMBER) =>
      scheduler.run(workClass, owner, () => {
        work(name, ms);
        return false;
      }),
    /** Adds a task that uses every slice, and never ends. */
    flood: (name: string, owner: Owner) =>
      scheduler.run('input', owner, () => {
        do work(name, 1);
        while (!scheduler.isOver);
        return true;
      }),
    /** Runs the next turn, and returns what was done in it. */
    turn: (): string[] => {
      done.length = 0;
      for (const task of deferred.splice(0)) task();
      return [...done];
    },
  };
}

const count = (names: string[], name: string) => names.filter((other) => other === name).length;

test('an idle scheduler runs a task at once, and schedules nothing', () => {
  const { add, done, deferred } = start();
  add('input', 'request');
  assert.deepEqual([...done, deferred.length], ['request', 0]);
});

test('all classes share one deadline, and run in their order', () => {
  const { add, done, turn } = start();
  for (const name of ['input', 'reads', 'gets', 'watches', 'apply', 'consensus'] as const) {
    for (let tasks = 0; tasks < 100; tasks++) add(name, name);
  }
  assert.deepEqual([count(done, 'input'), count(done, 'gets')], [TURN_MS, GETS_PER_READING - 1]);
  assert.equal(done.length, TURN_MS + GETS_PER_READING - 1);
  const next = turn();
  assert.ok(next.length <= TURN_MS + 1, next.join());
  assert.deepEqual([...new Set(next)], ['consensus', 'apply', 'watches', 'gets', 'reads', 'input']);
});

test('accepting connections postpones a turn, but only for the length of a turn', () => {
  const { scheduler, flood, turn, work } = start();
  flood('flood', MEMBER);
  const turns = Array.from({ length: 2 * (TURN_MS + 1) }, () => {
    work('accept', 1);
    scheduler.onAccepted();
    return turn().length;
  });
  assert.deepEqual(
    turns.filter((tasks) => tasks > 0),
    [TURN_MS, TURN_MS],
  );
});

test('a class that overruns the turn does not starve a later one', () => {
  const { add, turn } = start();
  for (let tasks = 0; tasks < 3; tasks++) add('apply', 'apply', 5 * TURN_MS);
  for (let tasks = 0; tasks < 3; tasks++) add('input', 'input');
  assert.deepEqual(turn(), ['apply', 'input']);
});

test('users get equal time, whatever the number and the size of their tasks', () => {
  const { add, flood, turn } = start();
  for (let connection = 0; connection < 100; connection++) {
    flood('bob', new Owner('bob', 'a', connection));
  }
  for (let tasks = 0; tasks < 10_000; tasks++) {
    add('input', 'alice', 1 / 8, new Owner('alice', 'a', 100));
  }
  for (let tasks = 0; tasks < 100; tasks++) add('input', 'carol', 20, new Owner('carol', 'a', 101));
  const all = Array.from({ length: 100 }, turn).flat();
  const times = [count(all, 'bob'), count(all, 'alice') / 8, count(all, 'carol') * 20];
  assert.ok(Math.max(...times) - Math.min(...times) <= 20 && times[0]! > 100, times.join());
});

test('a new connection does not wait for a round of the busy ones', () => {
  const { add, flood, turn } = start();
  for (let connection = 0; connection < 100; connection++) {
    flood('busy', new Owner('', 'a', connection));
  }
  Array.from({ length: 300 }, turn);
  add('input', 'new', 1, new Owner('', 'a', 100));
  assert.ok([...turn(), ...turn()].includes('new'));
});

test('on a clock that stands still, each step of a task has its own turn', async () => {
  const { scheduler, done, turn } = start();
  function* steps(): Generator<void, string> {
    for (const name of ['first', 'second']) yield void done.push(name);
    return 'result';
  }
  const result = scheduler.finish('reads', MEMBER, steps());
  assert.deepEqual(
    [[...done], turn(), turn(), await result],
    [['first'], ['second'], [], 'result'],
  );
});

test('a task can run inside a task of another class, but not inside one of its own class', () => {
  const { scheduler, add, done, turn } = start();
  scheduler.run('input', MEMBER, () => {
    add('input', 'input');
    add('gets', 'get');
    return false;
  });
  assert.deepEqual([[...done], turn()], [['get'], ['input']]);
});

test('unauthenticated callers get a quarter of the time of a user', () => {
  const { flood, turn } = start();
  flood('stranger', new Owner(null, 'a', 1));
  flood('alice', new Owner('alice', 'a', 2));
  const done = Array.from({ length: 100 }, turn).flat();
  assert.equal(Math.round(count(done, 'alice') / count(done, 'stranger')), 4);
});
