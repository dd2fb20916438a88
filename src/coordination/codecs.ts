import { isUint8Array } from 'node:util/types';
import { exactText } from '../client/ranges.js';
import { catchRejection } from '../lib/errors.js';
import { isObject, rule } from '../lib/options.js';
import {
  assertNoRounding,
  assertNothingLost,
  isSameJson,
  parseJson,
  stringifyExactly,
} from './exact-json.js';
import { atPath, ValueProblem } from './value-problem.js';

/**
 * Converts between values of the type `T` and stored bytes. The codec of a namespace decides the
 * type of its values. If a codec throws, the call fails with `COORDINATION_BAD_VALUE`, and
 * {@link CoordinationError.codecError} is the codec's error.
 *
 * @example
 * ```ts
 * const dates: Codec<Date> = {
 *   encode: (date) => date.toISOString(),
 *   decode: (stored) => new Date(text.decode(stored)),
 * };
 * const lastRuns = coordinator.namespace('last-runs/', { codec: dates });
 * ```
 *
 * @typeParam Input the type that can be written. It is wider than `T` if some fields can be omitted
 *   because they have defaults
 */
export interface Codec<T, Input = T> {
  /**
   * Returns the data to store for `value`. A returned string is stored as UTF-8, and must not
   * contain half a surrogate pair. Throws if `value` is invalid.
   */
  readonly encode: (value: Input) => string | Uint8Array;
  /** Returns the value. Throws if the bytes do not encode a valid `T`. */
  readonly decode: (stored: Uint8Array) => T;
  /**
   * Throws if decoding the bytes `stored` to `value` has lost data.
   * @internal
   */
  readonly assertUpdatable?: (stored: Uint8Array, value: unknown) => void;
}

/**
 * A schema of zod, valibot, ArkType or another library that implements version 1 of
 * {@link https://standardschema.dev | Standard Schema}.
 */
export interface StandardSchema<Input, Output> {
  /** The properties that the standard defines. */
  readonly '~standard': {
    /** The version of the standard. */
    readonly version: 1;
    /** Checks a value. raftkv does not support schemas that return a promise. */
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    /** Exists only for the compiler. */
    readonly types?:
      | {
          /** What the schema accepts. */
          readonly input: Input;
          /** What the schema returns. */
          readonly output: Output;
        }
      | undefined;
  };
}

/** The result of a {@link StandardSchema}. */
export type SchemaResult<Output> =
  | {
      /** The valid value. */
      readonly value: Output;
      /** Absent for a valid value. */
      readonly issues?: undefined;
    }
  | {
      /** Why the value is invalid. */
      readonly issues: readonly SchemaIssue[];
    };

/** One reason why a {@link StandardSchema} rejects a value. */
export interface SchemaIssue {
  /** What is wrong. */
  readonly message: string;
  /** The path to the invalid property, such as `['address', 'city']`. */
  readonly path?: readonly (PropertyKey | Readonly<Record<'key', PropertyKey>>)[] | undefined;
}

/** Strings, stored as UTF-8. The default codec. It rejects bytes that are not UTF-8. */
export const text: Codec<string> = {
  encode(value) {
    if (typeof value === 'string') return value;
    throw new ValueProblem(
      `expected a string, not ${describeType(value)}; ` +
        'to store other types, call namespace(prefix, { codec }) with the json() or bytes codec',
    );
  },
  decode(stored) {
    const value = exactText(stored);
    if (value !== undefined) return value;
    throw new ValueProblem(
      'it is not UTF-8; for binary data, call namespace(prefix, { codec }) with the bytes codec',
    );
  },
};

/** Bytes, stored as they are. */
export const bytes: Codec<Uint8Array> = {
  encode(value) {
    if (isUint8Array(value)) return value;
    throw new ValueProblem(`expected a Uint8Array, not ${describeType(value)}`);
  },
  decode: (stored) => stored,
};

/**
 * Values stored as JSON. `T` is not checked at run time, so a value that another program has
 * written can have any type. Pass a schema to validate the values. A write fails if JSON would
 * lose a part of the value, such as a Set, a Map or NaN.
 *
 * @example
 * ```ts
 * const limits = coordinator.namespace('limits/', { codec: json<number>() });
 * await limits.update('uploads', (old = 0) => old + 1);
 * ```
 */
