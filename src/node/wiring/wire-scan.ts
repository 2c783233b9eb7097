/** Scans: this node as a home that lists its records, and as the node that clients ask. Part of the composition root. */

import type { ScanDependencies } from '../../api/scan/scan-stream.ts';
import type { Config } from '../../config/config.ts';
import { quorumOf, requirementOf, type Strength } from '../../core/coordinator/consistency-level.ts';
import { invalid, OperationError } from '../../core/coordinator/failure.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import { isOfGroup } from '../../core/scan/key-range.ts';
import { scanTokenForm } from '../../core/scan/resume-token.ts';
import { StreamTokens } from '../../core/scan/stream-tokens.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import { VotingOwners } from '../../linearizable/voting-owners.ts';
import type { Peers } from '../../membership/peers.ts';
import type { PeerLink } from '../../peer-link/peer-link.ts';
import { GatheredPages } from '../../scan/gathered-pages.ts';
import { OwnPages, PeerPages, pageCalls } from '../../scan/page-calls.ts';
import { PartitionPages } from '../../scan/partition-pages.ts';
import type { PartitionScanDependencies, ScannedOwners } from '../../scan/partition-scan.ts';
import { type ScanBucket, scanRange } from '../../scan/range-scan.ts';
import { EngineError } from '../../storage/engine.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

export interface ScanParts {
  readonly scans: ScanDependencies;
  /** What other nodes ask of this one. */
  readonly scanCalls: ReturnType<typeof pageCalls>;
}

export function wireScan(
  { env, layout, background }: Foundation,
  { replica, peers }: { readonly replica: ReplicaParts; readonly peers: Peers },
  { cluster }: Pick<Config, 'cluster'>,
): ScanParts {
  const { store, trees } = replica;
  const { id: self } = layout.self;
  const pages = new PartitionPages({
    env,
    blocks: (partitions, range, expected) => store.records.blocksWithin(partitions, range, expected),
    hashOf: (ownerClass, partition) => {
      // The trees count changes before they are on the disk.
      for (const _ of replica.replica.changesIn(partition)) return undefined;
      const hash = trees.treesOf(partition)?.[trees.replications.indexOf(ownerClass)]?.hash;
      return hash && `${hash.high}.${hash.low}`;
    },
    throttle: background.throttle('scan'),
  });
  const serving = (): number => layout.serving;
  const own = new GatheredPages(new OwnPages(pages, serving, (error) => error instanceof EngineError));
  const others = new WeakMap<PeerLink, GatheredPages>();
  const pagesOf = (link: PeerLink): GatheredPages => {
    const known = others.get(link) ?? new GatheredPages(new PeerPages(link));
    others.set(link, known);
    return known;
  };
  const dependencies: PartitionScanDependencies = {
    env,
    clientOf: (node) => (node === self ? own : pagesOf(peers.background(node))),
    nearest: (nodes) =>
      nodes
        .filter((node) => node === self || peers.isUp(node))
        .map((node) => ({ node, costMs: node === self ? -1 : peers.latencyMs(node) }))
        .sort((a, b) => a.costMs - b.costMs)
        .map(({ node }) => node),
    reached: (layoutVersion) => layout.reached(layoutVersion),
    throttle: background.throttle('scan'),
  };
  const ownersOf = ownersFor(layout, (node) =>
    node === self ? store.identity.replicaId : peers.background(node).peer?.replicaId,
  );
  const { partitions } = layout;
  const partitionOfKey = (recordKey: Uint8Array): PartitionId =>
    partitionOf(tokenOf(layout.hash64, recordKey), partitions);
  const scanBucket: ScanBucket = (bucket, strength, options) =>
    scanRange(
      dependencies,
      {
        ...options,
        partition: isOfGroup(options.range) ? partitionOfKey(options.range.from) : undefined,
        ownersOf: (partition) => ownersOf(bucket, strength, partition),
      },
      partitions,
    );
  const clusterId = new TextEncoder().encode(cluster.id);
  const resumeTokens = new StreamTokens(scanTokenForm(partitions), clusterId, digest64, crc32);
  return { scans: { scanBucket, resumeTokens, partitions }, scanCalls: pageCalls(pages, serving) };
}

/** Who has to answer for a partition, by the present map. */
function ownersFor(
  layout: Foundation['layout'],
  storeOf: (node: NodeId) => number | undefined,
): (bucket: string, strength: Strength, partition: PartitionId) => ScannedOwners {
  const voting = new VotingOwners(layout);
  return (name, strength, partition) => {
    const bucket = layout.buckets.get(name);
    const ownerClass = layout.ownerClassOf(name);
    if (bucket === undefined || ownerClass === undefined)
      throw new OperationError({ kind: 'bucket-unknown', bucket: name });
    const { version: layoutVersion } = layout;
    if (bucket.conflictPolicy === 'linearizable') {
      // Only stores that vote know all that was decided. A node with an emptied disk has another store.
      const groups = voting.groupsOf({ replication: ownerClass, partition }).map((stores) => ({
        nodes: stores.flatMap((owner) => {
          const node = voting.nodeOf(owner);
          return node !== undefined && storeOf(node) === owner ? [node] : [];
        }),
        responses: quorumOf(stores.length),
      }));
      return { ownerClass, groups, layoutVersion };
    }
    const requirement = requirementOf(strength, layout.ownersOf(ownerClass, partition).groups, 'read');
    if (requirement.kind === 'invalid') throw invalid('options.consistency', requirement.problem);
    return { ownerClass, groups: requirement.groups, layoutVersion };
  };
}
