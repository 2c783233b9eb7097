/** Compares a bucket's export with its inherited layers, and uploads the difference. */

import { ExportedRecord } from '../../gen/kindred/v1/export.ts';
import { CommandError } from '../../toolkit/output/terminal.ts';
import type { Entry } from '../core/index-entries.ts';
import { type Cursor, takeChanges } from '../core/layer-merge.ts';
import type { SourcePart } from './backup-source.ts';
import { mergedEntries } from './layer-reader.ts';
import type { LayerWriter } from './layer-writer.ts';
import type { Layer, LayeredBucket } from './manifest.ts';
import { entryOf } from './record-entry.ts';
import type { Repository } from './repository.ts';
import { ScanDigest } from './repository-backup.ts';

export interface BucketScan {
  readonly parts: AsyncIterable<SourcePart>;
  readonly inherited: readonly Layer[];
  readonly partitions: number;
  readonly signal: AbortSignal;
  readonly onProgress: (fraction: number, records: number) => void;
}

export interface ScannedBucket extends Pick<LayeredBucket, 'records' | 'layers' | 'digest' | 'corrections'> {
  readonly lastPart: SourcePart;
}

/** Corrections arrive in no order, so each layer of them is sorted in memory. */
const correctionBytesMax = 32 * 1024 * 1024;
/** The approximate memory of an entry, without its key and record. */
const entryBytes = 300;

/** Throws the signal's reason if it is aborted, CorruptBackup if an inherited index is corrupt, and any error from `parts`. */
export async function saveBucket(
  repository: Repository,
  writer: LayerWriter,
  { parts, inherited, partitions, signal, onProgress }: BucketScan,
): Promise<ScannedBucket> {
  const digest = new ScanDigest();
  const corrections: Layer[] = [];
  const corrected = new Map<string, Entry>();
  let correctedBytes = 0;
  let records = 0;
  let lastPart: SourcePart | undefined;
  const writeCorrections = async (): Promise<void> => {
    const sorted = [...corrected.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
    corrected.clear();
    correctedBytes = 0;
    corrections.push(...(await writer.write([sorted], 'later')));
  };
  async function* scanned(): AsyncGenerator<readonly Entry[], void, undefined> {
    let lastKey = '';
    for await (const part of parts) {
      signal.throwIfAborted();
      const entries = part.records.map((record) => entryOf(record, partitions));
      for (const { key } of entries) {
        if (key <= lastKey)
          throw new CommandError(
            'the export is not in the expected order: use the same release of kindred as the nodes',
          );
        lastKey = key;
      }
      digest.add(entries);
      records += entries.length;
      for (const record of part.corrections) {
        const entry = correctionOf(record, partitions);
        corrected.set(entry.key, entry);
        correctedBytes += entryBytes + entry.key.length + record.length;
      }
      if (correctedBytes >= correctionBytesMax) await writeCorrections();
      lastPart = part;
      onProgress(part.progress, records);
      yield entries;
    }
    // If an interrupted scan counted as finished, every key that it hadn't reached would be marked as removed.
    signal.throwIfAborted();
    if (lastPart?.done !== true) throw new Error('assertion failed: an export ends with its last part');
  }
  const saved = mergedEntries(repository, inherited, 'index');
  const own = await writer.write(changes(saved, scanned()), inherited.length === 0 ? 'first' : 'later');
  await writeCorrections();
  const layers = [...inherited, ...own];
  if (corrections.length > 0) {
    records = 0;
    for await (const entries of mergedEntries(repository, [...layers, ...corrections], 'index'))
      records += entries.length;
  }
  return { records, layers, digest: digest.finish(), corrections, lastPart: lastPart as SourcePart };
}

/** A correction without versions means that the key is absent. */
function correctionOf(record: Uint8Array, partitions: number): Entry {
  const entry = entryOf(new Uint8Array(record), partitions);
  const isAbsent = ExportedRecord.decode(record).versions.length === 0;
  return isAbsent ? { key: entry.key, hash: undefined, record: undefined } : entry;
}

type Batches = AsyncGenerator<readonly Entry[], void, undefined>;

async function* changes(savedBatches: Batches, scannedBatches: Batches): Batches {
  const next = async (batches: Batches): Promise<Cursor | undefined> => {
    const { done, value } = await batches.next();
    return done === true ? undefined : { entries: value, at: 0 };
  };
  try {
    let saved = await next(savedBatches);
    let scanned = await next(scannedBatches);
    while (saved !== undefined || scanned !== undefined) {
      yield takeChanges(saved, scanned);
      if (saved !== undefined && saved.at === saved.entries.length) saved = await next(savedBatches);
      if (scanned !== undefined && scanned.at === scanned.entries.length)
        scanned = await next(scannedBatches);
    }
  } finally {
    await Promise.all([savedBatches.return(), scannedBatches.return()]);
  }
}
