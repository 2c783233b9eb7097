/**
 * Serves the joining streams. Their callers get only the cluster map and the founding record, or a vote on that record. This class
 * tracks those that are waiting to be added.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { encodeMap, type MapMember, targetOf } from '../../core/cluster-map/cluster-map.ts';
import { baseFormat } from '../../core/format-numbers.ts';
import { hostPort } from '../../core/host-port.ts';
import { nodeId } from '../../core/identity.ts';
import { machineOf, shardId, shardsMax } from '../../core/layout/machines.ts';
import type { BackgroundService } from '../../env/background-service.ts';
import type { Timers } from '../../env/env.ts';
import type { FrameStream, Network } from '../../env/network.ts';
import { type FoundingVote, WaitRequest, WaitResponse } from '../../gen/kindred/peer/v1/peer.ts';
import { identifyMember } from '../../peer-link/identify.ts';
import { joinProblem } from '../../previous-release/oldest-peer.ts';
import type { UidUpgrade } from '../founding/uid-upgrade.ts';

export interface WaitingNode extends MapMember {
  /** The free bytes on the node's data disk, or 0 if unknown. */
  readonly diskFree: number;
  readonly softwareVersion: string;
  /** See `WaitRequest.listens`. */
  readonly listens?: boolean | undefined;
}

/** The maximum number of waiting nodes. This is far more than an operator would add at once. */
const waitingMax = 256;

export class WaitingNodes implements BackgroundService {
  readonly #layout: NodeContext['layout'];
  readonly #waiting = new Map<FrameStream, WaitingNode | undefined>();
  readonly #dialing: { readonly network: Network; readonly timers: Timers };
  readonly #uid: UidUpgrade;
  readonly #identity: NodeContext['store']['identity'];

  constructor({
    layout,
    env,
    network,
    uid,
    store,
  }: Pick<NodeContext, 'layout' | 'env' | 'store'> & {
    readonly network: Network;
    readonly uid: UidUpgrade;
  }) {
    this.#uid = uid;
    this.#identity = store.identity;
    this.#dialing = { network, timers: env.timers };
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

  /** Dials these waiting machines, and describes a wrong address or release. A change would wait for such a node forever. */
  async addressProblem(machines: readonly string[]): Promise<string | undefined> {
    const chosen = this.list.filter((node) => machines.includes(machineOf(node)));
    // The cluster may have switched its format while a node was waiting.
    const [problem] = chosen.flatMap(
      (node) => joinProblem({ ...node, nodeId: node.id }, this.#identity.format) ?? [],
    );
    if (problem !== undefined) return problem;
    const nodes = chosen.filter(({ listens }) => listens === true);
    const found = await Promise.all(
      nodes.map(async (node) => (await identifyMember(this.#dialing, node))?.nodeId),
    );
    const index = nodes.findIndex(({ id }, at) => found[at] !== id);
    const node = nodes[index];
    if (node === undefined) return undefined;
    const other = found[index] === undefined ? '' : `, which leads to ${found[index]}`;
    return (
      `${this.#layout.self.id} cannot reach ${node.id} at ${hostPort({ host: node.host, port: node.peerPort })}${other}; ` +
      `check DNS and firewalls, or restart ${machineOf(node)} with a host in --member that the members can reach. ` +
      'To listen on every interface, use --listen'
    );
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
      if (request.founding !== undefined) {
        void this.#uid.vote(request.founding).then((vote) => this.#tellMap(stream, vote));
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

  #rejectionOf(request: WaitRequest): string | undefined {
    const { clusterId, nodeId: id, host, machine, shards = 0 } = request;
    const { map } = this.#layout;
    // A late founder learns the format from the founding record, and then exits instead of waiting.
    const format = request.founding === undefined ? this.#identity.format : baseFormat;
    const problem = joinProblem(request, format);
    if (problem !== undefined) return problem;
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

  #tellMap(stream: FrameStream, vote?: FoundingVote): void {
    const { map, locatedMap = map } = this.#layout;
    // Unlike later maps, the initial map doesn't record address changes, so fill in the current addresses here. This is safe
    // because the initial map is never stored and may differ between nodes.
    const text = encodeMap(map.number === 1 ? locatedMap : map);
    const foundingRecord = this.#uid.record && JSON.stringify(this.#uid.record);
    stream.send(WaitResponse.encode({ refusal: '', map: text, foundingRecord, vote }).finish());
  }
}

function waitingNode({ nodeId: id, clusterId, founding, ...description }: WaitRequest): WaitingNode {
  return { id: nodeId(id), ...description };
}
