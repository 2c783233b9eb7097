/** Constructs both sides of a scan: the replica that lists its records, and the coordinator. */

import type { Config } from '../../config/config.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import { VotingOwners } from '../../linearizable/voting-owners.ts';
import type { Peers } from '../../membership/peers.ts';
import type { ScanDependencies } from '../../scan/api/scan-stream.ts';
import { bucketScan } from '../../scan/bucket-scan.ts';
import { scanTokenForm } from '../../scan/core/resume-token.ts';
import { StreamTokens } from '../../scan/core/stream-tokens.ts';
import { type PageCalls, pageCalls } from '../../scan/page-calls.ts';
import { PartitionPages, storedTreeHash } from '../../scan/partition-pages.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

export function wireScan(
  { env, layout, background }: Foundation,
  { replica, peers }: { readonly replica: ReplicaParts; readonly peers: Peers },
  { cluster }: Pick<Config, 'cluster'>,
): { readonly scans: ScanDependencies; readonly scanCalls: PageCalls } {
  const { store, trees } = replica;
  const { partitions } = layout;
  const pages = new PartitionPages({
    env,
    blocks: (listed, range, expected) => store.records.blocksWithin(listed, range, expected),
    hashOf: (ownerClass, partition) => storedTreeHash(replica.replica, trees, ownerClass, partition),
    throttle: background.throttle('scan'),
    isSyncing: (ownerClass) => replica.emptyStore.rejects(ownerClass),
  });
  const scanned = { voters: new VotingOwners(layout), store: store.identity.replicaId, pages };
  const scanBucket = bucketScan({ ...scanned, env, layout, peers, throttle: background.throttle('scan') });
  const clusterId = new TextEncoder().encode(cluster.id);
  const resumeTokens = new StreamTokens(scanTokenForm(partitions), clusterId, digest64, crc32);
  return { scans: { scanBucket, resumeTokens, partitions }, scanCalls: pageCalls(pages, layout) };
}
