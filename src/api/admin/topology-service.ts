/** TopologyService: shows the nodes of the cluster and where keys live, as this node sees them. */

import { onAnything, onKey } from '../../core/access/permission.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { type Layout, type LayoutMember, ringNameOf } from '../../core/layout/layout.ts';
import { type OwnerClass, stableOwnerClass } from '../../core/layout/owner-class.ts';
import type { Placement } from '../../core/layout/placement.ts';
import { virtualNodeCount, virtualNodeName } from '../../core/layout/ring.ts';
import {
  compareTokens,
  type Hash64,
  partitionBits,
  partitionOf,
  tokenOf,
  tokenText,
} from '../../core/layout/token.ts';
import { sleep } from '../../env/async.ts';
import type { Timers } from '../../env/env.ts';
import {
  type Node,
  NodeState,
  type Topology,
  TopologyServiceDefinition,
  type WatchTopologyResponse,
} from '../../gen/kindred/v1/topology.ts';
import { durationOfMs, timestampOf } from '../../grpc-server/protobuf-time.ts';
import { type Service, type StreamingCall, service } from '../../grpc-server/service.ts';
import { type KeyLimits, namedBucket, namedKey } from '../key-value/named-key.ts';

/** One node, as this node sees it. */
export interface NodeView {
  readonly state: 'up' | 'suspect' | 'failed';
  /** Why the node is in its state, in one sentence. Empty for this node itself. */
  readonly reason: string;
  /** How suspicious the node's silence is: 0 to 1,000. */
  readonly phi: number;
  /** Time since the node's last answer to a heartbeat. `undefined`: it gave none, or this node sends it none. */
  readonly lastHeartbeatAgoMs: number | undefined;
  /** Grows whenever the node refutes a suspicion against itself. */
  readonly incarnation: number;
  /** How far the node's clock is ahead of this node's. `undefined`: not known yet. */
  readonly clockAheadMs: number | undefined;
  /** The release that the node runs. `undefined`: not known yet. */
  readonly softwareVersion: string | undefined;
  /** Since when the node has been up, in microseconds since 1970. `undefined`: it is not up. */
  readonly upSinceMicros: number | undefined;
}

/** Addresses of one member, `host:port`. */
export interface NodeAddresses {
  readonly client: string;
  readonly peer: string;
}

export interface TopologyDependencies {
  readonly clusterId: string;
  readonly hash64: Hash64;
  readonly buckets: ReadonlyMap<string, Bucket>;
  /** The layout in use. */
  readonly layout: () => Layout;
  readonly placementFor: (ownerClass: OwnerClass) => Placement;
  readonly viewOf: (node: NodeId) => NodeView;
  /** Calls the listener whenever the view of a node may have changed. Returns a function that ends this. */
  readonly onViewChange: (listener: () => void) => () => void;
  readonly timers: Timers;
  readonly addressesOf: (node: NodeId) => NodeAddresses;
}

/** The name of the hash. It may never change, because clients in all languages place keys by it. */
const hashName = 'xxh64';

const states: Readonly<Record<NodeView['state'], NodeState>> = {
  up: NodeState.NODE_STATE_UP,
  suspect: NodeState.NODE_STATE_SUSPECT,
  failed: NodeState.NODE_STATE_FAILED,
};

export function nodeStateMessage(state: NodeView['state']): NodeState {
  return states[state];
}

