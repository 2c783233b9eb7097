/**
 * An LSM that stores large values in separate files (WiscKey, Lu et al., FAST 2016). Compaction rewrites each entry about ten
 * times, which is expensive for large values, so the LSM stores only a pointer to the value (value-place.ts).
 *
 * A pointer is written only after its value is durable. A file is removed only after every pointer to it has been durably replaced
 * or deleted. A dangling pointer therefore means corruption, and is treated like a value that fails its checksum.
 */

import { rewriteRoomBytes, valueFileBytesMax } from '../../core/disk-reserve.ts';
import type { Timer, Timers } from '../../env/env.ts';
import type {
  DirectoryMark,
  EngineKind,
  EngineOperation,
  EntryBlock,
  KeyRange,
  ReclaimLimits,
  StorageEngine,
  WriteOptions,
} from '../engine.ts';
import { engineError, FailStop } from '../engines/engine-failure.ts';
import { pooledCompaction, pooledRead } from '../engines/pooled-read.ts';
import { measureShare } from '../shared-disk.ts';
import { ValueCollection, type ValueMove } from './value-collection.ts';
import { type FoundValue, ValueFiles } from './value-files.ts';
import { encodePointer, isSamePointer, placeIn } from './value-place.ts';
import { WriteGate } from './write-gate.ts';

export interface LargeValueOptions {
  /** The directory of the value files, which is created if necessary. */
  readonly folder: string;
  readonly valueBytesMin: number;
  /** Selects additional values for value files. */
  readonly isLarge?: (key: Uint8Array, value: Uint8Array) => boolean;
  /** Default: 64 MiB. */
  readonly fileBytesMax?: number;
  /** If omitted, space is reclaimed only when a file fills up, and a purge doesn't wait for room. */
  readonly timers?: Pick<Timers, 'every'> | undefined;
  /** See `EngineOptions.diskStores`. */
  readonly diskStores?: number | undefined;
}

type OpenedOptions = LargeValueOptions & Required<Pick<LargeValueOptions, 'fileBytesMax'>>;
type Entry = readonly [Uint8Array, Uint8Array];
type Lsm = StorageEngine & Required<Pick<StorageEngine, 'blocks' | 'removeRange'>>;

/** The `blocks` method starts a new block once the values in the current block reach this total size. */
const blockBytes = 256 * 1024;
const pollIntervalMs = 60_000;
const allKeys: KeyRange = { from: new Uint8Array(0), to: Uint8Array.of(0xff) };

/** Wraps an open LSM with value files. Closing the result also closes the LSM. Throws EngineError. */
export async function withLargeValues(lsm: Lsm, options: LargeValueOptions): Promise<StorageEngine> {
  const { folder, fileBytesMax = valueFileBytesMax } = options;
  try {
    const files = await ValueFiles.open(folder, fileBytesMax);
    return new LargeValueEngine(lsm, files, { ...options, fileBytesMax });
  } catch (cause) {
    throw engineError(cause, 'opening', folder);
  }
}

class LargeValueEngine implements StorageEngine {
  readonly kind: EngineKind;
  readonly failed: StorageEngine['failed'];
  readonly compaction: StorageEngine['compaction'];
  readonly tailDropped: boolean;
  readonly mark?: DirectoryMark;
  readonly #lsm: Lsm;
  readonly #files: ValueFiles;
  readonly #options: OpenedOptions;
  readonly #state: FailStop;
  readonly #gate = new WriteGate();
  readonly #collection: ValueCollection;
  /** One promise per open iterator, resolved when the iterator finishes or the engine closes. */
  readonly #walks = new Set<PromiseWithResolvers<void>>();
  readonly #timer: Timer | undefined;
  /** Whether something was written or deleted since the timer last fired. */
  #hasChanged = false;
  /** The number of the newest file when garbage collection was last triggered. */
  #collectedAt: number;

