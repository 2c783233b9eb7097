/**
 * Makes a storm of listings cheap. A listing seeks in every partition, however few keys its range has. If a small bucket is listed
 * often, this node therefore reads all of its keys once, and keeps them sorted for a short time. The change log supplies the keys
 * that were written since.
 */

import type { RecordRange } from '../core/layout/key-range.ts';
import { bucketNameOf, recordKeysOf } from '../core/layout/record-key.ts';
import { isStatusKey } from '../core/linearizable/status-key.ts';
import type { Env } from '../env/env.ts';
import { bytesOfName, nameOf } from '../env/key-name.ts';
import type { RecordStore } from '../storage/stores/record-store.ts';
import type { ChangeFilter } from './change-filter.ts';
import type { ChangeLog } from './core/change-log.ts';
import { isTombstone } from './core/visible-change.ts';
import { isWatched, prefixOf } from './core/watched-keys.ts';
import type { FollowedShare, WatchedLayout } from './followed-share.ts';

export interface KeyDirectoriesDependencies
  extends Pick<WatchedLayout, 'partitionOf'>,
    Pick<ChangeFilter, 'stagedNames'> {
  readonly env: Pick<Env, 'timers'>;
  readonly records: Pick<RecordStore, 'blocksWithin'>;
  /** Resolves when all previously queued writes have been written. Rejects with EngineError. */
  readonly written: () => Promise<void>;
}

interface Directory {
  /** The keys that were not deleted, in order. See `nameOf`. */
  readonly names: readonly string[];
  /** The directory reflects all changes up to this position. */
  readonly position: number;
}

interface ListedBucket {
  readonly bucket: string;
  readonly share: FollowedShare;
  readonly log: ChangeLog;
  listings: number;
  /** Resolves with `undefined` if the bucket is too large. */
  directory?: Promise<Directory | undefined>;
}

const keepMs = 10_000;
/** The number of listings within `keepMs` at which a bucket gets a directory. */
const listingsMin = 3;
const bucketsMax = 4;
/** The limits on a bucket's keys and on its records, including tombstones. */
const keyBytesMax = 4 * 1024 * 1024;
const recordBytesMax = 32 * 1024 * 1024;
const nameOverheadBytes = 32;
const changesMax = 200_000;

export class KeyDirectories {
  readonly #deps: KeyDirectoriesDependencies;
  readonly #buckets = new Set<ListedBucket>();

  constructor(dependencies: KeyDirectoriesDependencies) {
    this.#deps = dependencies;
  }

  /**
   * Returns every key in the range and the share that isn't deleted, and possibly some that are. Resolves with `undefined` if the
   * bucket lacks a directory, or if there are more than `keysMax` keys. Rejects with EngineError.
   */
  async keysIn(
    range: RecordRange,
    share: FollowedShare,
    log: ChangeLog,
    keysMax: number,
  ): Promise<readonly Uint8Array[] | undefined> {
    const listed = this.#listed(bucketNameOf(range.from), share, log);
    if (listed === undefined || ++listed.listings < listingsMin) return undefined;
    listed.directory ??= this.#read(listed);
    const directory = await listed.directory;
    if (directory === undefined) return undefined;
    const { names, position } = directory;
    if (!log.reachesBackTo(position) || log.end - position > changesMax) return undefined;
    const [from, to] = [firstFrom(names, nameOf(range.from)), firstFrom(names, nameOf(range.to))];
    if (to - from > keysMax) return undefined;
    const found = new Set(names.slice(from, to));
    const keys = { kind: 'range', range } as const;
    // A transaction is acknowledged before its writes enter the log.
    for (const name of this.#deps.stagedNames()) {
      const recordKey = bytesOfName(name);
      if (isWatched(keys, recordKey) && share.has(this.#deps.partitionOf(recordKey))) found.add(name);
    }
    log.readAfter(
      position,
      changesMax,
      (partition, recordKey) => {
        if (share.has(partition) && isWatched(keys, recordKey)) found.add(nameOf(recordKey));
        return found.size > keysMax ? 'stop' : undefined;
      },
      prefixOf(keys),
    );
    return found.size > keysMax ? undefined : [...found].map((name) => new Uint8Array(bytesOfName(name)));
  }

  /** A new cluster map has new shares, so it never finds an old directory. */
  #listed(bucket: string, share: FollowedShare, log: ChangeLog): ListedBucket | undefined {
    for (const known of this.#buckets)
      if (known.bucket === bucket && known.share === share && known.log === log) return known;
    if (this.#buckets.size >= bucketsMax) return undefined;
    const listed = { bucket, share, log, listings: 0 };
    this.#buckets.add(listed);
    this.#deps.env.timers.after(keepMs, () => this.#buckets.delete(listed));
    return listed;
  }

  async #read({ bucket, share, log }: ListedBucket): Promise<Directory | undefined> {
    const { records, written } = this.#deps;
    const position = log.end;
    await written();
    const names: string[] = [];
    let keyBytes = 0;
    let recordBytes = 0;
    for await (const blocks of records.blocksWithin(share.partitions, recordKeysOf(bucket), 1_000))
      for (const [recordKey, read] of blocks.flatMap(({ entries }) => entries)) {
        keyBytes += nameOverheadBytes + recordKey.length;
        if (read.kind === 'found') recordBytes += read.record.length;
        if (keyBytes > keyBytesMax || recordBytes > recordBytesMax) return undefined;
        if (isStatusKey(recordKey) || (read.kind === 'found' && isTombstone(read.record))) continue;
        names.push(nameOf(recordKey));
      }
    return { names: names.sort(), position };
  }
}

/** Returns the index of the first name that is not less than `name`. */
function firstFrom(names: readonly string[], name: string): number {
  let [low, high] = [0, names.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((names[middle] as string) < name) low = middle + 1;
    else high = middle;
  }
  return low;
}
