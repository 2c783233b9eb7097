/** TLS for calls through grpc-js. */

import { CallCredentials, ChannelCredentials, type ChannelOptions, type experimental } from '@grpc/grpc-js';
import { type ClientTls, secureFailureText, secureSocket } from './secure-socket.ts';

/**
 * Opens connections with the same TLS code as all other commands. The credentials of grpc-js send an IP address as the server name, which
 * is an error from Node 25 on.
 */
class SecureSocketCredentials extends ChannelCredentials {
  readonly #tls: ClientTls;

  constructor(tls: ClientTls) {
    super();
    this.#tls = tls;
  }

  _isSecure(): boolean {
    return true;
  }

  _equals(other: ChannelCredentials): boolean {
    return other === this;
  }

  _createSecureConnector(
    target: experimental.GrpcUri,
    options: ChannelOptions,
  ): experimental.SecureConnector {
    // If there is an HTTP proxy, `target` is the proxy.
    const endpoint = options['grpc.http_connect_target']?.replace(/^dns:/, '') ?? target.path;
    return {
      connect: (socket) =>
        new Promise((resolve, reject) => {
          const secured = secureSocket(socket, endpoint, this.#tls);
          secured.once('secureConnect', () => resolve({ socket: secured, secure: true }));
          secured.on('error', (cause) => {
            const text = secureFailureText(cause, endpoint);
            reject(text === undefined ? cause : new Error(text, { cause }));
          });
        }),
      waitForReady: async () => {},
      getCallCredentials: () => CallCredentials.createEmpty(),
      destroy: () => {},
    };
  }
}

export function credentialsOf(tls: ClientTls): ChannelCredentials {
  return new SecureSocketCredentials(tls);
}
