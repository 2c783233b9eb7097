/**
 * The accepting side of the data and background channels. `incoming-stream.ts` serves the calls on each stream. Each peer has one
 * stream per server. A new stream replaces the old one, which is left over from a broken connection or a previous process.
 */

import { isSameProcess, startedBefore } from '../core/store-process.ts';
import type { FrameStream } from '../env/network.ts';
import type { Hello, HelloReply } from '../gen/kindred/peer/v1/peer.ts';
import { Acceptor } from './acceptor.ts';
import { incompatibility } from './compatibility.ts';
import { firstOccurrences, type Rejection } from './hello.ts';
import { IncomingStream } from './incoming-stream.ts';
import {
  initialCounters,
  type PeerServerDependencies,
  type PeerServerOptions,
  type ServingLimits,
} from './served-calls.ts';

export class PeerServer {
  readonly counters: typeof initialCounters = { ...initialCounters };
  readonly #deps: PeerServerDependencies;
  readonly #limits: ServingLimits;
  readonly #acceptor: Acceptor;
  /** The streams that have completed the handshake, by node ID. */
  readonly #byNode = new Map<string, IncomingStream>();
  /**
   * For each node, the last process that was disconnected in favor of the process that responds to
   * heartbeats.
   */
  readonly #displaced = new Map<string, Hello>();
  readonly #isNewRejection = firstOccurrences(1_000);

  constructor(deps: PeerServerDependencies, options: PeerServerOptions = {}) {
    this.#deps = deps;
    this.#acceptor = new Acceptor(deps, options);
    this.#limits = {
      callsInFlightMax: 16_384,
      bytesInFlightMax: 64 * 1024 * 1024,
      frameBytesMax: 256 * 1024,
      replyBytesMax: 12 * 1024 * 1024,
      ...options,
    };
  }

  /** The number of calls in flight from all peers. */
  get callsInFlight(): number {
    let calls = 0;
    for (const incoming of this.#byNode.values()) calls += incoming.callsInFlight;
    return calls;
  }

  /** Returns the handshake of the process whose stream is open. */
  callerOf(node: string): Hello | undefined {
    return this.#byNode.get(node)?.caller;
  }

  /** Changes the size limits of all streams, including those that are open. */
  resize(limits: Partial<ServingLimits>): void {
    Object.assign(this.#limits, limits);
  }

  accept(stream: FrameStream, channel: 'data' | 'background' = 'data'): void {
    if (!this.#acceptor.accept(stream)) return;
    const incoming: IncomingStream = new IncomingStream(stream, this.#deps, this.#limits, this.counters, {
      isBackground: channel === 'background',
      handshake: (hello) => this.#handshake(stream, incoming, hello),
      closed: () => {
        this.#acceptor.close(stream);
        const node = incoming.caller?.nodeId;
        if (node !== undefined && this.#byNode.get(node) === incoming) this.#byNode.delete(node);
      },
    });
  }

  /** Disconnects the peers that have become incompatible after a change to this node's handshake or to the membership. */
  recheck(): void {
    const { hello, isMember, admit } = this.#deps;
    const own = hello();
    for (const incoming of [...this.#byNode.values()]) {
      const { caller } = incoming;
      if (caller === undefined) continue;
      if (
        incompatibility(caller, own) !== undefined ||
        !isMember(caller.nodeId) ||
        admit?.(caller, own) !== undefined
      )
        incoming.close();
    }
  }

  /** Closes all streams. Sends the replies that are ready, but doesn't wait for calls in flight. */
  close(): void {
    for (const incoming of [...this.#byNode.values()]) incoming.close();
    this.#acceptor.closeAll();
  }

  #handshake(stream: FrameStream, incoming: IncomingStream, hello: Hello | undefined): HelloReply {
    const reply = this.#acceptor.handshake(stream, hello, (caller) => this.#check(caller));
    const node = hello?.nodeId ?? '';
    if (!reply.accepted) {
      if (this.#isNewRejection(`${node}\n${reply.refusal}`))
        this.#deps.onRejected?.({ node, reason: reply.refusal });
      return reply;
    }
    const earlier = this.#byNode.get(node);
    this.#byNode.set(node, incoming);
    this.counters.accepted++;
    if (earlier !== undefined) {
      this.counters.superseded++;
      earlier.close();
    }
    this.#deps.onHandshake?.(node, hello as Hello, stream.addresses);
    return reply;
  }

  #check(caller: Hello): Rejection | undefined {
    const rejection = this.#deps.checkStore?.(caller);
    if (rejection !== undefined) return { refusal: rejection };
    const connected = this.#byNode.get(caller.nodeId)?.caller;
    if (connected === undefined || !this.#isOlder(caller, connected)) return undefined;
    return {
      refusal: `a newer process of ${caller.nodeId} is connected: two processes are running with the same node ID`,
    };
  }

  /** Returns true if the caller started before the connected process and must be rejected. If in doubt, the caller is accepted. */
  #isOlder(hello: Hello, connected: Hello): boolean {
    const { nodeId } = hello;
    const responding = this.#deps.responding?.(nodeId);
    const isResponding = responding !== undefined && isSameProcess(hello, responding);
    const displaced = this.#displaced.get(nodeId);
    // Keep rejecting a process that has been replaced. Otherwise, two live processes would keep disconnecting each other.
    if (displaced !== undefined && isSameProcess(hello, displaced) && !isResponding) return true;
    if (!startedBefore(hello, connected)) return false;
    // The caller appears to have started earlier, but that is certain only if both processes use the same store. If the stores
    // differ, the clock may have moved backward after a disk wipe, or the node may have gone back to its old disk. In that case,
    // accept the caller if it is the process that answers this node's heartbeats.
    if (!isResponding || hello.replicaId === connected.replicaId) return true;
    this.#displaced.set(nodeId, connected);
    return false;
  }
}
