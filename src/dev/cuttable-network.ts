/**
 * The node's side of `cut` and `heal` in `kindred dev`. Every peer stream is dialed by one of its two nodes, so dropping frames in
 * both directions on the dialing side silences all traffic between a pair, including heartbeats and gossip.
 */

import { type FrameStream, type Listener, type Network, NetworkError } from '../env/network.ts';
import type { DiskMessage } from '../server/slow-disk.ts';

/** The IPC message that describes a node's links. Each message replaces the previous one, and the node echoes it. */
export interface LinksMessage {
  readonly sequence: number;
  /** The peer ports of the nodes that this node can't reach. */
  readonly cutPorts: readonly number[];
  /**
   * Maps the peer port of each node in another region to the port of its proxy. Unlike the `peers.routes`
   * setting, this table also covers nodes that are added while this node runs.
   */
  readonly routes?: Readonly<Record<number, number>>;
}

/** The state of one node's links to its peers. */
export class PeerLinks {
  #cutPorts: ReadonlySet<number> = new Set();
  #routes: Readonly<Record<number, number>> = {};
  /** The streams that have lost a frame. */
  readonly #broken = new Set<CuttableStream>();

  update({ cutPorts, routes = {} }: LinksMessage): void {
    this.#routes = routes;
    this.#cutPorts = new Set(cutPorts);
    // A stream must deliver all frames in order, so one that has lost a frame can't resume.
    for (const stream of this.#broken) if (!this.#cutPorts.has(stream.port)) stream.reset();
  }

  wrap(network: Network): Network {
    return {
      listen: (address, accept): Promise<Listener> => network.listen(address, accept),
      dial: (address, channel): FrameStream => {
        const isCut = (): boolean => this.#cutPorts.has(address.port);
        const port = this.#routes[address.port] ?? address.port;
        // Don't connect during a cut, because a refused connection would reveal that the peer is down.
        const inner = isCut() ? undefined : network.dial({ ...address, port }, channel);
        return new CuttableStream({ inner, port: address.port, isCut, broken: this.#broken });
      },
    };
  }
}

/**
 * Applies the link updates that the parent process sends. Resolves after the first update, so that a node
 * that starts during a cut never reaches the other side.
 */
export function linksFromParent(): Promise<{ readonly wrapNetwork: (network: Network) => Network }> {
  const links = new PeerLinks();
  const overrides = { wrapNetwork: (network: Network): Network => links.wrap(network) };
  return new Promise((resolve) => {
    process.on('message', (message: LinksMessage | DiskMessage) => {
      if (!('cutPorts' in message)) return;
      links.update(message);
      // If the parent is gone, the node stops because of `--exit-with-parent`.
      process.send?.(message, () => {});
      resolve(overrides);
    });
    process.once('disconnect', () => resolve(overrides));
    if (!process.connected) resolve(overrides);
  });
}

interface StreamParts {
  readonly inner: FrameStream | undefined;
  readonly port: number;
  readonly isCut: () => boolean;
  readonly broken: Set<CuttableStream>;
}

class CuttableStream implements FrameStream {
  readonly port: number;
  readonly #parts: StreamParts;
  #hasLostFrame = false;
  #end: { readonly error: NetworkError | undefined } | undefined;
  #onClose: ((error: NetworkError | undefined) => void) | undefined;

  constructor(parts: StreamParts) {
    this.#parts = parts;
    this.port = parts.port;
    if (parts.inner === undefined) this.#passes();
    parts.inner?.onClose((error) => {
      if (this.#passes()) this.#finish(error);
    });
  }

  send(frame: Uint8Array): boolean {
    return !this.#passes() || this.#parts.inner?.send(frame) === true;
  }

  onFrame(listener: (frame: Uint8Array) => void): void {
    this.#parts.inner?.onFrame((frame) => {
      if (this.#passes()) listener(frame);
    });
  }

  onDrain(listener: () => void): void {
    this.#parts.inner?.onDrain(listener);
  }

  onClose(listener: (error: NetworkError | undefined) => void): void {
    this.#onClose = listener;
    const end = this.#end;
    if (end !== undefined) queueMicrotask(() => listener(end.error));
  }

  close(): void {
    this.#parts.inner?.close();
    if (!this.#passes()) this.#finish(undefined);
  }

  reset(): void {
    const { inner } = this.#parts;
    inner?.close();
    this.#finish(new NetworkError(inner === undefined ? 'unreachable' : 'reset', 'the network was cut'));
  }

  /**
   * Returns true if the next frame can be delivered. Once one frame has been dropped, all later frames are
   * dropped too.
   */
  #passes(): boolean {
    if (!this.#hasLostFrame && this.#end === undefined && this.#parts.isCut()) {
      this.#hasLostFrame = true;
      this.#parts.broken.add(this);
    }
    return !this.#hasLostFrame;
  }

  #finish(error: NetworkError | undefined): void {
    if (this.#end !== undefined) return;
    this.#end = { error };
    this.#parts.broken.delete(this);
    const listener = this.#onClose;
    if (listener !== undefined) queueMicrotask(() => listener(error));
  }
}
