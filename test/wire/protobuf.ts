/**
 * Encodes and decodes messages with protobufjs: a test that read the wire with the codecs of the
 * product would share their mistakes.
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

export const MessageType = protobuf.Type;
export type MessageType = protobuf.Type;

const isLong = ({ type }: protobuf.Field): boolean => type.endsWith('64');

function sentValue(field: protobuf.Field, value: FieldValue): unknown {
  if (Array.isArray(value)) return value.map((one: FieldValue) => sentValue(field, one));
  if (field.resolvedType instanceof protobuf.Type) {
    return sentFields(field.resolvedType, value as Fields);
  }
  if (field.type === 'bytes') return Buffer.from(value as string | Uint8Array);
  if (typeof value !== 'bigint') return value;
  return isLong(field)
    ? { low: Number(value & 0xffff_ffffn), high: Number((value >> 32n) & 0xffff_ffffn) }
    : Number(value);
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

function receivedValue(field: protobuf.Field, value: unknown): DecodedValue {
  if (Array.isArray(value)) return value.map((one) => receivedValue(field, one));
  if (field.resolvedType instanceof protobuf.Type) {
    return receivedFields(field.resolvedType, value as object);
  }
  if (!isLong(field)) return typeof value === 'number' ? BigInt(value) : (value as DecodedValue);
  const { low, high } = value as { readonly low: number; readonly high: number };
  const bits = (BigInt(high) << 32n) | BigInt(low >>> 0);
  return field.type === 'int64' ? bits : BigInt.asUintN(64, bits);
}

function receivedFields(type: MessageType, message: object): Decoded {
  return Object.fromEntries(
    Object.entries(message).map(([name, value]) => [
      name,
      receivedValue(type.fields[name] as protobuf.Field, value),
    ]),
  );
}

/** Decodes the fields that are in `bytes`. Throws when it is no such message. */
export function decode(type: MessageType, bytes: Buffer): Decoded {
  return receivedFields(type, type.decode(bytes));
}
