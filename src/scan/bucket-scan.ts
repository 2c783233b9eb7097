/** Scans a bucket across the cluster by finding the replicas of each partition and reading pages from them. */

import type { NodeContext } from '../context/node-context.ts';
import { type AcceptorGroups, scanQuorums } from '../core/cluster-map/acceptor-groups.ts';
import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import type { Strength } from '../core/consistency-level.ts';
import { OperationError, requireLevel } from '../core/failure.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import { isWithinKeyGroup } from '../core/layout/key-range.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import type { Peers } from '../membership/peers.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import { GatheredPages } from './gathered-pages.ts';
import { OwnPages, PeerPages } from './page-calls.ts';
import type { PageClient, PartitionPages } from './partition-pages.ts';
import type { ScannedContent, ScannedOwners } from './partition-scan.ts';
import { type ScanBucket, scanRange } from './range-scan.ts';

export interface BucketScanDependencies extends Pick<NodeContext, 'env' | 'layout'> {
  readonly peers: Peers;
  /** The stores that vote on linearizable keys. `VotingOwners` in production. */
  readonly voters: {
    groupsOf(place: KeyPartition): AcceptorGroups;
    nodeOf(store: number): NodeId | undefined;
  };
  /** The replica ID of this node's store. */
  readonly store: number;
  readonly pages: PartitionPages;
  readonly throttle: Throttle;
}

export function bucketScan(deps: BucketScanDependencies): ScanBucket {
  const { env, layout, peers, pages, throttle } = deps;
  const { self, hash64, partitions } = layout;
  const own = new GatheredPages(new OwnPages(pages, layout));
  const others = new WeakMap<PeerLink, GatheredPages>();
  const clientOf = (node: NodeId): PageClient => {
    if (node === self.id) return own;
    const link = peers.background(node);
    const client = others.get(link) ?? new GatheredPages(new PeerPages(link));
    others.set(link, client);
    return client;
  };
  const costMs = (node: NodeId): number =>
    node === self.id ? peers.slow.penaltyMs(node) - 1 : peers.latencyMs(node);
  const nearest = (nodes: readonly NodeId[]): NodeId[] =>
    nodes.filter((node) => peers.isUp(node)).sort((a, b) => costMs(a) - costMs(b));
  const pending = { count: 0 };
  return (bucket, strength, options) => {
    const { range } = options;
    const partition = isWithinKeyGroup(range)
      ? partitionOf(tokenOf(hash64, range.from), partitions)
      : options.partition;
    const startVersion = layout.version;
    const ownersOf = (each: PartitionId): ScannedOwners => {
      // While a slow client pauses the scan, another bucket can take the name. The scan would then end as if it had every key.
      if (layout.map.deleted?.some(({ name, by }) => by > startVersion && name === bucket) === true)
        throw new OperationError({ kind: 'bucket-unknown', bucket });
      return scannedOwners(deps, bucket, strength, each, options);
    };
    return scanRange(
      { env, layout, throttle, clientOf, nearest },
      { ...options, partition, ownersOf },
      partitions,
      pending,
    );
  };
}

/** Returns the replicas that must respond for a partition under the current map. Throws OperationError. */
function scannedOwners(
  { layout, peers, voters, store: ownStore }: BucketScanDependencies,
  name: string,
  strength: Strength,
  partition: PartitionId,
  { witnesses, replicas }: Pick<ScannedContent<unknown>, 'witnesses' | 'replicas'>,
): ScannedOwners {
  const bucket = layout.buckets.get(name);
  const ownerClass = layout.ownerClassOf(name);
  if (bucket === undefined || ownerClass === undefined)
    throw new OperationError({ kind: 'bucket-unknown', bucket: name });
  if (replicas?.allowsIncomplete === true) {
    const nodes = layout.ownersOf(ownerClass, partition).replicas;
    return { ownerClass, groups: [{ nodes, responses: 1 }], mapVersion: layout.version };
  }
  const nodeRunning = (store: number): NodeId | undefined => {
    const node = voters.nodeOf(store);
    const running = node === layout.self.id ? ownStore : node && peers.background(node).peer?.replicaId;
    return running === store ? node : undefined;
  };
  const { region } = layout;
  const regionOf = region === undefined ? undefined : layout.regionOf;
  const quorumsOf = (stores: AcceptorGroups): ScannedOwners['groups'] =>
    witnesses?.quorumsOf(stores) ?? scanQuorums(stores, nodeRunning);
  const groups =
    bucket.conflictPolicy === 'linearizable'
      ? quorumsOf(voters.groupsOf({ ownerClass: stableClassOf(bucket), partition }))
      : requireLevel(
          strength,
          { owners: layout.ownersOf(ownerClass, partition).groups, regionOf, region },
          'read',
        ).groups;
  return {
    ownerClass,
    groups,
    mapVersion: layout.version,
    areVoters: bucket.conflictPolicy === 'linearizable',
  };
}
