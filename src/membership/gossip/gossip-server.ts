/** The accepting side of gossip. It compares received digests with this node's state. */

import { MalformedError } from '../../core/binary.ts';
import type { FrameStream } from '../../env/network.ts';
import { Acceptor, type AcceptorDependencies, type AcceptorOptions } from '../../peer-link/acceptor.ts';
import { decodeRequest, encodeResponse, type ResponseFrame } from './gossip-codec.ts';
import type { GossipExchange } from './gossip-exchange.ts';

export class GossipServer {
  readonly acceptor: Acceptor;
  readonly #exchange: GossipExchange;

  constructor(deps: AcceptorDependencies & { readonly exchange: GossipExchange }, options?: AcceptorOptions) {
    this.acceptor = new Acceptor(deps, options);
    this.#exchange = deps.exchange;
  }

  accept(stream: FrameStream): void {
    if (!this.acceptor.accept(stream)) return;
    const { counted } = this.#exchange;
    stream.onFrame((frame) => {
      counted.bytesReceived += frame.byteLength;
      try {
        this.#receive(stream, frame);
      } catch (error) {
        if (!(error instanceof MalformedError)) throw error;
        counted.malformedFrames++;
        this.acceptor.close(stream);
      }
    });
  }

  #receive(stream: FrameStream, frame: Uint8Array): void {
    const exchange = this.#exchange;
    const { hello, deltas, digests } = decodeRequest(frame);
    const isFirst = this.acceptor.callerOn(stream) === undefined;
    const reply = isFirst ? this.acceptor.handshake(stream, hello) : undefined;
    if (reply?.accepted === false) {
      exchange.counted.rejected++;
      this.#send(stream, { hello: reply });
      this.acceptor.close(stream);
      return;
    }
    if (deltas !== undefined) exchange.take(deltas);
    if (digests === undefined) return;
    // Disconnect a peer that isn't reading. Otherwise, unsent responses would fill this node's memory. The peer can reconnect.
    if (!this.#send(stream, { hello: reply, ...exchange.response(digests) })) this.acceptor.close(stream);
  }

  #send(stream: FrameStream, response: ResponseFrame): boolean {
    const frame = encodeResponse(response);
    this.#exchange.counted.bytesSent += frame.byteLength;
    return stream.send(frame);
  }
}
