/** Reads and checks a backup in a repository. */

import { createHash } from 'node:crypto';
import { grouped } from '../../core/failure.ts';
import { type RecordName, splitRecordKey } from '../../core/layout/record-key.ts';
import { forEachConcurrently } from '../../env/async.ts';
import { ExportedRecord } from '../../gen/kindred/v1/export.ts';
import type { Key } from '../../gen/kindred/v1/types.ts';
import type { ListedBackup } from '../core/chains.ts';
import { clusterLabel } from '../core/cluster-identity.ts';
import { type Entry, encodeEntry } from '../core/index-entries.ts';
import {
  type CheckOptions,
  localWarnings,
  type SavedBackup,
  type SavedBucket,
  type SavedRecord,
} from '../saved-backup.ts';
import { mergedEntries } from './layer-reader.ts';
import { allLayers, type Layer, type LayeredBucket, objectsOf, type RepositoryManifest } from './manifest.ts';
import { downloadsMax } from './object-check.ts';
import { entryOf, findKey, inBucket } from './record-entry.ts';
import { CorruptBackup, type Repository } from './repository.ts';

const lostKeysShownMax = 20;

/** Throws UsageError if the manifest is corrupt or the key is wrong. An aborted `signal` makes a check throw its reason. */
export async function repositoryBackup(
  repository: Repository,
  listed: ListedBackup,
  signal?: AbortSignal,
): Promise<SavedBackup> {
  const manifest = await repository.readManifest(listed);
  const named = (names: readonly string[]): LayeredBucket[] =>
    manifest.buckets.filter(({ name }) => names.includes(name));
  return {
    words: ['--repo', repository.location, '--at', manifest.finished],
    manifest,
    cluster: clusterLabel(manifest),
    nodes: manifest.identity.nodes,
    buckets: savedBuckets(manifest),
    async *records(bucket, into = bucket, onLoss = undefined) {
      const layers = named([bucket]).flatMap(allLayers);
      const batches =
        onLoss === undefined
          ? mergedEntries(repository, layers, 'records')
          : intactEntries(repository, layers, manifest.partitions, onLoss);
      for await (const entries of batches)
        yield entries.map((entry) => {
          const record = entry.record as Uint8Array;
          return new KeyedRecord(into === bucket ? record : inBucket(record, into));
        });
    },
    problems: (names, options) =>
      options.isThorough
        ? recordProblems(repository, manifest, named(names), options, signal)
        : objectProblems(repository, named(names), options),
  };
}

function savedBuckets({ buckets, missing = [] }: RepositoryManifest): SavedBucket[] {
  return [
    ...buckets.map((bucket) => ({
      name: bucket.name,
      records: bucket.records,
      unfinished: undefined,
      warnings: [...unprovenWarnings(bucket), ...localWarnings(bucket)],
      isUnproven: bucket.unproven !== null,
    })),
    ...missing.map(({ name, reason }) => ({
      name,
      records: 0,
      unfinished: `it could not be saved: ${reason}`,
      warnings: [],
      isUnproven: false,
    })),
  ];
}

/** Skips the keys whose newest records are in corrupt objects. Their older values must not silently take their place. */
async function* intactEntries(
  repository: Repository,
  layers: readonly Layer[],
  partitions: number,
  onLoss: (text: string) => void,
): AsyncGenerator<readonly Entry[], void, undefined> {
  const problems: string[] = [];
  const onCorrupt = (problem: string, isIndexLost: boolean): void => {
    problems.push(problem);
    if (isIndexLost) onLoss(`may lack some writes and deletions, because ${problem}`);
  };
  const shown: string[] = [];
  let lost = 0;
  for await (const entries of mergedEntries(repository, layers, 'records', { partitions, onCorrupt })) {
    for (const { key, record } of entries)
      if (record === undefined && ++lost <= lostKeysShownMax)
        shown.push(placeOf(splitRecordKey(Buffer.from(key.slice(2), 'latin1'))));
    const intact = entries.filter(({ record }) => record !== undefined);
    if (intact.length > 0) yield intact;
  }
  if (lost > shown.length) shown.push(`and ${grouped(lost - shown.length)} more`);
  if (lost > 0)
    onLoss(
      `lacks ${grouped(lost)} ${lost === 1 ? 'key' : 'keys'}, because ${problems.join(', and ')}:\n  ${shown.join('\n  ')}`,
    );
}