  constructor(lsm: Lsm, files: ValueFiles, options: OpenedOptions) {
    this.kind = lsm.kind;
    this.failed = lsm.failed;
    this.compaction = lsm.compaction;
    this.tailDropped = lsm.tailDropped;
    if (lsm.mark !== undefined) this.mark = lsm.mark;
    this.#lsm = lsm;
    this.#files = files;
    this.#options = options;
    this.#state = new FailStop(options.folder);
    this.#collectedAt = files.newest;
    this.#collection = new ValueCollection({
      files,
      fileBytesMax: options.fileBytesMax,
      timers: options.timers,
      roomBytes: async () =>
        rewriteRoomBytes(
          (await measureShare(options.folder, options.diskStores))?.free ?? Number.POSITIVE_INFINITY,
        ),
      isCurrent: (found) => this.#isCurrent(found),
      currentIn: (file) => this.#currentIn(file),
      move: (moves) => this.#move(moves),
      unused: () => this.#unused(),
      onFailed: (cause) => this.#state.fail(cause, 'writing to'),
    });
    this.#timer = options.timers?.every(pollIntervalMs, () => {
      if (this.#hasChanged) this.#collection.timePassed();
      this.#hasChanged = false;
    });
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#state.check();
    const value = this.#lsm.get(key);
    return value === undefined ? undefined : this.#resolved(key, value);
  }

  prefetch(key: Uint8Array): Promise<void> | undefined {
    if (this.#lsm.prefetch === undefined) return undefined;
    const pointer = this.#lsm.prefetch(key);
    if (this.#files.newest === 0) return pointer;
    return pointer === undefined ? this.#prefetchValue(key) : pointer.then(() => this.#prefetchValue(key));
  }

  #prefetchValue(key: Uint8Array): Promise<void> | undefined {
    try {
      const value = this.#lsm.get(key);
      const place = value && placeIn(key, value);
      return place && pooledRead(() => this.#files.prefetch(place));
    } catch {
      // The get that follows reports the error.
      return undefined;
    }
  }

  #resolved(key: Uint8Array, value: Uint8Array): Uint8Array {
    const place = placeIn(key, value);
    if (place === undefined) return value;
    try {
      return this.#files.read(place);
    } catch (cause) {
      // EIO means a bad sector. Return an empty value, which fails its checksum, so that the record is repaired from peers.
      if ((cause as NodeJS.ErrnoException).code === 'EIO') return new Uint8Array(0);
      throw engineError(cause, 'reading from', this.#options.folder);
    }
  }

  write(operations: readonly EngineOperation[], options: WriteOptions): Promise<void> {
    this.#hasChanged = true;
    return this.#gate.write(() => {
      this.#state.check();
      if (!operations.some(this.#isLarge)) return this.#lsm.write(operations, options);
      return this.#withPlaces(operations).then((placed) => this.#lsm.write(placed, options));
    });
  }

  readonly #isLarge = (operation: EngineOperation): operation is Extract<EngineOperation, { kind: 'put' }> =>
    operation.kind === 'put' &&
    (operation.value.length >= this.#options.valueBytesMin ||
      this.#options.isLarge?.(operation.key, operation.value) === true);

  /** Appends the large values to a file and returns the operations with pointers in their place. */
  async #withPlaces(operations: readonly EngineOperation[]): Promise<readonly EngineOperation[]> {
    const places = (await this.#append(operations.filter(this.#isLarge))).values();
    return operations.map((operation) => {
      const place = this.#isLarge(operation) ? places.next().value : undefined;
      const { key } = operation;
      return place === undefined ? operation : { kind: 'put', key, value: encodePointer(key, place) };
    });
  }

  async #append(values: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[]) {
    try {
      const places = await this.#files.append(values);
      if (this.#files.newest > this.#collectedAt) {
        this.#collectedAt = this.#files.newest;
        this.#collection.fileFull();
      }
      return places;
    } catch (cause) {
      throw this.#state.fail(cause, 'writing to');
    }
  }

  removeRange(range: Pick<KeyRange, 'from' | 'to'>): Promise<void> {
    this.#hasChanged = true;
    return this.#gate.remove(async () => {
      this.#state.check();
      await this.#lsm.removeRange(range);
    });
  }

  async reclaim(range: Pick<KeyRange, 'from' | 'to'>): Promise<void> {
    this.#state.check();
    await pooledCompaction(async () => await this.#lsm.reclaim?.(range));
  }

  async *entries(range: KeyRange): AsyncIterable<Entry> {
    const end = this.#beginWalk();
    try {
      for await (const [key, value] of this.#lsm.entries(range)) {
        this.#state.check();
        yield range.keysOnly === true ? [key, value] : [key, this.#resolved(key, value)];
      }
    } finally {
      end();
    }
  }

  async *blocks(ranges: readonly KeyRange[], expected: number): AsyncIterable<readonly EntryBlock[]> {
    const end = this.#beginWalk();
    try {
      for await (const blocks of this.#lsm.blocks(ranges, expected)) {
        for (const { at, entries } of blocks) yield* this.#resolvedBlocks(at, entries);
      }
    } finally {
      end();
    }
  }

  /** Replaces each pointer with the value that it points to. The values may be large, so the block may be split into several. */
  *#resolvedBlocks(at: number, entries: readonly Entry[]): Iterable<readonly EntryBlock[]> {
    let resolved: Entry[] = [];
    let bytes = 0;
    for (const entry of entries) {
      this.#state.check();
      const whole = this.#resolved(entry[0], entry[1]);
      resolved.push(whole === entry[1] ? entry : [entry[0], whole]);
      bytes += whole.length;
      if (bytes < blockBytes) continue;
      yield [{ at, entries: resolved }];
      resolved = [];
      bytes = 0;
    }
    if (resolved.length > 0) yield [{ at, entries: resolved }];
  }

  /** Registers an iterator, whose snapshot may contain old pointers. Returns a function that unregisters it. */
  #beginWalk(): () => void {
    this.#state.check();
    const walk = Promise.withResolvers<void>();
    this.#walks.add(walk);
    return () => {
      this.#walks.delete(walk);
      walk.resolve();
    };
  }

  purgeValues(
    isGone: (key: Uint8Array) => boolean,
    signal: AbortSignal,
    onNoRoom?: () => void,
  ): Promise<void> {
    return this.#collectAll((seal) => this.#collection.purge(seal, isGone, signal, onNoRoom));
  }

  reclaimValues(limits: ReclaimLimits, signal: AbortSignal): Promise<void> {
    return this.#collectAll((seal) => this.#collection.reclaim(seal, limits, signal));
  }

  async #collectAll(collect: (seal: () => Promise<void>) => Promise<void>): Promise<void> {
    this.#state.check();
    try {
      // Seal the file only while no write is in flight. Otherwise, a value could appear unused because its
      // pointer hasn't been written yet.
      await collect(() => this.#gate.alone(() => this.#files.seal()));
    } catch (cause) {
      throw this.#state.fail(cause, 'writing to');
    }
  }

  indexBytes(): number {
    return this.#lsm.indexBytes?.() ?? 0;
  }

  valueFileBytes(): number {
    return this.#files.bytes;
  }

  async sizeBytes(): Promise<number> {
    this.#state.check();
    return (await this.#lsm.sizeBytes()) + this.#files.bytes;
  }

  async flush(): Promise<void> {
    this.#state.check();
    // Large values are already durable.
    await this.#lsm.flush();
  }

  async close(): Promise<void> {
    if (!this.#state.close()) return;
    this.#timer?.cancel();
    // The collector may be waiting for an iterator that will never finish. No iterator can read another value from now on.
    for (const walk of this.#walks) walk.resolve();
    await this.#collection.stop();
    await this.#gate.idle();
    try {
      await this.#files.close();
    } finally {
      await this.#lsm.close();
    }
  }

  // ---- garbage collection callbacks ----

  #isCurrent({ key, place }: FoundValue): boolean {
    const value = this.#lsm.get(key);
    const current = value === undefined ? undefined : placeIn(key, value);
    return current !== undefined && isSamePointer(current, place);
  }

  async #currentIn(file: number): Promise<readonly FoundValue[]> {
    const found: FoundValue[] = [];
    for await (const [key, value] of this.#lsm.entries(allKeys)) {
      // Stop early if the engine is closing, because `close` waits for this scan.
      this.#state.check();
      const place = placeIn(key, value);
      if (place?.file === file) found.push({ key, place });
    }
    return found;
  }

  #move(moves: readonly ValueMove[]): Promise<void> {
    return this.#gate.alone(async () => {
      const current = moves.filter(({ from }) => this.#isCurrent(from));
      const operations = current.map(({ from: { key }, to }): EngineOperation => {
        return { kind: 'put', key, value: encodePointer(key, to) };
      });
      if (operations.length > 0) await this.#lsm.write(operations, { sync: false });
    });
  }

  async #unused(): Promise<void> {
    await this.#lsm.flush();
    await Promise.all(Array.from(this.#walks, ({ promise }) => promise));
  }
}
