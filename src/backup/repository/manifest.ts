/** The manifest of a backup in a repository. Backups are kept for years, so the only allowed change is adding fields. */

import type { BackupHeader } from '../backup-folder.ts';
import type { ListedBackup } from '../core/chains.ts';
import type { ClusterIdentity } from '../core/cluster-identity.ts';

export interface StoredBackup {
  readonly listed: ListedBackup;
  readonly manifest: RepositoryManifest;
}

export interface RepositoryManifest extends BackupHeader {
  readonly kindredRepository: 1;
  readonly finished: string;
  readonly identity: ClusterIdentity;
  /** The name of the manifest that this backup builds on, or null for a full backup. A restore doesn't need that manifest. */
  readonly parent: string | null;
  /** The public key of the chain's objects, or null if they aren't encrypted. */
  readonly recipient: string | null;
  /** The cluster's partition count, which determines the order of keys. */
  readonly partitions: number;
  /** The stored size of the chunks that this backup added. */
  readonly uploadedBytes: number;
  readonly buckets: readonly LayeredBucket[];
  /** The buckets that were unavailable, if any. Only their settings are saved. */
  readonly missing?: readonly { readonly name: string; readonly reason: string }[];
}

export interface LayeredBucket {
  readonly name: string;
  readonly records: number;
  /** The inherited layers, oldest first, followed by this backup's layer unless nothing changed. */
  readonly layers: readonly Layer[];
  /** The SHA-256 of an index of every scanned record. Merging `layers` must reproduce it. */
  readonly digest: string;
  /** Further layers, with the keys that were read again to keep transactions whole. */
  readonly corrections: readonly Layer[];
  /** True if the bucket was read with `--local`. */
  readonly isLocal: boolean;
  /** Why the bucket may hold part of a transaction, or null if it doesn't. Only incomplete and older backups have a reason. */
  readonly unproven: string | null;
}

/** Chunks in key order. */
export type Layer = readonly Chunk[];

export interface Chunk {
  /** See index-entries.ts. */
  readonly index: StoredObject;
  /** A `kindred.v1.ExportResponse` with one record for each entry of the index that has a hash. */
  readonly records: StoredObject;
}

export interface StoredObject {
  readonly name: string;
  readonly bytes: number;
  /** The checksum of the stored bytes, in hex. */
  readonly sha256: string;
}

export function allLayers({ layers, corrections }: LayeredBucket): Layer[] {
  return [...layers, ...corrections];
}

export function objectsOf(buckets: readonly LayeredBucket[]): StoredObject[] {
  return buckets
    .flatMap((bucket) => allLayers(bucket).flat())
    .flatMap(({ index, records }) => [index, records]);
}
