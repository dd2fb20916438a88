import type { Field, MessageType } from '../../src/rpc/message.js';
import type { SeededRandom } from '../../src/testing/simulation/random.js';

const MAX_DEPTH = 3;

export function randomBytes(random: SeededRandom, size: number): Buffer {
  return Buffer.from(Array.from({ length: size }, () => random.below(256)));
}

function randomValue(random: SeededRandom, field: Field, depth: number): unknown {
  const { kind } = field;
  if (field.message) return randomMessage(random, field.message, depth + 1);
  if (kind === 'string') return 'é€x'.repeat(random.below(4));
  if (kind === 'bytes') {
    const bytes = randomBytes(random, random.below(200));
    return field.isKey ? bytes.toString('latin1') : bytes;
  }
  if (kind === 'bool') return random.below(2) === 1;
  const size = 2 ** random.below(kind === 'enum' ? 2 : kind.endsWith('32') ? 31 : 48);
  const isSigned = kind === 'int64' || kind === 'int32';
  const value = random.below(size) * (isSigned && random.below(4) === 0 ? -1 : 1) + 0;
  if (!field.isBig) return value;
  const large = BigInt(value) * 1021n;
  return isSigned ? BigInt.asIntN(64, large) : BigInt.asUintN(64, large);
}

/** A message of this type with random values in most of its fields. */
export function randomMessage(
  random: SeededRandom,
  type: MessageType<unknown>,
  depth = 0,
): Record<string, unknown> {
  const message: Record<string, unknown> = {};
  for (const field of type.fields()) {
    if (random.below(3) === 0 || (field.message && depth >= MAX_DEPTH)) continue;
    if (field.oneof) {
      message[field.oneof] = { case: field.property, value: randomValue(random, field, depth) };
    } else if (field.isRepeated) {
      message[field.property] = Array.from({ length: random.below(4) }, () =>
        randomValue(random, field, depth),
      );
    } else {
      message[field.property] = randomValue(random, field, depth);
    }
  }
  return message;
}

/** The message, encoded, with random changes. */
export function damagedMessage(random: SeededRandom, type: MessageType<unknown>): Buffer {
  const bytes = type.encode(randomMessage(random, type));
  switch (random.below(5)) {
    case 0:
      return bytes.subarray(0, random.below(bytes.length + 1));
    case 1:
      return Buffer.concat([bytes, randomBytes(random, random.below(20))]);
    case 2:
    case 3:
      for (let count = bytes.length === 0 ? 0 : 1 + random.below(3); count > 0; count--) {
        bytes[random.below(bytes.length)] = random.below(256);
      }
      return bytes;
    default:
      return bytes;
  }
}
