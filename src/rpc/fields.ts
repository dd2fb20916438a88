/* Reads decoded messages of any type, for the JSON gateway, the logs and the command line. */
import type { EnumType, Field, Oneof } from './message.js';

/**
 * Returns the value of a field of `message`. Returns undefined if the field is an embedded message
 * that is absent, or if it belongs to a oneof and is not the chosen field.
 */
export function readField(message: unknown, { property, oneof }: Field): unknown {
  const values = message as Readonly<Record<string, unknown>>;
  if (oneof === undefined) return values[property];
  const chosen = values[oneof] as Oneof<string, unknown> | undefined;
  return chosen?.case === property ? chosen.value : undefined;
}

export function findEnumName({ values }: EnumType, value: unknown): string | undefined {
  return Object.keys(values).find((name) => values[name] === value);
}
