/**
 * Decides which peers may call this node, and which process counts if several greet with the same node id. A node has one stream
 * to a server. A second stream replaces the first, which is left over from a broken connection or from the process before a
 * restart.
 */

import { isSameProcess, startedBefore } from '../core/membership/store-process.ts';
import type { FrameStream } from '../env/network.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { type Admit, rejectionOf } from './hello.ts';

/** What the decision about a greeting depends on. */
export interface KnownPeersDependencies {
  /** This node's greeting. */
  readonly hello: () => Hello;
  /** Whether a node id is in the configuration. */
  readonly isMember: (nodeId: string) => boolean;
  /** See `rejectionOf`. */
  readonly admit?: Admit;
  /** Why the caller's data store must have been put back to an earlier state. `undefined`: it was not. */
  readonly setBack?: (hello: Hello) => string | undefined;
  /**
   * The process that answers at the node's address on the current connection, which may already be broken. `undefined`: none is
   * known.
   */
  readonly responding?: (node: string) => Hello | undefined;
  /** Called for every peer whose greeting was accepted. */
  readonly onHandshake?: (node: string) => void;
  /** Called for every caller whose greeting shows that it must not talk to this node. */
  readonly onMismatch?: (hello: Hello) => void;
  /** Called once for each different refusal. */
  readonly onRejected?: (rejection: { readonly node: string; readonly reason: string }) => void;
}

/** A stream over which a peer greets. */
export interface EstablishedStream extends Pick<FrameStream, 'impostor'> {
  /** Set when the greeting is accepted. */
  readonly hello: Hello | undefined;
  close(): void;
}

const rejectionsRemembered = 1_000;

/** The streams of a server, by the node that greeted on them. */
export class KnownPeers<Stream extends EstablishedStream> {
  readonly #dependencies: KnownPeersDependencies;
  readonly #counters: { accepted: number; refused: number; superseded: number };
  readonly #byNode = new Map<string, Stream>();
  /** For each node, the process that was replaced by the one that answers at the node's address. */
  readonly #displaced = new Map<string, Hello>();
  readonly #rejections = new Set<string>();

  constructor(
    dependencies: KnownPeersDependencies,
    counters: { accepted: number; refused: number; superseded: number },
  ) {
    this.#dependencies = dependencies;
    this.#counters = counters;
  }

  /** Returns the reason to refuse the caller. `undefined`: the caller was accepted. */
  sendHandshake(incoming: Stream, hello: Hello | undefined): string | undefined {
    const { hello: self, isMember, onHandshake, onMismatch, onRejected, setBack } = this.#dependencies;
    let reason = rejectionOf(hello, self(), isMember, incoming, this.#dependencies.admit);
    if (reason !== undefined && hello !== undefined && !incoming.impostor?.(hello.nodeId))
      onMismatch?.(hello);
    // The control channel tells the caller that it must stop. Here it is only prevented from handing out dots.
    if (reason === undefined && hello !== undefined) reason = setBack?.(hello);
    const earlier = hello === undefined ? undefined : this.#byNode.get(hello.nodeId);
    if (
      reason === undefined &&
      hello !== undefined &&
      earlier?.hello !== undefined &&
      this.#isOlder(hello, earlier.hello)
    ) {
      reason = `a newer process of ${hello.nodeId} is connected: two processes run with one node id`;
    }
    if (reason === undefined && hello !== undefined) {
      this.#counters.accepted++;
      this.#byNode.set(hello.nodeId, incoming);
      if (earlier !== undefined) {
        this.#counters.superseded++;
        earlier.close();
      }
      onHandshake?.(hello.nodeId);
      return undefined;
    }
    this.#counters.refused++;
    const node = hello?.nodeId ?? '';
    const key = `${node}\n${reason}`;
    if (!this.#rejections.has(key) && this.#rejections.size < rejectionsRemembered) {
      this.#rejections.add(key);
      onRejected?.({ node, reason: reason ?? '' });
    }
    return reason;
  }

  /** The stream is over. */
  closed(stream: Stream): void {
    const node = stream.hello?.nodeId;
    if (node !== undefined && this.#byNode.get(node) === stream) this.#byNode.delete(node);
  }

  /** If nothing shows which process is older, the latest connection counts. */
  #isOlder(hello: Hello, connected: Hello): boolean {
    const { nodeId } = hello;
    const responding = this.#dependencies.responding?.(nodeId);
    const responses = responding !== undefined && isSameProcess(hello, responding);
    const displaced = this.#displaced.get(nodeId);
    // Two living processes would replace each other for ever.
    if (displaced !== undefined && isSameProcess(hello, displaced) && !responses) return true;
    if (!startedBefore(hello, connected)) return false;
    // The order of two processes is certain only if they use the same store. With two stores, the clock of a machine with an
    // emptied disk may have been set back, or the old disk may be in use again. Then the process that answers at the address
    // counts.
    if (!responses || hello.replicaId === connected.replicaId) return true;
    this.#displaced.set(nodeId, connected);
    return false;
  }
}
