import assert from 'node:assert/strict';
import { test } from 'node:test';
import { z } from 'zod';
import {
  bytes,
  type Codec,
  type CoordinationError,
  json,
  type Namespace,
  text,
} from '../../../src/client.js';
import { settle } from '../../support/manual-clock.js';
import { world } from './support.js';

/* The codec decides the type. `npm run lint -- types` fails if an expected error is missing. */

const Flag = z.object({ isOn: z.boolean(), percent: z.number().max(100).default(100) });
const BAD_VALUE = { code: 'COORDINATION_BAD_VALUE', maybeApplied: false };

type Same<A, B> = [A, B] extends [B, A] ? (0 extends 1 & A ? false : true) : false;
type ValueOf<C> = C extends Namespace<infer T, never> ? T : never;

/** Compiles only if the values of the coordinator have exactly this type. */
function holds<Expected>() {
  return <C>(coordinator: C & (Same<ValueOf<C>, Expected> extends true ? unknown : never)): C =>
    coordinator;
}

test('values are strings, unless a codec says otherwise', async () => {
  const { cluster, join } = await world();
  const strings = holds<string>()(join().coordinator);
  await strings.put('n', '1');
  await assert.rejects(
    // @ts-expect-error: a call cannot select a type
    strings.update<number>('n', () => 2),
    BAD_VALUE,
  );
  // @ts-expect-error: not a string
  await assert.rejects(strings.put('n', Uint8Array.of(1)), { ...BAD_VALUE, message: /or bytes/ });
  const blobs = strings.namespace('', { codec: bytes });
  // @ts-expect-error: its elements would be cut to bytes
  await assert.rejects(blobs.put('n', Uint16Array.of(256)), BAD_VALUE);
  // @ts-expect-error: only a codec selects a type
  strings.namespace<number>('');

  const numbers = holds<number>()(strings.namespace('', { codec: json<number>() }));
  await numbers.update('n', (n = 0) => n + 1);
  assert.equal(await cluster.valueOf('n'), '2');
  holds<number>()(numbers.namespace('inner/'));
  holds<string>()(numbers.namespace('', { codec: text }));
  holds<Uint8Array>()(numbers.namespace('', { codec: bytes }));
  holds<unknown>()(numbers.namespace('', { codec: json() }));
  // @ts-expect-error: it would accept strings
  const wider: Namespace<number | string> = numbers;
  void wider;
});

test('a schema checks every value that is written', async () => {
  const { cluster, join } = await world();
  const flags = join().coordinator.namespace('flags/', { codec: json(Flag) });
  holds<{ isOn: boolean; percent: number }>()(flags);
  const tooMuch = { isOn: true, percent: 101 };
  const writes = [
    flags.put('a', tooMuch),
    flags.put('a', { isOn: true, percent: NaN }),
    flags.update('a', () => tooMuch),
    flags.txn({ then: [{ put: 'a', value: tooMuch }] }),
    flags.register('a', tooMuch),
    // @ts-expect-error: not a flag
    flags.put('a', { isOn: true, percent: '5' }),
    // @ts-expect-error: not a flag
    flags.txn({ if: [{ key: 'a', value: { isOn: true, percent: '5' } }] }),
  ];
  const error = { ...BAD_VALUE, message: /^the value for a.* cannot be encoded: percent: / };
  await Promise.all(writes.map((write) => assert.rejects(write, error)));
  assert.deepEqual(await cluster.keys(), []);
});

test('a schema checks every value that is read, and fills in its defaults', async () => {
  const { cluster, join } = await world();
  const flags = join().coordinator.namespace('flags/', { codec: json(Flag) });
  await cluster.client.put('flags/bad', '{"isOn":"yes"}');
  await cluster.client.put('flags/good', '{"isOn":true}');
  assert.deepEqual((await flags.get('good'))?.value, { isOn: true, percent: 100 });
  const error = { ...BAD_VALUE, message: /^the value of bad at revision 2 .*: isOn: / };
  await assert.rejects(flags.get('bad'), error);
  await assert.rejects(flags.list(''), error);
  await assert.rejects(flags.txn({ then: [{ get: 'bad' }] }), error);
  assert.deepEqual(await flags.keys(''), ['bad', 'good']);
  await using map = await flags.mirror('', { onUnreadable: () => undefined });
  assert.deepEqual([[...map.keys()], [...map.unreadable.keys()]], [['good'], ['bad']]);
});

