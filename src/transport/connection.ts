import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import type * as Grpc from '@grpc/grpc-js';
import { MAX_MESSAGE_BYTES } from '../lib/limits.js';
import { onAbort } from '../lib/on-abort.js';
import type { CallStatus } from '../rpc/handlers.js';
import { adaptSessionWindow } from '../rpc/receive-window.js';
import { Status } from '../rpc/status.js';
import { dial, type PeerSecurity } from './dial.js';
import { Link } from './link.js';
import type { MessageStream } from './stream.js';

/** grpc-js must never connect by itself, because it would skip TLS and the peer secret. */
const UNREACHABLE_TARGET = 'unix:/dev/null';
const CHANNEL_OPTIONS: Grpc.ChannelOptions = {
  // A forwarded request must not arrive twice.
  'grpc.enable_retries': 0,
  'grpc.enable_http_proxy': 0,
  'grpc.enable_channelz': 0,
  'grpc.use_local_subchannel_pool': 1,
  'grpc.max_receive_message_length': MAX_MESSAGE_BYTES,
};

const asIs = (bytes: Uint8Array): Buffer => bytes as Buffer;

/** Loads grpc-js, which a member without peers does not need. */
export const loadGrpc = (): Promise<typeof Grpc> => import('@grpc/grpc-js');

/** The error with which `PeerConnection.call` rejects. */
export class CallError extends Error {
  readonly code: Status;

  constructor({ code, message }: CallStatus) {
    super(message);
    this.code = code;
  }
}

/**
 * A connection to a peer port, on which grpc-js makes one call (docs/decisions/0061). It closes
 * when that call ends, and never reconnects.
 */
export class PeerConnection {
  /** Resolves when the call has ended. No message is delivered after that. */
  readonly ended: Promise<CallStatus>;
  readonly #client: Grpc.Client;
  readonly #link: Link;
  #session: ClientHttp2Session | null = null;
  /** Null after the end. */
  #onEnd: ((status: CallStatus) => void) | null = null;

