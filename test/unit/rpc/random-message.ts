import type { Field, MessageType } from '../../../src/rpc/message.js';
import type { TestRandom } from '../../support/random.js';

const MAX_DEPTH = 6;

export function randomBytes(random: TestRandom, size: number): Buffer {
  return Buffer.from(Array.from({ length: size }, () => random.below(256)));
}

function randomScalar(random: TestRandom, field: Field): unknown {
  const { kind } = field;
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

/**
 * A message of this type with random values in most of its fields.
 *
 * @param scalar draws the value of a field that is not a message
 */
export function randomMessage<T>(
  random: TestRandom,
  type: MessageType<T>,
  scalar = randomScalar,
  depth = 0,
): T & Record<string, unknown> {
  const message: Record<string, unknown> = {};
  for (const field of type.fields()) {
    const { message: nested, oneof, property, isRepeated } = field;
    if (random.below(3) === 0 || (nested && depth >= MAX_DEPTH)) continue;
    const value = (): unknown =>
      nested ? randomMessage(random, nested, scalar, depth + 1) : scalar(random, field);
    if (!oneof) {
      message[property] = isRepeated ? Array.from({ length: random.below(4) }, value) : value();
    } else if (!message[oneof] || random.chance(0.3)) {
      message[oneof] = { case: property, value: value() };
    }
  }
  return message as T & Record<string, unknown>;
}

/** The message, encoded, with random changes. */
export function damagedMessage(random: TestRandom, type: MessageType<unknown>): Buffer {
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
