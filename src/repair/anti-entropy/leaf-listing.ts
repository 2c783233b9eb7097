/** Lists the keys under leaves of a Merkle tree. Two replicas compare these lists if the hashes of the leaves differ. */

import type { PartitionId } from '../../core/identity.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { ScannedRecords } from './tree-rebuild.ts';

/** One key of a listing. */
export interface LeafEntry {
  readonly recordKey: Uint8Array;
  /** The digest of the key's record (`digest64`), or `damaged` if the record fails its checksum. */
  readonly digest: Uint8Array | 'damaged';
}

/** A part of the keys under some leaves. */
export interface LeafListing {
  /** In ascending order of record keys. */
  readonly entries: readonly LeafEntry[];
  /** Whether there are more keys after the last one. */
  readonly more: boolean;
}

/** The maximum size of the keys in one listing. */
const listingBytesMax = 2 ** 20;

/** Reads a partition after the record key `after` (empty: from the first) until the listing is full. Rejects with EngineError. */
export async function listLeaves(
  from: {
    readonly records: ScannedRecords;
    /** Whether a record is only a deletion that a listing must leave out. */
    readonly isAged: (recordKey: Uint8Array, record: Uint8Array) => boolean;
  },
  partition: PartitionId,
  what: {
    readonly after: Uint8Array;
    readonly limit: number;
    /** Whether the key is under one of the leaves. */
    readonly isListed: (recordKey: Uint8Array) => boolean;
  },
): Promise<LeafListing> {
  const { after, limit, isListed } = what;
  const entries: LeafEntry[] = [];
  let bytes = 0;
  const walk = from.records.entries(partition, after.length === 0 ? undefined : after);
  for await (const [recordKey, read] of walk) {
    if (!isListed(recordKey)) continue;
    if (read.kind === 'absent' || (read.kind === 'found' && from.isAged(recordKey, read.record))) continue;
    if (entries.length >= limit || bytes >= listingBytesMax) return { entries, more: true };
    entries.push({ recordKey, digest: read.kind === 'found' ? digest64(read.record) : 'damaged' });
    bytes += recordKey.length;
  }
  return { entries, more: false };
}
