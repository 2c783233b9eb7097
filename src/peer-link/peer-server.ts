/** The incoming side of all links. It greets peers, and has their calls answered (`incoming-stream.ts`). */

import type { FrameStream } from '../env/network.ts';
import { incompatibility } from './compatibility.ts';
import { IncomingStream } from './incoming-stream.ts';
import { KnownPeers } from './known-peers.ts';
import type { PeerServerCounters, PeerServerDependencies, PeerServerOptions } from './served-calls.ts';

/** Accepts the data streams of peers. */
export class PeerServer {
  readonly #dependencies: PeerServerDependencies;
  readonly #options: Required<PeerServerOptions>;
  readonly #streams = new Set<IncomingStream>();
  readonly #peers: KnownPeers<IncomingStream>;
  readonly #counters: PeerServerCounters = {
    accepted: 0,
    refused: 0,
    superseded: 0,
    framesReceived: 0,
    framesSent: 0,
    calls: 0,
    overloaded: 0,
    expired: 0,
    wrongLayout: 0,
    malformedFrames: 0,
  };

  constructor(dependencies: PeerServerDependencies, options: PeerServerOptions = {}) {
    this.#dependencies = dependencies;
    this.#peers = new KnownPeers(dependencies, this.#counters);
    this.#options = {
      callsInFlightMax: 16_384,
      bytesInFlightMax: 64 * 1024 * 1024,
      frameBytesMax: 256 * 1024,
      replyBytesMax: 12 * 1024 * 1024,
      helloTimeoutMs: 3_000,
      streamsMax: 4_096,
      ...options,
    };
  }

  get counters(): Readonly<PeerServerCounters> {
    return this.#counters;
  }

  /** Calls under way, of all peers. */
  get callsInFlight(): number {
    let calls = 0;
    for (const stream of this.#streams) calls += stream.callsInFlight;
    return calls;
  }

  /** Takes a `data` stream that the network accepted. */
  accept(stream: FrameStream): void {
    if (this.#streams.size >= this.#options.streamsMax) {
      stream.close();
      return;
    }
    this.#streams.add(
      new IncomingStream(stream, this.#dependencies, this.#options, this.#counters, {
        sendHandshake: (incoming, hello) => this.#peers.sendHandshake(incoming, hello),
        closed: (incoming) => {
          this.#streams.delete(incoming);
          this.#peers.closed(incoming);
        },
      }),
    );
  }

  /** This node's greeting or the members have changed. Cuts off peers that must not talk to it any more. */
  recheck(): void {
    const own = this.#dependencies.hello();
    for (const stream of [...this.#streams]) {
      const { hello } = stream;
      if (hello === undefined) continue;
      const { isMember, admit } = this.#dependencies;
      if (
        incompatibility(hello, own) !== undefined ||
        !isMember(hello.nodeId) ||
        admit?.(hello, own) !== undefined
      )
        stream.close();
    }
  }

  /** Closes all streams. Replies that are ready are sent, but calls under way are not waited for. */
  close(): void {
    for (const stream of [...this.#streams]) stream.close();
  }
}
