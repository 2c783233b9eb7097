/** Mutual TLS for peer links. Each side presents a certificate that names its node and is issued by one of the cluster's CAs. */

import { createServer, isIP } from 'node:net';
import { connect } from 'node:tls';
import type { Certificates } from '../tls/certificates.ts';
import { callerAt } from '../tls/connection-caller.ts';
import { callerOf } from '../tls/core/caller.ts';
import { type NodeNameOptions, nodeNameProblem } from '../tls/core/node-name.ts';
import type { Gate } from '../tls/gate.ts';
import { type PeerAddress, type PeerSockets, tcpSockets } from './peer-sockets.ts';

export interface SecureSocketsDependencies {
  readonly certificates: Certificates;
  readonly gate: Pick<Gate, 'admit'>;
  /** Returns the member at this address, or `undefined` if it isn't known yet. */
  readonly nodeAt: (address: PeerAddress) => string | undefined;
}

export interface SecureSocketsOptions {
  readonly names: NodeNameOptions;
  /** True if outgoing connections use TLS. Incoming connections are controlled by the peer port's `Gate`. */
  readonly connectsSecurely: boolean;
}

export function secureSockets(
  { certificates, gate, nodeAt }: SecureSocketsDependencies,
  { names, connectsSecurely }: SecureSocketsOptions,
): PeerSockets {
  const connectSecurely: PeerSockets['connect'] = (address) => {
    const { host, port } = address;
    const socket = connect({
      ...certificates.current.context,
      host,
      port,
      // RFC 6066 doesn't allow IP addresses here.
      servername: isIP(host) === 0 ? host : '',
      ALPNProtocols: ['h2'],
      // Verify the node name instead of the host name, because a client on the same host could have a certificate for that host.
      checkServerIdentity: (_host, { subject, subjectaltname }) => {
        const caller = callerOf(String(subject?.CN ?? ''), subjectaltname);
        const problem = nodeNameProblem(caller, nodeAt(address), names);
        return problem === undefined ? undefined : new Error(problem);
      },
    });
    return socket.setNoDelay();
  };
  return {
    connect: connectsSecurely ? connectSecurely : tcpSockets.connect,
    createServer: (accept) =>
      createServer({ noDelay: true }, (socket) => {
        socket.on('error', () => socket.destroy());
        gate.admit(socket, accept);
      }),
    impostor(socket, id) {
      const caller = callerAt({ socket });
      // `caller` is undefined for a plaintext connection, which has no certificate to check.
      return caller === undefined ? undefined : nodeNameProblem(caller, id, names);
    },
  };
}