  /** Rejects like `dial`. Aborting `signal` closes the connection. */
  static async open(url: string, security: PeerSecurity, signal: AbortSignal) {
    const connection = new PeerConnection(await loadGrpc(), await dial(url, security, signal));
    void connection.ended.then(onAbort(signal, () => connection.#fail('closed by this member')));
    return connection;
  }

  private constructor(grpc: typeof Grpc, { stream, authority }: Awaited<ReturnType<typeof dial>>) {
    this.ended = new Promise((resolve) => (this.#onEnd = resolve));
    this.#client = new grpc.Client(UNREACHABLE_TARGET, grpc.credentials.createInsecure(), {
      ...CHANNEL_OPTIONS,
      'grpc.default_authority': authority,
    });
    this.#link = new Link(stream, {
      ping: () => {
        if (this.#session?.destroyed === false) this.#session.ping(() => undefined);
      },
      onLost: (reason) => this.#fail(reason),
    });
    const connected = { socket: this.#link, secure: stream instanceof TLSSocket };
    useSocket(this.#client, connected, (session) => this.#onSession(session));
  }

  /** Opens a call with any number of messages. PeerStream limits the requests that wait. */
  stream(path: string, onMessage: (message: Buffer) => void): MessageStream {
    const call = this.#start(path, onMessage);
    return {
      send: (message) => this.#onEnd && call?.write(message),
      end: (status) => this.#end(status),
    };
  }

  /** Makes a call with one request and one reply. Rejects with CallError. */
  async call(path: string, request: Uint8Array): Promise<Buffer> {
    let reply: Buffer | undefined;
    this.#start(path, (message) => (reply = message))?.end(request);
    const status = await this.ended;
    if (status.code !== Status.OK) throw new CallError(status);
    if (reply) return reply;
    throw new CallError({ code: Status.INTERNAL, message: 'the response is missing' });
  }

  /** Returns null if the connection is already closed. */
  #start(path: string, onMessage: (message: Buffer) => void) {
    if (!this.#onEnd) return null;
    const call = this.#client.makeBidiStreamRequest(path, asIs, asIs);
    call.on('data', (message: Buffer) => {
      if (this.#onEnd) onMessage(message);
    });
    // Ignore the error event, because the status event reports the same errors.
    call.on('error', () => undefined);
    call.on('status', ({ code, details }: { code: Status; details: string }) =>
      this.#end({ code, message: details }),
    );
    return call;
  }

  #onSession(session: ClientHttp2Session): void {
    this.#session = session;
    if (session.destroyed) return;
    adaptSessionWindow(session);
    const request = session.request.bind(session);
    session.request = (...args) => {
      const stream = request(...args);
      batchWrites(stream);
      endAfterMessages(stream);
      return stream;
    };
    // grpc-js would keep the stream open, and would not report the peer's reason.
    session.once('goaway', (_code, _lastStreamId, text?: Buffer) => {
      const reason = text?.length ? text.toString('latin1') : 'the server has ended the connection';
      setImmediate(() => this.#fail(reason));
    });
  }

  #fail(message: string): void {
    this.#end({ code: Status.UNAVAILABLE, message });
  }

  #end(status: CallStatus): void {
    if (!this.#onEnd) return;
    this.#onEnd(status);
    this.#onEnd = null;
    this.#client.close();
    this.#link.destroy();
  }
}

interface Connected {
  readonly socket: Duplex;
  readonly secure: boolean;
}
type Transport = Promise<{ readonly session: ClientHttp2Session }>;

/** The private fields with which a channel opens its connections. */
interface ChannelInternals {
  readonly internalChannel: {
    readonly subchannelPool: {
      getOrCreateSubchannel(...args: unknown[]): {
        readonly connector: {
          connect(address: unknown, secureConnector: unknown, options: unknown): Transport;
          createSession(connected: Connected, address: unknown, options: unknown): Transport;
        };
      };
    };
  };
}

/**
 * Makes a client use a socket that is already connected. grpc-js has no option for this. If an
 * upgrade renames a field, all tests in which members connect fail.
 *
 * @param onSession called before the first call is sent
 */
function useSocket(
  client: Grpc.Client,
  connected: Connected,
  onSession: (session: ClientHttp2Session) => void,
): void {
  const pool = (client.getChannel() as unknown as ChannelInternals).internalChannel.subchannelPool;
  const getSubchannel = pool.getOrCreateSubchannel.bind(pool);
  let isUsed = false;
  pool.getOrCreateSubchannel = (...args) => {
    const subchannel = getSubchannel(...args);
    const { connector } = subchannel;
    connector.connect = async (address, _secureConnector, options) => {
      if (isUsed) throw new Error('the connection was closed');
      isUsed = true;
      const transport = await connector.createSession(connected, address, options);
      onSession(transport.session);
      return transport;
    };
    return subchannel;
  };
}

/**
 * grpc-js waits until a message is written before it writes the next one, which takes a turn of the
 * event loop. On a busy member, a heartbeat behind 1,000 forwarded requests would wait for seconds.
 * So this function reports each write as done at once. A failed write still ends the call, because
 * it closes the stream.
 */
function batchWrites(stream: ClientHttp2Stream): void {
  const write = stream.write.bind(stream);
  Object.assign(stream, {
    write(message: Buffer, onWritten: () => void) {
      const hasRoom = write(message);
      onWritten();
      return hasRoom;
    },
  });
}

/**
 * When a call fails, grpc-js discards the messages that it has not delivered yet. But a peer that
 * refuses this member introduces itself first, and the member may learn from that introduction that
 * its own data are outdated. So this function delays the end of the stream by one turn.
 */
function endAfterMessages(stream: ClientHttp2Stream): void {
  const emit = stream.emit.bind(stream);
  stream.emit = (event: string | symbol, ...args: unknown[]) => {
    if (event !== 'trailers' && event !== 'close') return emit(event, ...args);
    setImmediate(() => emit(event, ...args));
    return true;
  };
  // grpc-js notices a reply without a status only when both directions have ended.
  stream.once('end', () => stream.end());
}