export function topologyService(dependencies: TopologyDependencies, limits: KeyLimits): Service {
  const { buckets, hash64, placementFor, viewOf } = dependencies;
  return service(
    TopologyServiceDefinition,
    {
      async getTopology({ includeTokens }) {
        return { topology: topologyMessage(dependencies, includeTokens) };
      },
      watchTopology: ({ includeTokens }, call) => watchTopology(dependencies, includeTokens, call),
      async locate({ key }) {
        const { bucket, recordKey } = namedKey(key, buckets, limits);
        const placement = placementFor(stableOwnerClass(bucket.replication));
        const token = tokenOf(hash64, recordKey);
        const partition = partitionOf(token, placement.layout.partitions);
        return {
          token: tokenText(token),
          replicas: placement.preferenceList(partition).map((node) => ({
            nodeId: node,
            home: placement.isReplica(partition, node),
            state: states[viewOf(node).state],
          })),
          topologyEpoch: dependencies.layout().version,
        };
      },
      async getPlacement({ bucket }) {
        const { replication } = namedBucket(bucket, buckets, 'bucket');
        const placement = placementFor(stableOwnerClass(replication));
        return {
          topologyEpoch: dependencies.layout().version,
          hash: hashName,
          partitionBits: partitionBits(placement.layout.partitions),
          replication,
          nodes: placement.memberIds.map((id) => ({ id, address: dependencies.addressesOf(id).client })),
          homes: Array.from(placement.replicaIndexes),
        };
      },
    },
    // Clients need all of this to find their keys.
    {
      getTopology: onAnything(),
      watchTopology: onAnything(),
      locate: onKey('any'),
      getPlacement: onAnything(({ bucket }) => bucket),
    },
    { watches: ['WatchTopology'] },
  );
}

/** Changes within this time are shown together, because the nodes of a host that dies fail one after another. */
const gatherMs = 100;

/** Shows the topology after each change. A slow client gets the latest one and not each in between, so at most one waits for it. */
async function watchTopology(
  dependencies: TopologyDependencies,
  includeTokens: boolean,
  call: StreamingCall<WatchTopologyResponse>,
): Promise<void> {
  let shown = '';
  let wake: () => void = () => {};
  let changed = true;
  const stop = dependencies.onViewChange(() => {
    changed = true;
    wake();
  });
  call.onCancel(() => wake());
  try {
    while (!call.cancelled) {
      if (!changed) {
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
        continue;
      }
      changed = false;
      const topology = topologyMessage(dependencies, includeTokens);
      // Compared without phi and ages, which always change.
      const now = topology.nodes.map(({ id, address, peerAddress, state, incarnation, version }) =>
        [id, address, peerAddress, state, incarnation, version].join(' '),
      );
      if (now.join() === shown) continue;
      shown = now.join();
      await call.send({ topology });
      await sleep(dependencies.timers, gatherMs);
    }
  } finally {
    stop();
  }
}

function topologyMessage(dependencies: TopologyDependencies, includeTokens: boolean): Topology {
  const layout = dependencies.layout();
  const nodes = layout.members.map((member) => nodeMessage(member.id, dependencies, includeTokens));
  return {
    clusterId: dependencies.clusterId,
    epoch: layout.version,
    hash: hashName,
    nodes: nodes.sort((a, b) => (a.id < b.id ? -1 : a.id > b.id ? 1 : 0)),
  };
}

/** A member of the layout, with all that this node knows of the member. */
export function nodeMessage(id: NodeId, dependencies: TopologyDependencies, includeTokens: boolean): Node {
  const layout = dependencies.layout();
  const member = layout.members.find((each) => each.id === id);
  if (member === undefined) throw new Error(`assertion failed: ${id} is a member of the layout`);
  const view = dependencies.viewOf(id);
  const addresses = dependencies.addressesOf(id);
  return {
    id,
    address: addresses.client,
    datacenter: '',
    zone: member.zone,
    state: states[view.state],
    tokens: includeTokens ? tokensOf(member, dependencies.hash64) : [],
    ownedFraction: dependencies.placementFor(stableOwnerClass(layout.replication)).ownedFraction(id),
    clockSkew: view.clockAheadMs === undefined ? undefined : durationOfMs(view.clockAheadMs),
    version: view.softwareVersion ?? '',
    upSince: view.upSinceMicros === undefined ? undefined : timestampOf(view.upSinceMicros),
    weight: member.weight,
    peerAddress: addresses.peer,
    phi: view.phi,
    lastHeartbeatAgo:
      view.lastHeartbeatAgoMs === undefined ? undefined : durationOfMs(view.lastHeartbeatAgoMs),
    stateReason: view.reason,
    incarnation: view.incarnation,
  };
}

function tokensOf(member: LayoutMember, hash64: Hash64): string[] {
  const tokens = [];
  for (let i = 0; i < virtualNodeCount(member.weight); i++)
    tokens.push(hash64(virtualNodeName(ringNameOf(member), i)));
  return tokens.sort(compareTokens).map(tokenText);
}
