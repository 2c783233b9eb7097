/** Tracks the nodes that have sent this member a join request. Until they are added, they receive only the cluster map. */

import type { NodeContext } from '../../context/node-context.ts';
import { encodeMap, type MapMember, targetOf } from '../../core/cluster-map/cluster-map.ts';
import { nodeId } from '../../core/identity.ts';
import { shardId, shardsMax } from '../../core/layout/machines.ts';
import type { BackgroundService } from '../../env/background-service.ts';
import type { FrameStream } from '../../env/network.ts';
import { WaitRequest, WaitResponse } from '../../gen/kindred/peer/v1/peer.ts';

export interface WaitingNode extends MapMember {
  /** The free bytes on the node's data disk, or 0 if unknown. */
  readonly diskFree: number;
  readonly softwareVersion: string;
}

/** The maximum number of waiting nodes. This is far more than an operator would add at once. */
const waitingMax = 256;

export class WaitingNodes implements BackgroundService {
  readonly #layout: NodeContext['layout'];
  readonly #waiting = new Map<FrameStream, WaitingNode | undefined>();

  constructor({ layout }: Pick<NodeContext, 'layout'>) {
    this.#layout = layout;
    layout.onChange(() => {
      for (const [stream, node] of this.#waiting) if (node !== undefined) this.#tellMap(stream);
    });
  }

  /** The waiting nodes, sorted by ID. If two have the same ID, only the one that registered last is listed. */
  get list(): readonly WaitingNode[] {
    const byId = new Map<string, WaitingNode>();
    for (const node of this.#waiting.values()) if (node !== undefined) byId.set(node.id, node);
    // A node that has been added keeps its stream open until it has acted on the new map.
    for (const { id, host, peerPort } of targetOf(this.#layout.map).members) {
      const node = byId.get(id);
      if (node?.host === host && node.peerPort === peerPort) byId.delete(id);
    }
    return [...byId.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  /** Handles an incoming `joining` stream. */
  accept(stream: FrameStream): void {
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
      // Don't count streams that haven't sent a request, because idle streams could then keep a node from
      // joining. The network layer limits those streams.
      const others = [...this.#waiting].filter(([other, node]) => other !== stream && node !== undefined);
      if (others.length >= waitingMax) {
        stream.close();
        return;
      }
      stream.trust?.();
      this.#waiting.set(stream, waitingNode(request));
      this.#tellMap(stream);
    });
  }

  stop(): void {
    for (const stream of [...this.#waiting.keys()]) stream.close();
  }

  #rejectionOf({ clusterId, nodeId: id, host, machine, shards = 0 }: WaitRequest): string | undefined {
    const { map } = this.#layout;
    if (clusterId !== '' && clusterId !== map.clusterId)
      return `the cluster is called ${JSON.stringify(map.clusterId)}, not ${JSON.stringify(clusterId)}`;
    const isShard = (name: string): boolean =>
      shards >= 2 &&
      shards <= shardsMax &&
      Array.from({ length: shards }, (_, index) => shardId(name, index)).includes(nodeId(id));
    if (machine === undefined ? shards > 0 : !isShard(machine))
      return `${JSON.stringify(id)} is not one of the shards of its machine`;
    return id === '' || host === '' ? 'a joining node must provide its name and host' : undefined;
  }

  #tellMap(stream: FrameStream): void {
    const { map, locatedMap = map } = this.#layout;
    // Unlike later maps, the initial map doesn't record address changes, so fill in the current addresses here. This is safe
    // because the initial map is never stored and may differ between nodes.
    const text = encodeMap(map.number === 1 ? locatedMap : map);
    stream.send(WaitResponse.encode({ refusal: '', map: text }).finish());
  }
}

function waitingNode({ nodeId: id, clusterId, ...description }: WaitRequest): WaitingNode {
  return { id: nodeId(id), ...description };
}
