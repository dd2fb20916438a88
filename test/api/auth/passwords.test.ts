import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Passwords } from '../../../src/api/auth/passwords.js';
import { TestCall } from './support.js';

/** Of `pässword`, made by etcd with --bcrypt-cost=4. */
const ETCD_HASH = '$2a$04$0.E8SEGeWbCjjgg4VIoE1utXjIwP7/JIXG5mQMKYiSBGfaNUb.EpK';
const call = new TestCall();

test('accepts the right password only, also with a hash of etcd', async () => {
  const passwords = new Passwords(4);
  const hash = await passwords.hash('secret', call);
  for (const [password, given, isRight] of [
    ['secret', hash, true],
    ['secret', hash, true],
    ['secreu', hash, false],
    ['pässword', ETCD_HASH, true],
    ['password', ETCD_HASH, false],
    ['secret', null, false],
    ['secret', '', false],
  ] as const) {
    assert.equal(await passwords.verify(password, given, call), isRight, `${password} ${given}`);
  }
  await assert.rejects(passwords.hash('x'.repeat(73), call), { message: 'bcrypt: password length exceeds 72 bytes' });
});

test('does not hash the passwords of callers that have given up, and not twice for those that wait together', async () => {
  const passwords = new Passwords(4);
  const hash = await passwords.hash('secret', call);
  const verify = (context = new TestCall()) => passwords.verify('secret', hash, context);
  const order: string[] = [];
  const impatient = new TestCall();
  const all = [
    verify().then(() => order.push('first')),
    passwords.verify('wrong', hash, new TestCall()).then(() => order.push('wrong')),
    assert.rejects(verify(impatient), { message: 'context canceled' }).then(() => order.push('impatient')),
    verify().then(() => order.push('last')),
  ];
  impatient.cancel();
  await Promise.all(all);
  assert.deepEqual(order, ['first', 'wrong', 'impatient', 'last']);
  // It does not wait for the password that is being hashed.
  const slow = passwords.verify('wrong', hash, new TestCall()).then(() => order.push('slow'));
  await verify().then(() => order.push('known'));
  await slow;
  assert.deepEqual(order.slice(4), ['known', 'slow']);
});
