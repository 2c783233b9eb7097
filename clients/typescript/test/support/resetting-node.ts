/** A node that resets every stream with CANCEL, as a full node does when a client has stopped reading. */

import { once } from 'node:events';
import { constants, createServer, type Http2Server } from 'node:http2';
import type { AddressInfo } from 'node:net';

export class ResettingNode {
  readonly address: string;
  resets = 0;
  readonly #server: Http2Server;

  private constructor(server: Http2Server) {
    this.#server = server;
    this.address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  /** If there is a `message`, each call receives it before the reset. */
  static async start(message?: Uint8Array): Promise<ResettingNode> {
    const server = createServer();
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    const node = new ResettingNode(server);
    server.on('stream', (stream) => {
      const reset = (): void => {
        node.resets += 1;
        stream.close(constants.NGHTTP2_CANCEL);
      };
      stream.on('error', () => undefined);
      if (message === undefined) {
        reset();
        return;
      }
      stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
      stream.on('wantTrailers', reset);
      const length = Buffer.alloc(5);
      length.writeUInt32BE(message.length, 1);
      stream.end(Buffer.concat([length, message]));
    });
    return node;
  }

  /** The node's clients must already be closed. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.close();
  }
}
