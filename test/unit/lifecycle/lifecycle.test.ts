import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Failure, stateAfter } from '../../../src/lifecycle/lifecycle.js';
import { MemberError, type MemberErrorCode } from '../../../src/member/errors.js';
import { LogElsewhereError } from '../../../src/storage/errors.js';

function after(code: MemberErrorCode, differences: Partial<Failure> = {}): string {
  const error = new MemberError(code, '');
  const failure = { error, member: 'running', isStatic: false, hasWalDir: false } as const;
  const state = stateAfter({ ...failure, ...differences });
  if (state.name !== 'emptying') return state.name;
  return state.isKept ? 'sets aside' : 'deletes';
}

test('a member that ends before its first snapshot does not replace data that were set aside', () => {
  assert.equal(after('MEMBER_REMOVED'), 'sets aside');
  assert.equal(after('MEMBER_DATA_COPIED'), 'unusable');
  assert.equal(after('MEMBER_REMOVED', { member: 'empty' }), 'deletes');
  assert.equal(after('MEMBER_DATA_COPIED', { member: 'empty' }), 'deletes');
});

test('a static member, and a replica whose --wal-dir is empty, do not join again', () => {
  assert.equal(after('MEMBER_REMOVED', { isStatic: true }), 'failed');
  const noLog = { error: new LogElsewhereError('data', 'no log'), member: 'starting' } as const;
  assert.equal(after('MEMBER_STOPPED', noLog), 'unusable');
  assert.equal(after('MEMBER_STOPPED', { ...noLog, hasWalDir: true }), 'failed');
});
