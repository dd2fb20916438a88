/**
 * Encodes and decodes messages with protobufjs, because a test that read the wire with the codecs
 * of the product would share their mistakes.
 */
import protobuf from 'protobufjs';

type FieldValue = Uint8Array | string | boolean | number | bigint | Fields | readonly FieldValue[];
export interface Fields {
  readonly [name: string]: FieldValue | undefined;
}

/** All integers and enums are bigint. */
type DecodedValue = Buffer | string | boolean | bigint | Decoded | DecodedValue[];
export interface Decoded {
  [name: string]: DecodedValue;
}

export type MessageType = protobuf.Type;

function sentValue(field: protobuf.Field, value: FieldValue): unknown {
  if (Array.isArray(value)) return value.map((element: FieldValue) => sentValue(field, element));
  if (field.resolvedType instanceof protobuf.Type) {
    return sentFields(field.resolvedType, value as Fields);
  }
  if (field.type === 'bytes') return Buffer.from(value as string | Uint8Array);
  if (typeof value !== 'bigint') return value;
  // protobufjs takes 64-bit integers as decimal strings.
  return field.long ? String(value) : Number(value);
}

function sentFields(type: MessageType, fields: Fields): Record<string, unknown> {
  const sent: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fields)) {
    const field = type.fields[name];
    if (!field) throw new Error(`message ${type.name} has no field ${name}`);
    if (value !== undefined) sent[name] = sentValue(field, value);
  }
  return sent;
}

/** Encodes all fields that are not undefined, also those with the default value. */
export function encode(type: MessageType, fields: Fields): Buffer {
  return Buffer.from(type.encode(sentFields(type, fields)).finish());
}

function receivedValue(value: unknown): DecodedValue {
  if (Array.isArray(value)) return value.map(receivedValue);
  if (value instanceof protobuf.Message) return receivedFields(value);
  const isInteger = typeof value === 'number' || value instanceof protobuf.util.Long;
  return isInteger ? BigInt((value as number).toString()) : (value as DecodedValue);
}

function receivedFields(message: object): Decoded {
  return Object.fromEntries(
    Object.entries(message).map(([name, value]) => [name, receivedValue(value)]),
  );
}

/** Decodes the fields that are in `bytes`. Throws if they are not such a message. */
export function decode(type: MessageType, bytes: Buffer): Decoded {
  return receivedFields(type.decode(bytes));
}
