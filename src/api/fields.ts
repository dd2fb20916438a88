/* Reads decoded messages of any type, for the JSON gateway and the logs. */
import type { EnumType, Field, Oneof } from '../rpc/message.js';

/** Returns undefined for a missing message, and for a field of a oneof that is not set. */
export function readField(message: unknown, { property, oneof }: Field): unknown {
  const values = message as Readonly<Record<string, unknown>>;
  if (oneof === undefined) return values[property];
  const chosen = values[oneof] as Oneof<string, unknown> | undefined;
  return chosen?.case === property ? chosen.value : undefined;
}

export function findEnumName({ values }: EnumType, value: unknown): string | undefined {
  return Object.keys(values).find((name) => values[name] === value);
}
