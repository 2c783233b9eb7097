/** Scans a bucket across the cluster by finding the replicas of each partition and reading pages from them. */

import type { NodeContext } from '../context/node-context.ts';
import { type AcceptorGroups, scanQuorums } from '../core/cluster-map/acceptor-groups.ts';
import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import type { Strength } from '../core/consistency-level.ts';
import { invalid, OperationError, requireLevel } from '../core/failure.ts';
import { type NodeId, type PartitionId, partitionId } from '../core/identity.ts';
import { isWithinKeyGroup } from '../core/layout/key-range.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import type { Peers } from '../membership/peers.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import { GatheredPages } from './gathered-pages.ts';
import { type KeysClient, ownKeys, peerKeys } from './key-page-calls.ts';
import type { KeyPages } from './key-pages.ts';
import { type OrderedKeys, scanInOrder } from './ordered-scan.ts';
import { OwnPages, PeerPages } from './page-calls.ts';
import type { PageClient, PartitionPages } from './partition-pages.ts';
import type { ScannedContent } from './partition-scan.ts';
import { type BucketScanOptions, type FoundKeys, type ScanBucket, scanRange } from './range-scan.ts';
import type { ScannedOwners } from './replica-choice.ts';
import { type ReplicaSets, replicaSetsIn, singlePartition } from './replica-sets.ts';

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
  readonly keyPages: KeyPages;
  readonly throttle: Throttle;
  readonly version: { readonly isUpgraded: boolean };
}

export function bucketScan(deps: BucketScanDependencies): ScanBucket {
  const { env, layout, peers, pages, keyPages, throttle } = deps;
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
  const keysOf = (node: NodeId): KeysClient =>
    node === self.id ? ownKeys(keyPages, layout) : peerKeys(peers.background(node));
  const setsOf = replicaSetsIn(layout);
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
    if (!isOrdered(options, deps.version))
      return scanRange(
        { env, layout, throttle, clientOf, nearest },
        { ...options, partition, ownersOf },
        partitions,
        pending,
      );
    const replicaSets = (): ReplicaSets => {
      const { ownerClass } = ownersOf(partition ?? partitionId(0));
      return partition === undefined ? setsOf(ownerClass) : singlePartition(layout.version, partition);
    };
    const ordered = { ...options, after: options.from.after, ownersOf, replicaSets };
    return withProgress(scanInOrder({ env, layout, throttle, keysOf, nearest }, ordered), options, keyPages);
  };
}

/** Returns false to scan by partition. Throws OperationError if only a scan in byte order could serve the request, but can't yet. */
function isOrdered(
  { range, from, folders, groups, byPartition }: BucketScanOptions<unknown>,
  version: BucketScanDependencies['version'],
): boolean {
  const hasDelimiter = folders !== undefined && groups !== true;
  // Tokens aren't signed, and a scan by partition would ignore both the folders and the ranges that the caller may read.
  if (hasDelimiter && from.partition !== undefined)
    throw invalid(
      'resume_token',
      'belongs to a scan without a delimiter. Start again without a token',
      'resume-invalid',
    );
  if (byPartition === true || from.partition !== undefined) return false;
  // A key group is one sorted run of records, so it needs no index.
  if (folders === undefined && isWithinKeyGroup(range)) return false;
  // A position in byte order comes from a node that already knows of the upgrade.
  if (version.isUpgraded || from.after !== undefined) return true;
  const field = range.reverse === true ? 'reverse' : hasDelimiter && 'delimiter';
  if (field === false) return false;
  throw invalid(
    field,
    'requires sorted scans, which start once every node runs release 0.9.0 or later; finish the upgrade first',
  );
}

async function* withProgress<Read>(
  batches: AsyncIterable<OrderedKeys<Read>>,
  { range, limit, from, within }: BucketScanOptions<Read>,
  keyPages: KeyPages,
): AsyncGenerator<FoundKeys<Read>, void, undefined> {
  // The estimate costs two seeks, which the first page of a listing shouldn't wait for. It must not reveal unreadable keys either.
  let isEstimated = within === undefined && (limit === undefined || from.after !== undefined);
  let fractionAt: ((recordKey: Uint8Array) => number) | undefined;
  let fraction = 0;
  for await (const { found, after, isLast } of batches) {
    if (isLast) return yield { partition: undefined, found, next: undefined, fraction: 1 };
    if (isEstimated && after !== undefined) {
      fractionAt ??= await keyPages.progressIn(range);
      fraction = fractionAt(after);
    }
    yield { partition: undefined, found, next: { partition: undefined, after }, fraction };
    isEstimated = within === undefined;
  }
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
