/* A value or key is stored and read as it is, or the call fails. No error quotes a value. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { runInNewContext } from 'node:vm';
import { z } from 'zod';
import {
  bytes,
  type Codec,
  type CoordinationError,
  json,
  type StandardSchema,
  text,
} from '../../../src/client.js';
import { settle } from '../../support/manual-clock.js';
import { world } from './support.js';

const BAD_VALUE = { code: 'COORDINATION_BAD_VALUE', maybeApplied: false };
const HALF_A_PAIR = '😀'.slice(0, 1);

test('a write fails if reading would change the value again', async () => {
  const { cluster, join } = await world();
  const Timeout = z.object({ wait: z.number().transform((seconds) => seconds * 1000) });
  const timeouts = join().coordinator.namespace('', { codec: json(Timeout) });
  const error = { ...BAD_VALUE, message: /the schema changes its own output/ };
  await assert.rejects(timeouts.put('k', { wait: 5 }), error);
  await cluster.client.put('k', '{"wait":5}');
  await assert.rejects(
    timeouts.update('k', (old) => old!),
    { ...BAD_VALUE, message: /wait: the schema changes this value/ },
  );
  assert.equal(await cluster.valueOf('k'), '{"wait":5}');
  const transforms: ((value: { list: number[]; date?: Date }) => unknown)[] = [
    ({ list }) => ({ list: [...list, 1] }),
    (value) => Object.assign(value, { list: value.list.map((item) => item + 1) }),
    ({ list, date }) => ({ list, date: new Date(new Date(date ?? 0).getTime() + 1) }),
    (value) => ({ ...value, [Object.keys(value).length]: true }),
  ];
  for (const transform of transforms) {
    const values = join().coordinator.namespace('', { codec: z.any().transform(transform) });
    await assert.rejects(values.put('k', { list: [1] }), error, String(transform));
  }
});

test('a schema can normalize a value, and add fields in any order', async () => {
  const User = z
    .object({ name: z.string().trim(), slug: z.string().optional(), born: z.coerce.date() })
    .transform((user) => ({ ...user, slug: user.name.toLowerCase() }));
  const users = (await world()).join().coordinator.namespace('', { codec: json(User) });
  await users.put('k', { name: ' Anna ', born: new Date(0) });
  const { value } = await users.update('k', (old) => old!);
  assert.deepEqual(value, { name: 'Anna', slug: 'anna', born: new Date(0) });
});

test('json() refuses what JSON would change, at any depth', async () => {
  const { cluster, join } = await world();
  class Hidden {
    readonly #count = 1;
    get count(): number {
      return this.#count;
    }
  }
  class Money {
    readonly #cents = 1;
    format(): string {
      return `${this.#cents} ct`;
    }
  }
  const circular: unknown[] = [];
  circular.push(circular);
  const changed: unknown[] = [
    NaN,
    Infinity,
    -Infinity,
    new Date(NaN),
    1n,
    Symbol('s'),
    () => 1,
    circular,
    new Set([1]),
    new Map([[1, 2]]),
    new WeakMap(),
    Promise.resolve(1),
    /x/,
    new Hidden(),
    new Money(),
    new (class extends Money {})(),
    Uint8Array.of(1),
    Buffer.of(1),
    new ArrayBuffer(1),
    new URLSearchParams('a=1'),
    [1].values(),
    [undefined],
    new Array(1),
    { toJSON: () => NaN },
    [{ toJSON: () => undefined }],
    Object.assign(new Error('lost'), { code: 1 }),
    Object.assign(new Map([[1, 2]]), { name: 'kept' }),
    runInNewContext('new Set([1])'),
  ];
  for (const codec of [json(), json(z.unknown())]) {
    const values = join().coordinator.namespace('', { codec });
    for (const value of changed) {
      await assert.rejects(values.put('k', value), BAD_VALUE, inspect(value));
      await assert.rejects(values.put('k', { a: [0, { b: value }] }), BAD_VALUE, inspect(value));
    }
    await assert.rejects(values.put('k', { a: [0, { b: new Set() }] }), /: a\.1\.b: .* Set/);
  }
  const Tags = z.unknown().transform((tags) => new Set(Array.isArray(tags) ? tags : []));
  await assert.rejects(
    join().coordinator.namespace('', { codec: Tags }).put('k', ['a']),
    BAD_VALUE,
  );
  assert.deepEqual(await cluster.keys(), []);
});

test('json() stores dates, toJSON, instances with fields, and omits undefined fields', async () => {
  const { cluster, join } = await world();
  class Point {
    x = 1;
  }
  class Options {
    declare color?: string;
    colorOrWhite(): string {
      return this.color ?? '#fff';
    }
  }
  class Tags extends Set<string> {
    toJSON(): string[] {
      return [...this];
    }
  }
  const kept: unknown[] = [
    new Date(0),
    new URL('http://a/'),
    new Point(),
    new Options(),
    new Tags('a'),
    HALF_A_PAIR,
    { a: undefined },
    { a: { toJSON: () => undefined } },
    { toJSON: 1 },
    {},
    [],
    null,
    -0,
    2 ** 60,
    1e300,
    Object.create(null) as object,
    { toJSON: (key: string) => key },
    runInNewContext('({ a: [{}], b: new Date(0) })'),
  ];
  await join().coordinator.namespace('', { codec: json() }).put('k', kept);
  assert.equal(await cluster.valueOf('k'), JSON.stringify(kept));
});

test('update fails without writing if it would round a number', async () => {
  const { cluster, join } = await world();
  const rounded = ['1234567890123456789', '-9007199254740993', '1152921504606846976'];
  for (const codec of [json<object>(), json<object, object>(z.looseObject({}) as never)]) {
    const values = join().coordinator.namespace('', { codec });
    for (const number of [...rounded, '12345678.123456789012', '1e400', '1E-400']) {
      const stored = `{"path":"c:\\\\","ids":[${number}],"n":1}`;
      await cluster.client.put('k', stored);
      const update = values.update('k', (old) => ({ ...old, n: 2 }));
      await assert.rejects(update, { ...BAD_VALUE, message: /would round/ }, number);
      assert.equal(await cluster.valueOf('k'), stored);
      assert.ok(await values.get('k'));
    }
  }
});

test('update fails without writing if the schema has dropped a field', async () => {
  const { cluster, join } = await world();
  const change = async (schema: z.ZodType<object>, stored: string) => {
    await cluster.client.put('k', stored);
    await join()
      .coordinator.namespace('', { codec: json(schema) })
      .update('k', (old) => ({ ...old, n: 2 }));
    return cluster.valueOf('k');
  };
  const fields = {
    n: z.number().default(0),
    rules: z.array(z.object({ id: z.number() })).optional(),
  };
  for (const [stored, path] of [
    ['{"n":1,"owner":"a"}', 'owner'],
    ['{"rules":[{"id":1},{"id":2,"note":{}}]}', 'rules.1.note'],
    ['{"constructor":1}', 'constructor'],
    ['{"n":1,"deletedAt":null}', 'deletedAt'],
  ] as const) {
    const message = RegExp(`: ${path}: the schema drops this field.*z.looseObject`);
    await assert.rejects(change(z.object(fields), stored), { ...BAD_VALUE, key: 'k', message });
    assert.equal(await cluster.valueOf('k'), stored);
  }
  for (const [a, stored] of [
    [z.enum(['x']).catch('x'), 'new'],
    [z.coerce.number(), '1234567890123456789'],
    [z.coerce.date(), '2027-01-01T00:00:00.123456Z'],
  ] as const) {
    const changed = change(z.looseObject({ a }), `{"a":"${stored}"}`);
    await assert.rejects(changed, /: a: the schema changes this value/);
  }
  const converting = z.looseObject({ at: z.coerce.date(), size: z.coerce.number() });
  assert.equal(
    await change(converting, '{"at":"2027-01-01T02:00:00+02:00","size":"5"}'),
    '{"at":"2027-01-01T00:00:00.000Z","size":5,"n":2}',
  );
  assert.equal(await change(z.object(fields), '{}'), '{"n":2}');
  assert.equal(await change(z.looseObject(fields), '{"n":1,"owner":"a"}'), '{"n":2,"owner":"a"}');
});

test('update accepts numbers that keep their value, and digits in strings', async () => {
  const { cluster, join } = await world();
  const values = join().coordinator.namespace('', { codec: json<unknown[]>() });
  const exact = [
    '9007199254740991',
    '1152921504606847000',
    '1000000000000000000000',
    '1e300',
    '0e100',
    '0.30000000000000004',
    '0.10000000000000001',
    '1.50000000000000000000',
    '5e-324',
    '"1234567890123456789"',
    '"\\"1234567890123456789"',
    `"${'\\n'.repeat(500_000)}"`,
  ];
  await cluster.client.put('k', `[${exact.join()}]`);
  const { value } = await values.update('k', (old = []) => [...old, 1]);
  assert.deepEqual(value, JSON.parse(`[${exact.join()},1]`));
});

test('text is never stored or read with replacement characters', async () => {
  const { cluster, join } = await world();
  const { coordinator } = join();
  const error = { ...BAD_VALUE, message: /bytes codec/ };
  const custom: Codec<string> = { encode: (value) => value, decode: text.decode };
  for (const codec of [text, custom, json<string>()]) {
    const values = coordinator.namespace('', { codec });
    await cluster.client.put('k', Buffer.of(0x22, 0xff, 0x22));
    await assert.rejects(values.get('k'), error);
    await assert.rejects(
      values.update('k', (old) => `${old}!`),
      error,
    );
  }
  await assert.rejects(coordinator.put('k', HALF_A_PAIR), error);
  await assert.rejects(coordinator.namespace('', { codec: custom }).put('k', HALF_A_PAIR), error);
  const stored = await coordinator.namespace('', { codec: bytes }).get('k');
  assert.deepEqual(stored?.value, Buffer.of(0x22, 0xff, 0x22));
});

test('keys and values keep a byte order mark, a replacement character and emoji', async () => {
  const { coordinator } = (await world()).join();
  for (const kept of ['\uFEFF', '\uFEFFa', '\uFFFD', '😀', '\0']) {
    await coordinator.put(kept, kept);
    const { key, value } = await coordinator.update(kept, (old) => `${old}!`);
    assert.deepEqual([key, value], [kept, `${kept}!`]);
  }
});

test('a key or name with half a surrogate pair is refused', async () => {
  const { cluster, join } = await world();
  const { coordinator: c } = join();
  const calls = [
    () => c.put(HALF_A_PAIR, ''),
    () => c.get(HALF_A_PAIR),
    () => c.list(HALF_A_PAIR),
    () => c.delete(HALF_A_PAIR),
    () => c.delete({ prefix: HALF_A_PAIR }),
    () => c.txn({ then: [{ put: HALF_A_PAIR, value: '' }] }),
    () => c.txn({ then: [{ get: HALF_A_PAIR }] }),
    () => c.txn({ if: [{ key: HALF_A_PAIR, exists: true }] }),
    () => c.watch({ key: HALF_A_PAIR }),
    () => c.lock(HALF_A_PAIR),
    () => c.once(HALF_A_PAIR, () => 0),
    () => c.counter(HALF_A_PAIR),
    () => c.lead('e', () => 0, { value: HALF_A_PAIR }),
    () => c.namespace(HALF_A_PAIR),
    () => join({ namespace: HALF_A_PAIR }),
  ];
  const error = { code: 'COORDINATION_BAD_ARGUMENT', message: /half a surrogate pair/ };
  for (const call of calls) await assert.rejects(async () => call(), error, String(call));
  assert.deepEqual(await cluster.keys(), []);
});

test('keys that are not UTF-8 stay distinct, and their bytes can be recovered', async () => {
  const { coordinator } = (await world()).join();
  const binary = [Buffer.of(0x61, 0xc3, 0xa9, 0xfe), Buffer.of(0x61, 0xc3, 0xa9, 0xff)];
  await using map = await coordinator.mirror('a');
  for (const [index, key] of ['aé\uFFFD', ...binary].entries()) {
    await coordinator.put(key, String(index));
  }
  await settle();
  assert.deepEqual([...map.values()], ['0', '1', '2']);
  const keys = await coordinator.keys('a');
  assert.deepEqual([...map.keys()], keys);
  assert.deepEqual(
    keys.slice(1).map((key) => Buffer.from(key, 'latin1')),
    binary,
  );
  assert.equal((await coordinator.get(binary[0]!))?.key, keys[1]);
  await assert.rejects(coordinator.delete(keys[1]!), /Buffer\.from\(key, 'latin1'\)/);
  await coordinator.delete(binary[0]!);
  await settle();
  assert.deepEqual([...map.values()], ['0', '2']);
});

test('no error or log line quotes a value', async () => {
  const { cluster, join, log } = await world();
  const { coordinator } = join();
  const SECRET = 'pw@4711';
  const quoting: StandardSchema<unknown, unknown> = {
    '~standard': {
      version: 1,
      validate: (input) => ({ issues: [{ message: `received ${inspect(input)}`, input }] }),
    },
  };
  const fail = (value: unknown) => assert.fail(String(value));
  const codecs = [
    json(),
    json(quoting),
    json(z.strictObject({})),
    json(z.record(z.string(), z.number())),
    { encode: fail, decode: fail },
  ] as Codec<unknown>[];
  const errors: unknown[] = [];
  const collect = (call: Promise<unknown>) => call.catch((thrown) => errors.push(thrown));
  await cluster.client.put('k/json', JSON.stringify({ [SECRET]: SECRET }));
  await cluster.client.put('k/text', SECRET);
  for (const codec of codecs) {
    const values = coordinator.namespace('k/', { codec });
    await collect(values.get('text'));
    await collect(values.txn({ then: [{ delete: 'none' }, { get: { prefix: '' } }] }));
    await collect(values.put('new', { [SECRET]: [SECRET, NaN], toString: () => SECRET }));
    await (await values.mirror('')).close();
  }
  await collect(coordinator.namespace('', { codec: quoting }).put('new', SECRET));
  await cluster.client.put('n', '9007199254740991');
  await collect(coordinator.counter('n').add(1));
  assert.deepEqual([errors.length, log.lines.length], [17, 9]);
  const shown = inspect([errors, log.lines], { depth: Infinity }) + JSON.stringify(errors);
  assert.doesNotMatch(shown, /pw@4711|900719925474099/);
});

test('the application can ask for the error of the schema or of JSON.parse', async () => {
  const { cluster, join } = await world();
  const numbers = join().coordinator.namespace('', { codec: z.number().max(1, 'too much') });
  await assert.rejects(numbers.put('k', 2), ({ codecError }: CoordinationError) =>
    inspect(codecError).includes('too much'),
  );
  await cluster.client.put('k', 'many');
  await assert.rejects(
    numbers.txn({ then: [{ delete: 'none' }, { get: 'k' }] }),
    ({ codecError }: CoordinationError) => codecError instanceof SyntaxError,
  );
});
