/**
 * Recognizes a cluster by its records, if the backup or the nodes have no identities. Every record names the stores that wrote it,
 * and a rebuilt or copied cluster has other stores.
 */

import { memberIdentity } from '../../admin/core/discovery.ts';
import { nodeId, revisionReplica, storeOf } from '../../core/identity.ts';
import { hash64 } from '../../env/xxhash.ts';
import { ExportedRecord } from '../../gen/kindred/v1/export.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { identitiesIn, type NodeIdentities } from '../core/cluster-identity.ts';
import type { BackupDependencies } from './backup-options.ts';
import { BucketDeleted, type Description } from './backup-source.ts';
import { mergedEntries } from './layer-reader.ts';
import { allLayers, type RepositoryManifest } from './manifest.ts';
import { entryOf } from './record-entry.ts';
import { CorruptBackup } from './repository.ts';

const sampleRecordsMax = 2_000;

/**
 * Returns true if the first records of some bucket link the backup to the cluster, or if the backup is empty. Throws CommandError, and
 * CallFailure if only an unavailable bucket could tell.
 */
export async function sharesHistory(
  { repository, source }: BackupDependencies,
  { buckets, partitions }: RepositoryManifest,
  { cluster, configuration, mapNumber }: Description,
  nodes: NodeIdentities,
  signal: AbortSignal,
): Promise<boolean> {
  const isLiveStore = (store: number): boolean =>
    Object.entries(nodes).some(
      ([node, identity]) => identity === memberIdentity(hash64, cluster, nodeId(node), store),
    );
  const filled = buckets.filter(({ records }) => records > 0);
  const [saved, live] = [new Sample(partitions), new Sample(partitions)];
  let failure: CallFailure | undefined;
  for (const bucket of filled) {
    // The newest layer is the most likely to name the current stores.
    for (const layers of [allLayers(bucket).slice(-1), allLayers(bucket)])
      await saved
        .add(mergedEntries(repository, layers, 'records'), (entries) =>
          entries.map(({ record }) => record as Uint8Array),
        )
        .catch((error) => {
          if (!(error instanceof CorruptBackup)) throw error;
        });
    if ([...saved.stores].some(isLiveStore)) return true;
    if (!configuration.buckets.some(({ name }) => name === bucket.name)) continue;
    await live
      .add(source.export(bucket.name, mapNumber, signal, { waitsForFirst: false }), ({ records }) => records)
      .catch((error) => {
        if (error instanceof CallFailure) failure = error;
        else if (!(error instanceof BucketDeleted)) throw error;
      });
    signal.throwIfAborted();
    if (overlap(saved.revisions, live.revisions)) return true;
    // A restored copy has the same records, so they count only if the nodes are too old to identify their stores.
    if (identitiesIn(nodes).length === 0 && overlap(saved.stores, live.stores)) return true;
  }
  if (failure !== undefined) throw failure;
  // A corrupt backup shows only that the cluster wasn't empty.
  if (saved.keys.size === 0) return filled.length === 0 || live.keys.size > 0;
  // If all records are linearizable and all have changed, only their keys are left to compare.
  return saved.stores.size === 0 && overlap(saved.keys, live.keys);
}

function overlap<Item>(some: ReadonlySet<Item>, others: ReadonlySet<Item>): boolean {
  return [...some].some((item) => others.has(item));
}

class Sample {
  /** The IDs of the stores that wrote the records. */
  readonly stores = new Set<number>();
  /** The hashes of the linearizable records, which name no store. A restore gives them new revisions, and thus new hashes. */
  readonly revisions = new Set<string | undefined>();
  readonly keys = new Set<string>();
  readonly #partitions: number;

  constructor(partitions: number) {
    this.#partitions = partitions;
  }

  async add<Batch>(
    batches: AsyncIterable<Batch>,
    recordsOf: (batch: Batch) => readonly Uint8Array[],
  ): Promise<void> {
    let count = 0;
    for await (const batch of batches)
      for (const record of recordsOf(batch)) {
        this.#addRecord(record);
        if (++count === sampleRecordsMax) return;
      }
  }

  #addRecord(record: Uint8Array): void {
    const { key, hash } = entryOf(record, this.#partitions);
    const { clock, versions } = ExportedRecord.decode(record);
    const dots = [...(clock?.entries ?? []), ...versions.flatMap(({ version }) => version?.dot ?? [])];
    const stores = dots.flatMap(({ replica }) => (replica > revisionReplica ? [storeOf(replica)] : []));
    for (const store of stores) this.stores.add(store);
    if (stores.length === 0) this.revisions.add(hash);
    this.keys.add(key);
  }
}
