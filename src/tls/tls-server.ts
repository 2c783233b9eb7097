/** Server-side TLS helpers, including a test handshake that checks whether other nodes would accept a certificate. */

import { duplexPair } from 'node:stream';
import { connect, createServer, type SecureContext, type SecureContextOptions, type Server } from 'node:tls';

/** Makes the server use these certificates for new connections. */
export function setServerContext(server: Server, context: SecureContextOptions): void {
  server.setSecureContext(context);
  if (context.allowPartialTrustChain !== true) return;
  // tls.Server ignores `allowPartialTrustChain` (Node 22 to 26), and has no public way to supply a SecureContext for connections
  // without SNI. If a future version of Node removes the private `_sharedCreds` property, the server will require a root
  // certificate, as OpenSSL does by default.
  (server as { _sharedCreds?: SecureContext })._sharedCreds?.context.setAllowPartialTrustChain?.();
}

/**
 * Runs an in-memory handshake between two nodes that both use `context`, so that OpenSSL applies all its rules: chain, key usage, name
 * constraints and path length. Returns OpenSSL's error code, or `undefined` if each side accepts the other.
 */
export async function mutualHandshakeError(context: SecureContextOptions): Promise<string | undefined> {
  const [clientSide, serverSide] = duplexPair();
  const server = createServer({ requestCert: true, rejectUnauthorized: false });
  setServerContext(server, context);
  const client = connect({ ...context, socket: clientSide, checkServerIdentity: () => undefined });
  try {
    return await new Promise((resolve) => {
      const fail = (error: NodeJS.ErrnoException): void => resolve(error.code ?? error.message);
      client.on('error', fail);
      server.on('tlsClientError', fail);
      server.on('secureConnection', (socket) => {
        socket.on('error', fail);
        resolve(socket.authorized ? undefined : String(socket.authorizationError));
      });
      server.emit('connection', serverSide);
    });
  } finally {
    client.destroy();
    serverSide.destroy();
  }
}
