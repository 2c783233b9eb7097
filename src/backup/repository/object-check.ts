/** Finds missing, truncated and archived objects from listings, which cost far less than downloading a backup. */

import { forEachConcurrently } from '../../env/async.ts';
import type { Random } from '../../env/env.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { dataFolder, type ListedBackup, newestSuccesses } from '../core/chains.ts';
import type { BackupOptions } from './backup-options.ts';
import { objectsOf, type StoredBackup, type StoredObject } from './manifest.ts';
import type { ListedObject } from './object-store.ts';
import type { Repository } from './repository.ts';

export const downloadsMax = 4;
const sampleObjectsMax = 16;
const sampleBytes = 8 * 1024 * 1024;

/** It remembers what it has seen, so use a new one for each decision. */
export class ObjectCheck {
  readonly #repository: Repository;
  readonly #listings = new Map<string, Promise<ReadonlyMap<string, ListedObject>>>();
  readonly #downloads = new Map<string, Promise<unknown>>();

  constructor(repository: Repository) {
    this.#repository = repository;
  }

  /** Throws CorruptBackup for the first object that can't be read, and CommandError if the storage fails. */
  async require({ listed, manifest }: StoredBackup): Promise<void> {
    const repository = this.#repository;
    const listing = await cached(this.#listings, listed.chain.name, async () => {
      const objects = await repository.store.list(`${dataFolder}${listed.chain.name}/`);
      return new Map(objects.map((object) => [object.name, object]));
    });
    for (const object of objectsOf(manifest.buckets)) {
      const found = listing.get(object.name);
      if (found?.bytes === object.bytes && found.isArchived !== true) continue;
      // The listing may be stale, and an archived object may have been restored.
      await cached(this.#downloads, object.name, async () => void (await repository.download(object)));
    }
  }
}

/** Yields the newest success of each chain, newest first, unless it is known or found to be unusable. */
export async function* intactSuccesses(
  repository: Repository,
  backups: readonly ListedBackup[],
  { memory, note }: Pick<BackupOptions, 'memory' | 'note'>,
): AsyncGenerator<StoredBackup, void, undefined> {
  const check = new ObjectCheck(repository);
  for (const listed of newestSuccesses(backups)) {
    if (memory.corruptChains.has(listed.chain.name)) continue;
    try {
      const backup = { listed, manifest: await repository.readManifest(listed) };
      await check.require(backup);
      yield backup;
    } catch (error) {
      if (!(error instanceof UsageError)) throw error;
      note(`error: ${backupText(listed)} cannot be restored: ${error.message}`);
    }
  }
}

export function backupText({ finishedMs }: ListedBackup): string {
  return `the backup that finished at ${new Date(finishedMs).toISOString()}`;
}

/** Compares objects with their checksums. Throws CorruptBackup, CommandError, and the signal's reason. */
export async function readBack(
  repository: Repository,
  objects: readonly StoredObject[],
  signal: AbortSignal,
): Promise<void> {
  await forEachConcurrently(objects, downloadsMax, (object) => repository.download(object), signal);
  signal.throwIfAborted();
}

/** Picks a few objects of records. Reading them reveals what a listing can't, such as a revoked permission or an archive tier. */
export function sampleOf({ manifest }: StoredBackup, random: Random): StoredObject[] {
  const objects = objectsOf(manifest.buckets).filter(({ name }) => name.includes('.records.'));
  const sample: StoredObject[] = [];
  for (let bytes = 0; bytes < sampleBytes && sample.length < sampleObjectsMax; ) {
    const [object] = objects.splice(Math.floor(random.fraction() * objects.length), 1);
    if (object === undefined) break;
    sample.push(object);
    bytes += object.bytes;
  }
  return sample;
}

function cached<Value>(values: Map<string, Value>, key: string, compute: () => Value): Value {
  const value = values.get(key) ?? compute();
  values.set(key, value);
  return value;
}
