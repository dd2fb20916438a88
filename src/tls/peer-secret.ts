import type { Socket } from 'node:net';
import type { Logger } from '../lib/logger.js';
import { wrappedSocket } from '../lib/private-fields.js';
import { read, send, withinTime } from '../net/handshake.js';
import {
  CLOSED_AT_ONCE,
  detectProtocol,
  START_BYTES,
  wrongAnswerReason,
} from '../net/protocols.js';
import { type Loader, OpenConnections, reloading } from './reloading.js';
import { deriveKey, KEY_ID_BYTES, type SecretKey } from './secret-key.js';

/*
 * Members that share a secret use TLS with a key derived from it (docs/decisions/0030). They select
 * the key with a plaintext greeting, which does not authenticate either end:
 *
 *   1. The caller sends HELLO and the ids of its two keys. If it has only one key, it sends that
 *      key's id twice.
 *   2. The listener answers with the id of a key that both ends have. If there is no such key, it
 *      answers with OTHER_SECRET, or with NO_SECRET if it has no secret at all.
 */

/**
 * The first bytes of the greeting. They differ from `PRI * HTTP/2.0`, the first bytes of HTTP/2.
 */
const HELLO = Buffer.from('RAFTKV/2');
const OTHER_SECRET = Buffer.from('MISMATCH');
const NO_SECRET = Buffer.from('NOSECRET');
const NOT_SUPPORTED = Buffer.from(
  'HTTP/1.1 505 HTTP Version Not Supported\r\nConnection: close\r\n\r\n' +
    'This is the peer port of raftkv. Clients use the client port.\n',
);
const WRONG_PROTOCOL = {
  TLS:
    'it uses TLS, but this port does not; use the same scheme in the peer URL of this member ' +
    'and in --listen-peer-urls',
  'HTTP/1.1':
    'it speaks HTTP/1.1, but members speak HTTP/2, so the caller is a proxy, etcd or another ' +
    'program; a proxy between members must forward TCP connections unchanged',
};
const SAME_FILE = 'give all members the same --peer-secret-file';

/**
 * A member normally has one secret. It has two while an old secret is being replaced by a new one.
 */
export type Secrets = readonly [string] | readonly [string, string];
type Keys = readonly [SecretKey, ...SecretKey[]];

/**
 * The secret that a member shares with its peers (`--peer-secret-file`). Two members can connect if
 * they have a secret in common.
 */
export class PeerSecret {
  readonly #open: OpenConnections<Keys>;

  private constructor(
    readonly keys: () => Promise<Keys>,
    /** Whether this member also communicates with peers that have no secret. */
    readonly isOptional: boolean,
    logger: Logger,
  ) {
    this.#open = new OpenConnections(keys, logger);
  }

  /** Reads the secrets from `source`. If that fails, rejects with the error of `source.read`. */
  static async open(
    source: Pick<Loader<Secrets, Keys>, 'files' | 'read'>,
    isOptional: boolean,
    logger: Logger,
  ): Promise<PeerSecret> {
    const load = await reloading(
      {
        ...source,
        reloaded: 'reloaded the peer secret',
        failed: 'cannot reload the peer secret',
        create: ([first, ...others]) => Promise.all([deriveKey(first), ...others.map(deriveKey)]),
      },
      logger,
    );
    // Concurrent handshakes share a single reload of the secrets, so the key for a new secret is
    // derived only once.
    let loading: Promise<Keys> | null = null;
    const keys = () => (loading ??= load().finally(() => (loading = null)));
    return new PeerSecret(keys, isOptional, logger);
  }

  /** Performs the caller's side of the handshake. Rejects with the reason if it fails. */
  async connect(socket: Socket): Promise<Socket> {
    const keys = await this.keys();
    const [first, second = first] = keys;
    return withinTime(socket, async () => {
      const answer = await greet(socket, Buffer.concat([HELLO, first.id, second.id]));
      const key = keys.find(({ id }) => answer.equals(id));
      if (key) return this.watch(await key.connect(socket), key);
      if (answer.equals(OTHER_SECRET)) {
        throw new Error(`the peer uses another secret; ${SAME_FILE}`);
      }
      if (!answer.equals(NO_SECRET)) {
        throw new Error(wrongAnswerReason(answer) ?? 'the peer is not a raftkv member');
      }
      if (this.isOptional) return socket;
      throw new Error('the peer has no --peer-secret-file');
    });
  }

  /**
   * Watches a connection, and closes it if the secret that it uses is removed from this member's
   * secrets.
   */
  watch(stream: Socket, { secret }: SecretKey): Socket {
    closeInnermostFirst(stream);
    this.#open.add(stream, (keys) =>
      keys.some((key) => key.secret === secret) ? null : 'its secret was removed',
    );
    return stream;
  }
}

/**
 * With an https URL, `stream` is TLS inside TLS. If the TCP socket is destroyed, Node.js closes the
 * outer layer first, and `stream` then never emits `close`. Its requests would wait forever.
 */
function closeInnermostFirst(stream: Socket): void {
  const outer = wrappedSocket(stream);
  const tcp = outer && wrappedSocket(outer);
  const destroy = () => stream.destroy();
  tcp?.prependListener('error', destroy).prependListener('close', destroy);
}

/** Sends the greeting and reads the answer. */
async function greet(socket: Socket, greeting: Buffer): Promise<Buffer> {
  try {
    await send(socket, greeting);
    return await read(socket, START_BYTES);
  } catch {
    throw new Error(socket.errored?.message ?? CLOSED_AT_ONCE);
  }
}

/**
 * Performs the listener's side of the handshake. A member without a secret calls this function too,
 * because it must answer the greeting of a caller that has one. Rejects with DisconnectedError if
 * the caller disconnects, and with an error that gives the reason if the handshake fails in another
 * way.
 */
export function acceptCaller(socket: Socket, secret: PeerSecret | null): Promise<Socket> {
  return withinTime(socket, async () => {
    const start = await read(socket, START_BYTES);
    if (start.equals(HELLO)) return answerGreeting(socket, secret);
    const protocol = detectProtocol(start);
    if (protocol === 'TLS' || protocol === 'HTTP/1.1') {
      // Send an HTTP error response. Whether the caller uses TLS or HTTP/1.1, the response tells it
      // that it has reached the wrong port.
      await send(socket, NOT_SUPPORTED);
      throw new Error(WRONG_PROTOCOL[protocol]);
    }
    if (secret?.isOptional === false) {
      throw new Error('it does not use a secret; set --peer-secret-file on that peer');
    }
    socket.unshift(start);
    return socket;
  });
}

async function answerGreeting(socket: Socket, secret: PeerSecret | null): Promise<Socket> {
  const offered = [await read(socket, KEY_ID_BYTES), await read(socket, KEY_ID_BYTES)];
  if (secret === null) {
    await send(socket, NO_SECRET);
    return socket;
  }
  const key = (await secret.keys()).find(({ id }) =>
    offered.some((offeredId) => offeredId.equals(id)),
  );
  await send(socket, key?.id ?? OTHER_SECRET);
  if (key === undefined) throw new Error(`it uses another secret; ${SAME_FILE}`);
  return secret.watch(await key.accept(socket), key);
}