function unprovenWarnings({ name, unproven }: LayeredBucket): string[] {
  return unproven === null ? [] : [`bucket ${name} may hold part of a transaction, because ${unproven}`];
}

/** Computes `LayeredBucket.digest`. */
export class ScanDigest {
  readonly #hash = createHash('sha256');

  add(entries: readonly Entry[]): void {
    this.#hash.update(entries.map(encodeEntry).join(''), 'latin1');
  }

  finish(): string {
    return this.#hash.digest('hex');
  }
}

class KeyedRecord implements SavedRecord {
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  get place(): string {
    return placeOf(findKey(this.bytes).key);
  }
}

function placeOf({ key, group, groupKey }: RecordName | Key): string {
  const quoted = (bytes: Uint8Array): string => JSON.stringify(Buffer.from(bytes).toString());
  return group?.length ? `group ${quoted(group)}, key ${quoted(groupKey ?? key)}` : `key ${quoted(key)}`;
}

async function objectProblems(
  repository: Repository,
  buckets: readonly LayeredBucket[],
  { onProgress }: CheckOptions,
): Promise<string[]> {
  const problems: string[] = [];
  const objects = objectsOf(buckets);
  let checked = 0;
  await forEachConcurrently(objects, downloadsMax, async (object) => {
    await repository.download(object).catch((error) => problems.push(problemOf(error)));
    onProgress(++checked / objects.length);
  });
  return problems;
}

/** Returns the first problem of each bucket. */
async function recordProblems(
  repository: Repository,
  { partitions }: RepositoryManifest,
  buckets: readonly LayeredBucket[],
  { onProgress }: CheckOptions,
  signal: AbortSignal | undefined,
): Promise<string[]> {
  const total = buckets.reduce((sum, { records }) => sum + records, 0);
  let checked = 0;
  const check = async (bucket: LayeredBucket): Promise<void> => {
    const isCorrected = bucket.corrections.length > 0;
    const digest = new ScanDigest();
    let records = 0;
    for await (const entries of mergedEntries(repository, allLayers(bucket), 'records')) {
      signal?.throwIfAborted();
      for (const entry of entries) checkRecord(entry, partitions);
      if (!isCorrected) digest.add(entries);
      records += entries.length;
      checked += entries.length;
      onProgress(checked / total);
    }
    if (isCorrected)
      for await (const entries of mergedEntries(repository, bucket.layers, 'index')) digest.add(entries);
    if (digest.finish() !== bucket.digest || records !== bucket.records)
      throw new CorruptBackup('its layers do not add up to the records that were scanned');
  };
  const problems: string[] = [];
  for (const bucket of buckets)
    await check(bucket).catch((error) => problems.push(`bucket ${bucket.name}: ${problemOf(error)}`));
  return problems;
}

function checkRecord(entry: Entry, partitions: number): void {
  const record = entry.record as Uint8Array;
  let actual: Entry;
  try {
    ExportedRecord.decode(record);
    actual = entryOf(record, partitions);
  } catch (cause) {
    throw new CorruptBackup(`a record cannot be decoded: ${(cause as Error).message}`, { cause });
  }
  if (actual.key !== entry.key || actual.hash !== entry.hash)
    throw new CorruptBackup('a record does not match its index');
}

/** A failure of the storage says nothing about the backup, so it is rethrown. */
function problemOf(error: unknown): string {
  if (error instanceof CorruptBackup) return error.message;
  throw error;
}
