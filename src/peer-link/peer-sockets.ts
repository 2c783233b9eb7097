/**
 * The connections on which the links between nodes are built. They can be replaced, for example by TLS, without changes above
 * them.
 */

import { connect, createServer, type Server, type Socket } from 'node:net';

export interface PeerAddress {
  readonly host: string;
  readonly port: number;
  /** The member that is expected at the address, if the caller knows it. */
  readonly node?: string;
}

export interface PeerSockets {
  /** Begins to connect. What is written before that succeeds is sent afterwards. */
  connect(address: PeerAddress): Socket;
  /** `accept` is called for each connection that can be used. If it has a `problem`, only that may be sent on it. */
  createServer(accept: (socket: Socket, problem?: string) => void): Server;
  /**
   * Why the other end of an accepted connection cannot be the node `id`, according to its certificate. `undefined`: it can be.
   */
  impostor?(socket: Socket, id: string): string | undefined;
}

/** TCP without encryption. */
export const tcpSockets: PeerSockets = {
  connect: ({ host, port }) => connect({ host, port, noDelay: true }),
  createServer: (accept) => createServer({ noDelay: true }, (socket) => accept(socket)),
};
