/** A value in DER (ITU-T X.690). */
export interface DerValue {
  readonly tag: number;
  readonly content: Buffer;
}

export const Tag = {
  BOOLEAN: 0x01,
  INTEGER: 0x02,
  BIT_STRING: 0x03,
  OCTET_STRING: 0x04,
  NULL: 0x05,
  OID: 0x06,
  UTF8_STRING: 0x0c,
  UTC_TIME: 0x17,
  GENERALIZED_TIME: 0x18,
  BMP_STRING: 0x1e,
  SEQUENCE: 0x30,
  SET: 0x31,
} as const;

/**
 * Splits `bytes` into DER values.
 * @throws RangeError if a value is incomplete or is not valid DER
 */
export function readDer(bytes: Buffer): DerValue[] {
  const values: DerValue[] = [];
  let at = 0;
  while (at < bytes.length) {
    const tag = bytes.readUInt8(at);
    let length = bytes.readUInt8(at + 1);
    at += 2;
    if (length === 0x80) throw new RangeError('a DER value has an indefinite length');
    if (length > 0x80) {
      const lengthBytes = length - 0x80;
      if (lengthBytes > 4) throw new RangeError('a DER length has more than four bytes');
      length = bytes.readUIntBE(at, lengthBytes);
      at += lengthBytes;
    }
    if (at + length > bytes.length) throw new RangeError('a DER value is truncated');
    values.push({ tag, content: bytes.subarray(at, at + length) });
    at += length;
  }
  return values;
}

export function der(tag: number, ...content: readonly Buffer[]): Buffer {
  const body = Buffer.concat(content);
  if (body.length < 0x80) return Buffer.concat([Buffer.of(tag, body.length), body]);
  const length = Buffer.alloc(4);
  length.writeUInt32BE(body.length);
  const bytes = length.subarray(length.findIndex((byte) => byte !== 0));
  return Buffer.concat([Buffer.of(tag, 0x80 + bytes.length), bytes, body]);
}

/** Encodes an object identifier such as `1.2.840.113549`. */
export function derOid(dotted: string): Buffer {
  const [first = 0, second = 0, ...rest] = dotted.split('.').map(Number);
  const bytes = [first * 40 + second];
  for (const arc of rest) {
    const digits = [arc & 0x7f];
    for (let more = arc >>> 7; more > 0; more >>>= 7) digits.unshift((more & 0x7f) | 0x80);
    bytes.push(...digits);
  }
  return der(Tag.OID, Buffer.from(bytes));
}

/** Encodes an unsigned integer of any size. */
export function derInteger(bytes: Buffer): Buffer {
  const start = bytes.findIndex((byte) => byte !== 0);
  const shortest = start < 0 ? Buffer.alloc(1) : bytes.subarray(start);
  const isNegative = ((shortest[0] ?? 0) & 0x80) !== 0;
  return der(Tag.INTEGER, isNegative ? Buffer.concat([Buffer.alloc(1), shortest]) : shortest);
}

/**
 * Encodes a time given in milliseconds since 1970. Uses UTCTime through 2049 and GeneralizedTime
 * afterwards, as RFC 5280 requires.
 */
export function derTime(ms: number): Buffer {
  const digits = new Date(ms).toISOString().replaceAll(/[-:T]|\.\d+/g, '');
  if (digits < '2050') return der(Tag.UTC_TIME, Buffer.from(digits.slice(2)));
  return der(Tag.GENERALIZED_TIME, Buffer.from(digits));
}
