/**
 * Reclaims the space of overwritten and deleted values. Whenever a file fills up, the collector examines two older files. If less
 * than half of a file is live, the collector rewrites the live values and removes the file. Frequently overwritten values therefore
 * take about twice their size on disk.
 *
 * A workload of only deletions never fills a file, so the collector also examines one file periodically. If it removes that file,
 * it continues with the next one.
 */

import { Semaphore, sleep } from '../../env/async.ts';
import { AbortableTasks, type BackgroundService } from '../../env/background-service.ts';
import type { Timers } from '../../env/env.ts';
import { EngineError, type ReclaimLimits } from '../engine.ts';
import { entryBytes } from './value-entry.ts';
import { BrokenFileError, type FoundValue, type LargeValue, type ValueFiles } from './value-files.ts';
import type { ValuePlace } from './value-place.ts';

export interface ValueCollectionDependencies {
  readonly files: ValueFiles;
  readonly fileBytesMax: number;
  /** Without timers, a purge can't wait for room, so it rewrites files regardless. */
  readonly timers?: Pick<Timers, 'every'> | undefined;
  /** Measures the disk space that the copies of one file's live values may use. */
  readonly roomBytes: () => Promise<number>;
  /** Returns true if the key still points to this value. */
  readonly isCurrent: (found: FoundValue) => boolean;
  /** Finds a file's live values by scanning the whole LSM. This is slow. */
  readonly currentIn: (file: number) => Promise<readonly FoundValue[]>;
  /** Updates each key's pointer, unless the key has changed in the meantime. */
  readonly move: (moves: readonly ValueMove[]) => Promise<void>;
  /** Resolves when all previous writes are durable and all iterators that may hold old pointers have finished. */
  readonly unused: () => Promise<void>;
  readonly onFailed: (error: unknown) => void;
}

export interface ValueMove {
  readonly from: FoundValue;
  readonly to: ValuePlace;
}

/** A file is rewritten if less than this share of it is live. */
const keptShare = 0.5;
const filesExaminedPerRollover = 2;
/** Values are moved in small batches, because client writes block while the pointers are updated. */
const movedBytes = 1024 * 1024;
const movedValues = 64;
/** How often a purge retries the files that didn't fit on the disk. */
const purgeRetryMs = 10_000;

export class ValueCollection implements BackgroundService {
  readonly #deps: ValueCollectionDependencies;
  /** The file that was examined last. */
  #last = 0;
  /** The number of files left to examine. */
  #polls = 0;
  readonly #tasks: AbortableTasks;
  /** Keeps a purge and an ordinary collection from moving values at the same time. */
  readonly #exclusive = new Semaphore(1);

  constructor(dependencies: ValueCollectionDependencies) {
    this.#deps = dependencies;
    this.#tasks = new AbortableTasks(dependencies.onFailed);
  }

  fileFull(): void {
    this.#poll(filesExaminedPerRollover);
  }

  /** Examines one file, unless a collection is already running. A timer calls this when values may have been deleted. */
  timePassed(): void {
    if (this.#polls === 0) this.#poll(1);
  }

  #poll(times: number): void {
    const isIdle = this.#polls === 0;
    this.#polls += times;
    if (isIdle) void this.#tasks.run((signal) => this.#collect(signal));
  }

