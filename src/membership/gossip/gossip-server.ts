/** The answering side of gossip. It compares received digests with what this node knows. */

import { MalformedError } from '../../core/binary.ts';
import type { Env } from '../../env/env.ts';
import type { FrameStream } from '../../env/network.ts';
import type { Hello } from '../../gen/kindred/peer/v1/peer.ts';
import { type Admit, rejectionOf } from '../../peer-link/hello.ts';
import type { GossipExchange } from './gossip-exchange.ts';

/** What the answering side needs. */
export interface GossipServerDependencies {
  readonly env: Env;
  readonly exchange: GossipExchange;
  /** This node's greeting. */
  readonly hello: () => Hello;
  /** Whether a node is a member now. */
  readonly isMember: (nodeId: string) => boolean;
  /** See `rejectionOf`. */
  readonly admit?: Admit;
}

/** Bounds of the answering side. */
export interface GossipServerOptions {
  /** A peer must send its greeting within this time. Default 3 s. */
  readonly helloTimeoutMs?: number;
  /** The most streams at once, greeted or not. Default 4,096. */
  readonly streamsMax?: number;
}

/** Answers the gossip of peers. */
export class GossipServer {
  readonly #dependencies: GossipServerDependencies;
  readonly #options: Required<GossipServerOptions>;
  /** For each stream, the node that greeted on it. `undefined`: none has yet. */
  readonly #streams = new Map<FrameStream, string | undefined>();

  constructor(dependencies: GossipServerDependencies, options: GossipServerOptions = {}) {
    this.#dependencies = dependencies;
    this.#options = { helloTimeoutMs: 3_000, streamsMax: 4_096, ...options };
  }

  /** Streams that peers hold open. */
  get streams(): number {
    return this.#streams.size;
  }

  /** Takes a `gossip` stream that the network accepted. */
  accept(stream: FrameStream): void {
    if (this.#streams.size >= this.#options.streamsMax) {
      stream.close();
      return;
    }
    this.#streams.set(stream, undefined);
    let greeted = false;
    const { env, exchange, hello, isMember, admit } = this.#dependencies;
    const { counted, codec } = exchange;
    const end = (): void => {
      timer.cancel();
      this.#streams.delete(stream);
      stream.close();
    };
    const timer = env.timers.after(this.#options.helloTimeoutMs, end);
    stream.onClose(end);
    const receive = (frame: Uint8Array): void => {
      const request = codec.decodeRequest(frame);
      const isFirst = !greeted;
      const rejection = isFirst ? rejectionOf(request.hello, hello(), isMember, stream, admit) : undefined;
      if (rejection === undefined) {
        if (isFirst) this.#streams.set(stream, request.hello?.nodeId);
        greeted = true;
        timer.cancel();
        if (request.deltas !== undefined) exchange.take(request.deltas);
        if (request.digests === undefined) return;
      } else counted.refused++;
      const response = codec.encodeResponse({
        ...(isFirst && {
          hello: {
            accepted: rejection === undefined,
            refusal: rejection ?? '',
            self: hello(),
            setBack: false,
            outdated: false,
          },
        }),
        ...(rejection === undefined && request.digests !== undefined && exchange.response(request.digests)),
      });
      counted.bytesSent += response.byteLength;
      const takesMore = stream.send(response);
      // A peer that asks and does not read the answers would fill this node's memory. It can connect again.
      if (rejection !== undefined || !takesMore) end();
    };
    stream.onFrame((frame) => {
      counted.bytesReceived += frame.byteLength;
      try {
        receive(frame);
      } catch (error) {
        if (!(error instanceof MalformedError)) throw error;
        counted.malformedFrames++;
        end();
      }
    });
  }

  /** Closes the streams of nodes that are no longer members. */
  recheck(): void {
    for (const [stream, node] of [...this.#streams]) {
      if (node !== undefined && !this.#dependencies.isMember(node)) stream.close();
    }
  }

  /** Closes all streams. */
  close(): void {
    for (const stream of [...this.#streams.keys()]) stream.close();
  }
}
