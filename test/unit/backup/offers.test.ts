import assert from 'node:assert/strict';
import { test } from 'node:test';
import { buildOffer, type Listing, NOTHING } from '../../../src/backup/restore/listing.js';
import { chooseBeginning } from '../../../src/backup/restore/offers.js';
import type { RestoreOffer } from '../../../src/rpc/generated/raftkv.join.js';

const MISSING = { ...NOTHING, problem: 'it does not exist' };
const UNREACHABLE = { ...NOTHING, problem: 'no answer', isUnknown: true };

/** Such as `h2-a1-r5`. The earlier one in the list has the later time. */
function folder(...backups: string[]): Listing {
  const nameOf = (backup: string, index: number) =>
    backup.endsWith('.db') ? backup : `/b/n1-${2099 - index}0102T120000Z-c7-${backup}.db`;
  return { ...NOTHING, locations: backups.map(nameOf) };
}

const file = (backup: string) => ({ ...folder(backup), isNamed: true });
const offer = (...backups: string[]) => buildOffer(folder(...backups));
const short = (location: string) => location.replace(/.*-c7-(.*)\.db/, '$1');

/**
 * The index of the member that restores, its backup and the skipped backups; or `empty` or `wait`.
 */
function choice(...offers: (RestoreOffer | undefined)[]): string {
  const candidates = offers.map((restore, index) => ({ url: String(index), restore }));
  const beginning = chooseBeginning(candidates);
  assert.deepEqual(chooseBeginning(candidates.toReversed()), beginning);
  if (beginning.kind !== 'restore') return beginning.kind;
  return [beginning.url, beginning.location, ...beginning.passedOver].map(short).join(' ');
}

test('a cluster begins empty only if no member has a backup or a problem', () => {
  assert.equal(choice(offer(), undefined), 'empty');
  assert.equal(choice(offer(), buildOffer(MISSING)), 'wait');
  assert.equal(choice(undefined, buildOffer(UNREACHABLE)), 'wait');
  assert.equal(choice(buildOffer(folder('h1-r1'), folder())), '0 h1-r1');
});

test('a store that does not answer delays the restore, a missing folder does not', () => {
  assert.equal(choice(buildOffer(UNREACHABLE), offer('h1-r1')), 'wait');
  assert.equal(choice(buildOffer(MISSING), undefined, offer('h1-r1')), '2 h1-r1');
});

test('the latest timeline is chosen, and within it the highest revision and index, regardless of time', () => {
  assert.equal(choice(offer('h1-r900', 'h2-a1-r5'), offer('h1-r9', 'h2-a1-r6')), '1 h2-a1-r6');
  assert.equal(choice(offer('h1-r9'), offer('h2-a1-r9'), offer('h3-a2-r1')), '2 h3-a2-r1');
  assert.equal(choice(offer('h1-e8-r1', 'h1-e9-r1')), '0 h1-e9-r1');
  assert.equal(choice(offer('h1-r1'), offer('h1-r1')), '0 h1-r1');
});

test('the members wait if there are unrelated timelines, forks, or other files', () => {
  assert.equal(choice(offer('h1-r1'), offer('h2-r9')), 'wait');
  assert.equal(choice(offer('h1-r1', 'h2-a1-r2', 'h3-a1-r3')), 'wait');
  assert.equal(choice(offer('h1-a2-r3', 'h2-a1-r2')), 'wait');
  assert.equal(choice(offer('h1-a2-r3', 'h2-a1-r2', 'h3-a1-a2-r4')), '0 h3-a1-a2-r4');
  assert.equal(choice(offer('one.db', 'other.db')), 'wait');
  assert.equal(choice(offer('one.db'), offer('h1-r1')), 'wait');
  assert.equal(choice(offer('one.db'), offer('one.db')), '0 one.db');
});

test('a named file takes precedence over the backups in a folder', () => {
  const named = buildOffer(folder('h2-r7'), file('h1-r1'));
  assert.equal(choice(offer('h1-r9'), buildOffer(UNREACHABLE), named), '2 h1-r1 h1-r9 h2-r7');
  const superseded = { ...folder('other.db', 'h1-r1'), superseded: ['other.db'] };
  assert.equal(choice(offer(), buildOffer(superseded)), '1 h1-r1 other.db');
  assert.equal(choice(named, buildOffer(NOTHING, file('other.db'))), 'wait');
});

test('no other backup takes the place of a named one that is missing or damaged', () => {
  const { locations } = file('h1-r1');
  assert.equal(choice(offer('h1-r9'), buildOffer(folder('h1-r9'), MISSING)), 'wait');
  assert.equal(
    choice(offer('h1-r9'), buildOffer(NOTHING, { ...file('h1-r1'), damaged: locations })),
    'wait',
  );
});
