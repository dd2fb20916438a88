import { BufferPool } from '../lib/buffer-pool.js';
import { asError } from '../lib/errors.js';
import { Member } from '../rpc/generated/raftkv.store.js';
import { MalformedMessageError } from '../rpc/wire.js';
import { type Credentials, TRUSTED } from './auth/permissions.js';
import { asKvError, KvError, notCapable } from './errors.js';

/**
 * The kinds of commands in the log. The numbers are on disk and must never change their meaning. A
 * new kind may take any free number below 64. Higher numbers are not available, because the two
 * highest bits of the byte that holds the kind are flags. `COMMANDS` in command-table.ts describes
 * each kind.
 */
export const CommandKind = {
  put: 1,
  deleteRange: 2,
  txn: 3,
  compact: 4,
  publishMember: 5,
  leaseGrant: 6,
  leaseRevoke: 7,
  leaseExpire: 8,
  leaseCheckpoint: 9,
  auth: 32,
  alarm: 33,
  changeMember: 34,
  setTimeline: 35,
  setVoterCount: 40,
  restore: 41,
} as const;

export type CommandKind = (typeof CommandKind)[keyof typeof CommandKind];

/**
 * The version of the commands that this build understands. Raise it with each new kind, operation
 * or field of a command, and whenever the behavior of a command changes. docs/decisions/0010
 * explains the rule.
 */
export const COMMAND_VERSION = 5;

/** From this version on, a lease belongs to the user who grants it. */
export const LEASE_OWNER_VERSION = 5;

/** From this version on, the cluster records each member's zone and `--voters` option. */
export const SETTINGS_VERSION = 5;

/** From this version on, all members know the alarm DIVERGED. */
export const DIVERGED_ALARM_VERSION = 5;

/** A new cluster starts at this command version. This build cannot apply earlier commands. */
export const FIRST_COMMAND_VERSION = 4;

const KINDS: ReadonlySet<number> = new Set(Object.values(CommandKind));

/**
 * A command in the log. The proposing member recognizes its own commands by `bootId` and
 * `sequence`.
 */
export interface Command {
  readonly kind: CommandKind;
  /** A random number below 2^48 that the proposing member chooses each time it starts. */
  readonly bootId: number;
  /**
   * A sequence number below 2^53. It increases with each command that the member proposes, and is
   * reset when the member restarts.
   */
  readonly sequence: number;
  /** The encoded request as received from the client: PutRequest, DeleteRangeRequest, ... */
  readonly request: Buffer;
  /**
   * The authenticated user, or null if the caller is not authenticated. Ignored while
   * authentication is disabled.
   */
  readonly caller: Credentials | null;
}

/*
 * The layout of an encoded command. The fields marked "with credentials" are present only if bit
 * 0x80 of the first byte is set. The request follows the last field that is present.
 *
 *   offset  size  field
 *        0     1  kind; bit 0x40: the caller is TRUSTED; bit 0x80: credentials follow the sequence
 *        1     6  boot id, big-endian
 *        7     7  sequence, big-endian
 *       14     8  with credentials: revision of the auth store, big-endian
 *       22     4  with credentials: length of the user's name in bytes, big-endian; then the name
 *       14+    n  request
 */
export const COMMAND_HEADER_BYTES = 14;
const CREDENTIALS_BYTES = 12;
const TRUSTED_BIT = 0x40;
const CREDENTIALS_BIT = 0x80;

/** A command can wait for a leader, and must not keep a block of Node's shared pool meanwhile. */
const commandPool = new BufferPool();

/** @param caller if the caller is a user, `caller.revision` must not be null */
export function encodeCommand(
  kind: CommandKind,
  bootId: number,
  sequence: number,
  request: Uint8Array,
  caller: Credentials | null = null,
): Buffer {
  const isNamed = caller !== null && caller !== TRUSTED;
  const name = isNamed ? Buffer.from(caller.user) : null;
  const start = COMMAND_HEADER_BYTES + (name === null ? 0 : CREDENTIALS_BYTES + name.length);
  const bytes = commandPool.allocUnsafe(start + request.length);
  bytes.writeUInt8(
    kind | (isNamed ? CREDENTIALS_BIT : 0) | (caller === TRUSTED ? TRUSTED_BIT : 0),
    0,
  );
  bytes.writeUIntBE(bootId, 1, 6);
  // A Buffer writes at most 48 bits at once.
  bytes.writeUInt8(Math.floor(sequence / 2 ** 48), 7);
  bytes.writeUIntBE(sequence % 2 ** 48, 8, 6);
  if (name !== null) {
    bytes.writeBigUInt64BE(BigInt(caller?.revision ?? 0), COMMAND_HEADER_BYTES);
    bytes.writeUInt32BE(name.length, COMMAND_HEADER_BYTES + 8);
    bytes.set(name, COMMAND_HEADER_BYTES + CREDENTIALS_BYTES);
  }
  bytes.set(request, start);
  return bytes;
}

/**
 * Decodes a command. The `request` of the result is a view into `payload`.
 *
 * @throws KvError KV_NOT_CAPABLE when the payload is not a command that this build knows
 */
