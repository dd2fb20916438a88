import { CallCredentials, ChannelCredentials } from '@grpc/grpc-js';
import { type HandshakeTls, secureConnection } from './client-handshake.js';

type Connector = ReturnType<ChannelCredentials['_createSecureConnector']>;

/** Credentials for grpc-js that use the current certificates for each handshake. */
export class TlsChannelCredentials extends ChannelCredentials {
  constructor(private readonly tls: HandshakeTls) {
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
      connect: async (socket) => ({
        socket: await secureConnection(socket, this.tls),
        secure: true,
      }),
      waitForReady: () => Promise.resolve(),
      getCallCredentials: () => callCredentials,
      destroy: () => undefined,
    };
  }
}
