/** The nodes that wait to be added to the cluster, as far as this member knows. They get the cluster map, and nothing else. */

import { type ClusterMap, encodeMap, type MapMember } from '../../core/cluster-map/cluster-map.ts';
import { nodeId } from '../../core/identity.ts';
import type { BackgroundService } from '../../env/background-service.ts';
import type { FrameStream } from '../../env/network.ts';
import { WaitRequest, WaitResponse } from '../../gen/kindred/peer/v1/peer.ts';

export interface WaitingNode extends MapMember {
  /** Free bytes on the disk of its data directory. 0: not known. */
  readonly diskFree: number;
  readonly softwareVersion: string;
}

export interface WaitingNodesDependencies {
  readonly layout: {
    readonly map: ClusterMap;
    /** See `ClusterLayout`. */
    readonly locatedMap?: ClusterMap;
    onChange(listener: () => void): void;
  };
}

/** More than anybody adds at once. */
const waitingMax = 256;

export class WaitingNodes implements BackgroundService {
  readonly #layout: WaitingNodesDependencies['layout'];
  readonly #waiting = new Map<FrameStream, WaitingNode | undefined>();

  constructor({ layout }: WaitingNodesDependencies) {
    this.#layout = layout;
    layout.onChange(() => {
      for (const [stream, node] of this.#waiting) if (node !== undefined) this.#tellMap(stream);
    });
  }

  /** Sorted by id. If two nodes wait under the same name, the later one counts. */
  get list(): readonly WaitingNode[] {
    const byId = new Map<string, WaitingNode>();
    for (const node of this.#waiting.values()) if (node !== undefined) byId.set(node.id, node);
    return [...byId.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  /** Takes a `joining` stream that the network accepted. */
  accept(stream: FrameStream): void {
    if (this.#waiting.size >= waitingMax) {
      stream.close();
      return;
    }
    this.#waiting.set(stream, undefined);
    stream.onClose(() => this.#waiting.delete(stream));
    stream.onFrame((frame) => {
      let request: WaitRequest;
      try {
        request = WaitRequest.decode(frame);
      } catch {
        stream.close();
        return;
      }
      const rejection = stream.impostor?.(request.nodeId) ?? this.#rejectionOf(request);
      if (rejection !== undefined) {
        stream.send(WaitResponse.encode({ refusal: rejection, map: '' }).finish());
        stream.close();
        return;
      }
      this.#waiting.set(stream, waitingNode(request));
      this.#tellMap(stream);
    });
  }

  stop(): void {
    for (const stream of [...this.#waiting.keys()]) stream.close();
  }

  #rejectionOf({ clusterId, nodeId: id, host }: WaitRequest): string | undefined {
    const { map } = this.#layout;
    if (clusterId !== '' && clusterId !== map.clusterId)
      return `the cluster is called ${JSON.stringify(map.clusterId)}, and not ${JSON.stringify(clusterId)}`;
    return id === '' || host === '' ? 'a node that waits has to say its name and its host' : undefined;
  }

  #tellMap(stream: FrameStream): void {
    const { map, locatedMap = map } = this.#layout;
    // New addresses are recorded only from map 2 on. Map 1 is never stored, so it may differ from node to node.
    const text = encodeMap(map.number === 1 ? locatedMap : map);
    stream.send(WaitResponse.encode({ refusal: '', map: text }).finish());
  }
}

function waitingNode({ nodeId: id, clusterId, ...description }: WaitRequest): WaitingNode {
  return { id: nodeId(id), ...description };
}