  async #collect(signal: AbortSignal): Promise<void> {
    while (this.#polls > 0 && !signal.aborted) {
      const isRemoved = await this.#exclusive.run(() => this.#collectNext());
      if (!isRemoved) this.#polls--;
    }
  }

  async stop(): Promise<void> {
    await this.#tasks.stop();
    // Wait for a purge, which reports its errors to its caller and so isn't one of the tasks.
    await this.#exclusive.run(async () => {});
  }

  /**
   * Calls `seal`, and then removes the values of the keys that match `isGone`. Their files are rewritten even if mostly live. If a
   * file's live values don't fit on the disk, the purge continues with the other files, calls `onNoRoom`, and waits for room.
   */
  async purge(
    seal: () => Promise<void>,
    isGone: (key: Uint8Array) => boolean,
    signal: AbortSignal,
    onNoRoom?: () => void,
  ): Promise<void> {
    const { timers, roomBytes } = this.#deps;
    const waiting = new Set<number>();
    const rewrite = (file: number): Promise<boolean> =>
      this.#rewrite(file, Number.POSITIVE_INFINITY, async (bytes) => {
        if (timers === undefined || bytes <= (await roomBytes())) return true;
        waiting.add(file);
        return false;
      });
    await this.#forEachFile(seal, signal, async (file) => {
      if (await this.#mayHold(file, isGone)) await rewrite(file);
    });
    while (timers !== undefined && waiting.size > 0) {
      onNoRoom?.();
      // Wait without the lock, because other collections may be what frees the room.
      const stop = AbortSignal.any([signal, this.#tasks.signal]);
      await sleep({ after: (delayMs, wake) => timers.every(delayMs, wake) }, purgeRetryMs, stop);
      if (stop.aborted) return;
      const files = new Set(waiting);
      waiting.clear();
      await this.#forEachFile(undefined, signal, async (file) => files.has(file) && (await rewrite(file)));
    }
  }

  /** Calls `seal`, and then rewrites every file that is within the limits. A file without live values needs no room. */
  reclaim(
    seal: () => Promise<void>,
    { deadShare, roomBytes, onNoRoom }: ReclaimLimits,
    signal: AbortSignal,
  ): Promise<void> {
    return this.#forEachFile(seal, signal, (file) =>
      this.#rewrite(file, (1 - deadShare) * this.#deps.files.bytesOf(file), async (bytes) => {
        if (bytes <= roomBytes()) return true;
        onNoRoom?.(bytes);
        return false;
      }),
    );
  }

  #forEachFile(
    seal: (() => Promise<void>) | undefined,
    signal: AbortSignal,
    visit: (file: number) => Promise<unknown>,
  ): Promise<void> {
    return this.#exclusive.run(async () => {
      if (!this.#tasks.signal.aborted) await seal?.();
      for (const file of this.#deps.files.complete) {
        if (this.#tasks.signal.aborted || signal.aborted) return;
        await visit(file);
      }
    });
  }

  async #mayHold(file: number, isGone: (key: Uint8Array) => boolean): Promise<boolean> {
    try {
      for await (const found of this.#deps.files.valuesIn(file))
        if (found.some(({ key }) => isGone(key))) return true;
      return false;
    } catch (error) {
      if (error instanceof BrokenFileError || isDiskError(error)) return true;
      throw error;
    }
  }

  /** Returns whether a file was removed. */
  async #collectNext(): Promise<boolean> {
    const { complete } = this.#deps.files;
    const file = complete.find((each) => each > this.#last) ?? complete[0];
    if (file === undefined) return false;
    this.#last = file;
    return await this.#rewrite(
      file,
      keptShare * this.#deps.fileBytesMax,
      async (bytes) => bytes <= (await this.#deps.roomBytes()),
    );
  }

  /**
   * Moves a file's live values and removes the file. Does nothing if the live values take up `liveBytesMax`
   * or more, or if `fits` rejects their size. Returns whether the file was removed.
   */
  async #rewrite(
    file: number,
    liveBytesMax: number,
    fits: (bytes: number) => Promise<boolean>,
  ): Promise<boolean> {
    const left = await this.#leftOf(file, liveBytesMax);
    if (left === undefined) return false;
    const bytes = left.reduce((sum, { key, place }) => sum + entryBytes(key, place.length), 0);
    if (bytes > 0 && !(await fits(bytes))) return false;
    for (const values of inPortions(left)) {
      const copies = this.#copiesOf(values);
      if (copies === undefined || this.#tasks.signal.aborted) return false;
      await this.#move(values, copies);
    }
    if (this.#tasks.signal.aborted) return false;
    await this.#deps.unused();
    await this.#deps.files.remove(file);
    return true;
  }

  /** Returns the live values of a file, or `undefined` if there are too many to move or the disk can't read them. */
  async #leftOf(file: number, liveBytesMax: number): Promise<readonly FoundValue[] | undefined> {
    const { files, isCurrent, currentIn } = this.#deps;
    const left: FoundValue[] = [];
    let bytes = 0;
    try {
      for await (const found of files.valuesIn(file)) {
        for (const value of found) {
          if (!isCurrent(value)) continue;
          bytes += entryBytes(value.key, value.place.length);
          left.push(value);
        }
        if (bytes >= liveBytesMax || this.#tasks.signal.aborted) return undefined;
      }
      return left;
    } catch (error) {
      if (error instanceof BrokenFileError) return await currentIn(file);
      if (isDiskError(error)) return undefined;
      throw error;
    }
  }

  /** Returns `undefined` if the values can't be read from disk. */
  #copiesOf(values: readonly FoundValue[]): readonly LargeValue[] | undefined {
    try {
      // A corrupt value is copied as is, so readers still detect the corruption.
      return values.map(({ key, place }) => ({ key, value: this.#deps.files.read(place) }));
    } catch (error) {
      if (isDiskError(error)) return undefined;
      throw error;
    }
  }

  async #move(values: readonly FoundValue[], copies: readonly LargeValue[]): Promise<void> {
    const { files, move } = this.#deps;
    const places = await files.append(copies);
    await move(values.map((from, index) => ({ from, to: places[index] as ValuePlace })));
  }
}

/**
 * Returns true for errors such as a bad sector. The collector ignores them, because they are handled when the value is next read.
 */
function isDiskError(error: unknown): boolean {
  return error instanceof EngineError || (error as NodeJS.ErrnoException).syscall !== undefined;
}

function* inPortions(values: readonly FoundValue[]): Iterable<readonly FoundValue[]> {
  let portion: FoundValue[] = [];
  let bytes = 0;
  for (const value of values) {
    portion.push(value);
    bytes += value.place.length;
    if (bytes < movedBytes && portion.length < movedValues) continue;
    yield portion;
    portion = [];
    bytes = 0;
  }
  if (portion.length > 0) yield portion;
}
