import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { formatId } from '../lib/ids.js';
import { ask, DisconnectedError, read, send } from '../net/handshake.js';
import { START_BYTES, wrongAnswerReason } from '../net/protocols.js';

/*
 * How release 0.2.0 proves the secret, for rolling upgrades from it (docs/decisions/0030):
 *
 *   caller    LEGACY_HELLO, cluster id, id of the caller, id of the listener, nonce
 *   listener  nonce
 *   caller    HMAC-SHA-256 of 'caller' and of everything above
 *   listener  HMAC-SHA-256 of 'listener' and of everything above
 *
 * What follows is not protected, so a relay can take the connection over. Two rules confine that:
 *
 * 1. The nonce of this build's listener begins with KNOWS_TLS, and its caller answers no such
 *    nonce. So a proof succeeds only if a process of 0.2.0 with the secret takes part.
 * 2. A member neither sends nor accepts proofs once its cluster has TLS_VERSION.
 */

/** The first command version whose builds all use TLS with a secret. */
const TLS_VERSION = 5;

export const LEGACY_HELLO = Buffer.from('RAFTKV/1');
const KNOWS_TLS = Buffer.from('KNOWSTLS');
const ID_BYTES = 8;
/** The size of a nonce and of a proof. */
const VALUE_BYTES = 32;
/** The nonce of a listener that has no secret. */
const NO_SECRET = Buffer.alloc(VALUE_BYTES);

export interface OwnIds {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/** Null on a connection that only describes the cluster. */
export type ConnectionIds = (OwnIds & { readonly peerId: bigint }) | null;

/** Whether the cluster may still have members of 0.2.0. Once it has none, that is final. */
export class Upgrade {
  #isComplete = false;
  #commandVersion = (): number => 0;

  get isComplete(): boolean {
    return (this.#isComplete ||= this.#commandVersion() >= TLS_VERSION);
  }

  /** Sets where the command version of the cluster is read from now on. */
  follow(commandVersion: () => number): void {
    if (!this.isComplete) this.#commandVersion = commandVersion;
  }
}

/** The caller's side. Resolves to false if the listener has no secret. Rejects with the reason. */
export async function proveToListener(
  socket: Socket,
  secret: string,
  ids: ConnectionIds,
): Promise<boolean> {
  const idBytes = Buffer.alloc(3 * ID_BYTES);
  const named = ids ? [ids.clusterId, ids.memberId, ids.peerId] : [];
  named.forEach((id, place) => idBytes.writeBigUInt64BE(id, place * ID_BYTES));
  const hello = Buffer.concat([LEGACY_HELLO, idBytes, randomBytes(VALUE_BYTES)]);
  const start = await ask(socket, hello);
  const reason = start.equals(KNOWS_TLS)
    ? 'the peer uses TLS, but the attempt was interrupted'
    : wrongAnswerReason(start);
  if (reason !== null) throw new Error(reason);
  const nonce = Buffer.concat([start, await read(socket, VALUE_BYTES - START_BYTES)]);
  if (nonce.equals(NO_SECRET)) return false;
  const proof = proofsFor(socket, hello, nonce);
  await send(socket, proof(secret, 'caller'));
  const answer = await read(socket, VALUE_BYTES).catch(() => null);
  if (answer && timingSafeEqual(answer, proof(secret, 'listener'))) return true;
  throw new Error('the peer does not accept the secret in --peer-secret-file, see its log');
}

/**
 * The listener's side, after LEGACY_HELLO. Resolves to the secret that the caller has proved, if
 * there are any. A proof without ids permits only a description of the cluster.
 */
export async function verifyCaller<S extends { readonly secret: string }>(
  socket: Socket,
  secrets: readonly S[],
  own: OwnIds,
): Promise<{ readonly used?: S; readonly isDescribeOnly: boolean }> {
  const rest = await read(socket, 3 * ID_BYTES + VALUE_BYTES);
  const [clusterId, to] = [rest.readBigUInt64BE(0), rest.readBigUInt64BE(2 * ID_BYTES)];
  const isDescribeOnly = clusterId === 0n && to === 0n;
  if (secrets.length === 0) {
    await send(socket, NO_SECRET);
    return { isDescribeOnly };
  }
  if (!isDescribeOnly && (clusterId !== own.clusterId || to !== own.memberId)) {
    const reason = `it calls member ${formatId(to)} of cluster ${formatId(clusterId)}`;
    throw own.memberId === 0n ? new DisconnectedError(reason) : new Error(reason);
  }
  const nonce = Buffer.concat([KNOWS_TLS, randomBytes(VALUE_BYTES - KNOWS_TLS.length)]);
  await send(socket, nonce);
  const proof = proofsFor(socket, Buffer.concat([LEGACY_HELLO, rest]), nonce);
  const answer = await read(socket, VALUE_BYTES);
  const used = secrets.find(({ secret }) => timingSafeEqual(answer, proof(secret, 'caller')));
  if (used === undefined) throw new Error('it runs release 0.2.0 with another secret');
  await send(socket, proof(used.secret, 'listener'));
  return { used, isDescribeOnly };
}

/** With an https URL, proofs also contain a value of the TLS session (RFC 5705). */
function proofsFor(socket: Socket, hello: Buffer, nonce: Buffer) {
  const none = Buffer.alloc(0);
  const session =
    socket instanceof TLSSocket
      ? socket.exportKeyingMaterial(VALUE_BYTES, 'EXPORTER-raftkv-peer-secret', none)
      : none;
  const transcript = Buffer.concat([hello, nonce, session]);
  return (secret: string, side: 'caller' | 'listener'): Buffer =>
    createHmac('sha256', secret).update(side).update(transcript).digest();
}
