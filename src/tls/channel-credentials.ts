import { CallCredentials, ChannelCredentials } from '@grpc/grpc-js';
import { asError } from '../lib/errors.js';
import { type HandshakeTls, secureConnection } from './client-handshake.js';

type Connector = ReturnType<ChannelCredentials['_createSecureConnector']>;

/** The TLS options of one grpc-js channel. */
export interface ChannelTls extends HandshakeTls {
  /** Called with the reason of each failed handshake. */
  readonly onRefused?: (reason: string) => void;
}

/** Credentials for grpc-js that use the current certificates for each handshake. */
export class TlsChannelCredentials extends ChannelCredentials {
  constructor(private readonly tls: ChannelTls) {
    super();
  }

  override _isSecure(): boolean {
    return true;
  }

  override _equals(other: ChannelCredentials): boolean {
    return this === other;
  }

  override _createSecureConnector(
    _target: unknown,
    _options: unknown,
    callCredentials = CallCredentials.createEmpty(),
  ): Connector {
    return {
      connect: async (socket) => {
        try {
          return { socket: await secureConnection(socket, this.tls), secure: true };
        } catch (thrown) {
          this.tls.onRefused?.(asError(thrown).message);
          throw thrown;
        }
      },
      waitForReady: () => Promise.resolve(),
      getCallCredentials: () => callCredentials,
      destroy: () => undefined,
    };
  }
}