export function json<T = unknown>(): Codec<T>;
/**
 * Values stored as JSON. The schema checks each value that is written or read. The codec stores the
 * schema's output, so a write can omit the fields that have defaults. The schema must be
 * synchronous, and must accept its own output without changing it.
 *
 * @example
 * ```ts
 * const Flag = z.looseObject({ isOn: z.boolean(), percent: z.number().default(100) });
 * const flags = coordinator.namespace('flags/', { codec: json(Flag) });
 * ```
 */
export function json<Input, T extends Input>(schema: StandardSchema<Input, T>): Codec<T, Input>;
export function json(...schemas: readonly StandardSchema<unknown, unknown>[]): Codec<unknown> {
  const decode = (stored: Uint8Array) => parseJson(text.decode(stored));
  const assertUpdatable = (stored: Uint8Array) => assertNoRounding(text.decode(stored));
  if (schemas.length === 0) return { encode: stringifyExactly, decode, assertUpdatable };
  const [schema] = schemas;
  if (!isSchema(schema)) {
    throw new TypeError(`the schema must be a Standard Schema, not ${describeType(schema)}`);
  }
  return {
    encode: (value) => encodeWith(schema, value),
    decode: (stored) => validate(schema, decode(stored)),
    assertUpdatable(stored, value) {
      assertUpdatable(stored);
      assertNothingLost(decode(stored), value);
    },
  };
}

/**
 * Returns the schema's output as JSON, with the defaults filled in. A default such as the current
 * time or a random ID would otherwise change with each read.
 */
function encodeWith(schema: StandardSchema<unknown, unknown>, value: unknown): string {
  // The schema gets the value as a reader would, for whom a Date has become a string.
  const given = stringifyExactly(value);
  const output = validate(schema, JSON.parse(given));
  const stored = stringifyExactly(output);
  if (stored === given || isSameJson(output, validate(schema, JSON.parse(stored)))) return stored;
  throw new ValueProblem(
    'the schema changes its own output, so a read would not return what was written; ' +
      'move the transform out of the schema',
  );
}

export const CODEC = rule('a codec, such as json(), or a Standard Schema', (value) => {
  const { encode, decode } = Object(value) as Partial<Codec<unknown>>;
  return isSchema(value) || (typeof encode === 'function' && typeof decode === 'function');
});

/**
 * Returns `json(schema)` if the argument is a schema, and otherwise the argument itself. A schema
 * is converted even if it has methods named `encode` and `decode`, as zod schemas do.
 */
export function toCodec<T, Input>(
  codec: Codec<T, Input> | StandardSchema<unknown, T>,
): Codec<T, Input> {
  return '~standard' in codec ? json(codec) : codec;
}

/** Also accepts functions, because ArkType schemas are functions. */
function isSchema(value: unknown): value is StandardSchema<unknown, unknown> {
  return (isObject(value) || typeof value === 'function') && '~standard' in value;
}

function validate<T>(schema: StandardSchema<unknown, T>, value: unknown): T {
  const result = catchRejection(schema['~standard'].validate(value));
  if ('then' in result) {
    throw new ValueProblem(
      'the schema is asynchronous or has thrown an error; ' +
        'use a synchronous schema that does not throw',
    );
  }
  if (result.issues === undefined) return result.value;
  const { issues } = result;
  throw new ValueProblem(
    atPath(pathOf(issues[0]), 'the schema rejects it (see error.codecError)'),
    new TypeError(issues.map(describeIssue).join('; '), { cause: issues }),
  );
}

function describeIssue(issue: SchemaIssue): string {
  const names = pathOf(issue).map(String);
  return names.length === 0 ? issue.message : `${names.join('.')}: ${issue.message}`;
}

function pathOf(issue: SchemaIssue | undefined): PropertyKey[] {
  return (issue?.path ?? []).map((part) => (typeof part === 'object' ? part.key : part));
}

function describeType(value: unknown): string {
  if (value === null) return 'null';
  return isUint8Array(value) ? 'bytes' : typeof value;
}