export function decodeCommand(payload: Buffer): Command {
  if (payload.length < COMMAND_HEADER_BYTES) {
    throw notCapable(`a command of ${payload.length} bytes is too short`);
  }
  const first = payload.readUInt8(0);
  const kind = readKind(payload);
  if (!KINDS.has(kind)) throw notCapable(`command kind ${kind} is unknown`);
  const named = (first & CREDENTIALS_BIT) === 0 ? null : decodeCredentials(payload);
  return {
    kind: kind as CommandKind,
    bootId: payload.readUIntBE(1, 6),
    sequence: payload.readUInt8(7) * 2 ** 48 + payload.readUIntBE(8, 6),
    request: payload.subarray(named?.end ?? COMMAND_HEADER_BYTES),
    caller: named?.caller ?? ((first & TRUSTED_BIT) === 0 ? null : TRUSTED),
  };
}

/**
 * Decodes the member data in a `publishMember` command. Returns null for any other payload,
 * including a malformed one.
 */
export function decodePublication(payload: Buffer): Member | null {
  if (readKind(payload) !== CommandKind.publishMember) return null;
  return readRequest(payload, (request) => Member.decode(request));
}

/** Calls `read` with the request of a command. Returns null if either of them is malformed. */
export function readRequest<T>(payload: Buffer, read: (request: Buffer) => T): T | null {
  try {
    return read(decodeCommand(payload).request);
  } catch (error) {
    if (asKvError(error) === null) throw error;
    return null;
  }
}

/** Whether `payload` is a membership change. Only the first byte, which holds the kind, is read. */
export function isMemberChange(payload: Buffer): boolean {
  return readKind(payload) === CommandKind.changeMember;
}

/** Returns 0 for an empty entry. The number need not be a kind that this build knows. */
export function readKind(payload: Buffer): number {
  return (payload[0] ?? 0) & ~(TRUSTED_BIT | CREDENTIALS_BIT);
}

function decodeCredentials(payload: Buffer) {
  const start = COMMAND_HEADER_BYTES + CREDENTIALS_BYTES;
  const end = payload.length < start ? Infinity : start + payload.readUInt32BE(start - 4);
  if (end > payload.length) throw notCapable('the credentials of the command are truncated');
  const revision = Number(payload.readBigUInt64BE(COMMAND_HEADER_BYTES));
  return { caller: { user: payload.toString('utf8', start, end), revision }, end };
}

/**
 * The operations of `CommandKind.auth`. The numbers are on disk and must never change their
 * meaning.
 */
export const AuthOperation = {
  enable: 1,
  disable: 2,
  /**
   * Completes a login whose password was verified. The request is the message Authenticate in
   * proto/commands.proto.
   */
  authenticate: 3,
  userAdd: 4,
  userDelete: 5,
  userChangePassword: 6,
  userGrantRole: 7,
  userRevokeRole: 8,
  roleAdd: 9,
  roleDelete: 10,
  roleGrantPermission: 11,
  roleRevokePermission: 12,
} as const;

export type AuthOperation = (typeof AuthOperation)[keyof typeof AuthOperation];

const OPERATIONS: ReadonlySet<number> = new Set(Object.values(AuthOperation));

/**
 * Encodes the request of a `CommandKind.auth` command. The first byte identifies the operation, and
 * the remaining bytes are the operation's own request.
 */
export function encodeAuthCommand(operation: AuthOperation, request: Uint8Array): Buffer {
  return Buffer.concat([Buffer.of(operation), request]);
}

/** @throws KvError KV_NOT_CAPABLE when this build knows no such operation */
export function decodeAuthCommand(bytes: Buffer) {
  const operation = bytes[0] ?? 0;
  if (!OPERATIONS.has(operation)) {
    throw notCapable(`auth operation ${operation} is unknown`);
  }
  return { operation: operation as AuthOperation, request: bytes.subarray(1) };
}

/**
 * Checks a command that the member `origin` has forwarded, before it is appended to the log. A
 * command that cannot be decoded is rejected here, because every member would ignore it.
 *
 * A member marks its own commands as TRUSTED, which exempts them from permission checks. A peer
 * must not be able to change users and roles in that way, so this function removes the TRUSTED flag
 * from an auth command. While authentication is enabled, such a change is then rejected when it is
 * applied.
 *
 * @returns the command to append
 * @throws MalformedMessageError
 */
export function admitForwardedCommand(payload: Buffer, origin: bigint): Buffer {
  let command: Command;
  let published: bigint | null = null;
  try {
    command = decodeCommand(payload);
    if (command.kind === CommandKind.auth) decodeAuthCommand(command.request);
    if (command.kind === CommandKind.publishMember) published = Member.decode(command.request).id;
  } catch (error) {
    throw new MalformedMessageError(`forwarded proposal: ${asError(error).message}`);
  }
  if (command.kind === CommandKind.changeMember) {
    throw new MalformedMessageError(
      'forwarded proposal: only the leader itself proposes membership changes',
    );
  }
  if (published !== null && published !== origin) {
    throw new MalformedMessageError(
      'forwarded proposal: a member publishes only its own name and client URLs',
    );
  }
  if (command.kind !== CommandKind.auth || command.caller !== TRUSTED) return payload;
  const withoutCaller = Buffer.from(payload);
  withoutCaller.writeUInt8(payload.readUInt8(0) & ~TRUSTED_BIT, 0);
  return withoutCaller;
}

/**
 * Decodes the command in a log entry. Returns null if the entry is empty. If this build does not
 * know the command, returns the error instead of throwing it.
 */
export function decodeEntry(payload: Buffer): Command | KvError | null {
  if (payload.length === 0) return null;
  try {
    return decodeCommand(payload);
  } catch (thrown) {
    if (thrown instanceof KvError) return thrown;
    throw thrown;
  }
}
