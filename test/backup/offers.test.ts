import assert from 'node:assert/strict';
import { test } from 'node:test';
import { chooseBeginning } from '../../src/backup/restore/offers.js';
import type { RestoreOffer } from '../../src/rpc/generated/raftkv.join.js';

const EMPTY: RestoreOffer = { backup: undefined, problem: '', isUnknown: false };
const MISSING = { ...EMPTY, problem: 'it does not exist' };
const UNREACHABLE = { ...EMPTY, problem: 'no answer', isUnknown: true };

function backup(time: number, series: string, revision: number, isNamed = false): RestoreOffer {
  return { ...EMPTY, backup: { location: '', time, series, revision, isNamed } };
}

/** The place of the member that restores, `empty` or `wait`. */
function choice(...offers: (RestoreOffer | undefined)[]): string {
  const candidates = offers.map((restore, place) => ({ url: String(place), restore }));
  const beginning = chooseBeginning(candidates);
  assert.deepEqual(chooseBeginning(candidates.toReversed()), beginning);
  return beginning.kind === 'restore' ? beginning.url : beginning.kind;
}

test('a cluster begins empty only if no member has a backup or a problem', () => {
  assert.equal(choice(EMPTY, undefined), 'empty');
  assert.equal(choice(EMPTY, MISSING), 'wait');
  assert.equal(choice(undefined, UNREACHABLE), 'wait');
});

test('a store that does not answer delays the restore, a missing file does not', () => {
  assert.equal(choice(UNREACHABLE, backup(1, 'a', 1)), 'wait');
  assert.equal(choice(MISSING, undefined, backup(1, 'a', 1)), '2');
});

test('the latest series counts, and its highest revision, whatever the clocks say', () => {
  assert.equal(choice(backup(1, 'old', 900), backup(3, 'new', 5), backup(2, 'new', 6)), '2');
  assert.equal(choice(backup(1, 'a', 1), backup(1, 'a', 1)), '0');
});

test('a named file comes before scheduled backups, and other files after them', () => {
  assert.equal(choice(backup(9, 'a', 9), backup(1, 'a', 1, true)), '1');
  assert.equal(choice(backup(9, '', 0), backup(1, 'a', 1)), '1');
});