test('a watch reports a value that it cannot decode, and continues', async () => {
  const { cluster, join } = await world();
  const values = join().coordinator.namespace('n/', { codec: json() });
  for (const value of ['1', '{', '2']) await cluster.client.put('n/k', value);
  await cluster.client.put('n/bad', '{');
  const skipped: unknown[] = [];
  const onUnreadable = ({ key, revision }: CoordinationError) => skipped.push([key, revision]);
  const seen = [];
  for await (const event of values.watch('k', { from: 2, withPrevious: true, onUnreadable })) {
    if (event.type === 'put') seen.push([event.value, event.previous]);
    if (seen.length === 2) break;
  }
  assert.deepEqual(seen, [
    [1, undefined],
    [2, undefined],
  ]);
  for await (const { type } of values.watch('', { from: 'snapshot', onUnreadable })) {
    if (type === 'synced') break;
  }
  assert.deepEqual(skipped, [
    ['k', 3],
    ['bad', 5],
  ]);
});

test('a write can omit the fields that have defaults, and stores them', async () => {
  const { cluster, join } = await world();
  let made = 0;
  const Order = z.object({ item: z.string(), id: z.number().default(() => ++made) });
  const orders = join().coordinator.namespace('', { codec: json(Order) });
  await orders.put('a', { item: 'tea' });
  assert.equal(await cluster.valueOf('a'), '{"item":"tea","id":1}');
  const { value } = await orders.update('a', () => ({ item: 'milk' }));
  assert.deepEqual([value, (await orders.get('a'))?.value.id], [{ item: 'milk', id: 2 }, 2]);
  const then = [{ put: 'b', value: { item: 'rice' } }];
  assert.equal((await orders.txn({ if: [{ key: 'a', value }], then })).succeeded, true);
  await (await orders.register('c', { item: 'salt' })).update({ item: 'oil' });
  await orders.namespace('inner/').put('q', { item: 'jam' });
  await orders.namespace('', { codec: Order }).put('d', { item: 'figs' });
  // @ts-expect-error: it has no default
  await assert.rejects(orders.put('e', { id: 1 }), BAD_VALUE);
  const annotated: Namespace<z.output<typeof Order>> = orders;
  void annotated;
});

test('a transaction that has written says so if it cannot decode what it has read', async () => {
  const { cluster, join } = await world();
  const numbers = join().coordinator.namespace('', { codec: json<number>() });
  await cluster.client.put('bad', 'no JSON');
  await assert.rejects(numbers.txn({ then: [{ put: 'n', value: 1 }, { get: 'bad' }] }), {
    code: 'COORDINATION_BAD_VALUE',
    maybeApplied: true,
  });
  assert.equal(await cluster.valueOf('n'), '1');
});

test('a schema that is passed as the codec is treated as json(schema), even if it has encode and decode', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  const dates = holds<Date>()(coordinator.namespace('', { codec: z.coerce.date() }));
  await dates.put('k', new Date(0));
  assert.equal(await cluster.valueOf('k'), '"1970-01-01T00:00:00.000Z"');
  assert.deepEqual((await dates.get('k'))?.value, new Date(0));
});

test('a schema that could not read back what it writes fails at the write', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  const dates = coordinator.namespace('', { codec: json(z.date()) });
  await assert.rejects(dates.put('k', new Date(0)), BAD_VALUE);
  const Length = z.string().transform(({ length }) => length);
  // @ts-expect-error: the schema does not accept its own output
  json(Length);
  // @ts-expect-error: the same
  coordinator.namespace('', { codec: Length });
  assert.deepEqual(await cluster.keys(), []);
});

test('an asynchronous schema is an error, and causes no unhandled rejection', async () => {
  const codec = json(z.string().refine(() => Promise.resolve(true)));
  const checked = (await world()).join().coordinator.namespace('', { codec });
  await assert.rejects(checked.put('k', 'v'), { ...BAD_VALUE, message: /asynchronous/ });
  await settle();
  assert.throws(() => json(undefined as never), /must be a Standard Schema, not undefined/);
});

test('an error of a custom codec is the codecError of COORDINATION_BAD_VALUE', async () => {
  const { cluster, join } = await world();
  const codec: Codec<bigint> = { encode: String, decode: (stored) => BigInt(text.decode(stored)) };
  const big = join().coordinator.namespace('', { codec });
  await big.put('k', 2n ** 64n);
  assert.equal((await big.get('k'))?.value, 2n ** 64n);
  await cluster.client.put('k', 'many');
  await assert.rejects(
    big.get('k'),
    (error: CoordinationError) => error.codecError instanceof SyntaxError,
  );
});
