/**
 * The B-tree engine: LMDB through lmdb-js (copy-on-write, memory-mapped; http://www.lmdb.tech/doc). It favors reads, because a get
 * traverses mapped pages without a system call.
 *
 * The library enables `overlappingSync` by default, but this engine disables it. That option exposes commits before they are
 * durable, leaves `flushed` pending forever after a failed flush, and relies on the boot ID during recovery. Without the option,
 * LMDB writes the pages, calls fdatasync, and then writes the meta page with O_DSYNC. Every write is therefore synced, and group
 * commit amortizes the cost.
 */

import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { open, type RootDatabase, type Transaction } from 'lmdb';
import { assert } from '../../../core/assert.ts';
import { compareBytes, equalBytes } from '../../../core/bytes.ts';
import { directorySizeBytes, pathExists, syncDirectory, syncFile } from '../../data-directory/directories.ts';
import { type DirectoryLock, lockDirectory } from '../../data-directory/directory-lock.ts';
import { readDirectoryMark } from '../../data-directory/directory-marker.ts';
import { measureSpace } from '../../data-directory/disk-space.ts';
import type {
  DirectoryMark,
  EngineOperation,
  EngineOptions,
  EntryBlock,
  KeyRange,
  StorageEngine,
} from '../../engine.ts';
import { corruptError, engineError, FailStop } from '../engine-failure.ts';
import { checkBtreeFile } from './btree-check.ts';
import { mapBytes } from './btree-pages.ts';

/** LMDB's maximum key length with 4 KiB pages. Kindred's keys are at most 3 + 64 + 1 + 1,024 bytes long. */
const keyLengthMax = 1978;

/** The number of entries and ranges to read before yielding to other work. */
const readsPerYield = 64;

/** Verifies and opens the LMDB database in `path`/btree. Throws EngineError. */
export async function openBtreeEngine(
  options: Pick<EngineOptions, 'path' | 'integrityCheck'>,
): Promise<StorageEngine> {
  const { path } = options;
  const lock = await lockDirectory(path);
  try {
    const folder = join(path, 'btree');
    const mark = await readDirectoryMark(path);
    const mustExist = mark.found.length > 0 && pathExists(folder);
    await mkdir(folder, { recursive: true });
    await checkBtreeFile(join(folder, 'data.mdb'), { pages: options.integrityCheck !== 'quick', mustExist });
    const lmdb = open<Buffer, Uint8Array>({
      path: folder,
      noSubdir: false,
      encoding: 'binary',
      keyEncoding: 'binary',
      overlappingSync: false,
      // With this option on, the library creates an internal promise in each event-loop iteration and never handles its rejection.
      eventTurnBatching: false,
      mapSize: mapBytes,
    });
    // LMDB doesn't sync a new file. From the first marker on, an empty file counts as corrupt.
    if (!mustExist)
      await Promise.all([syncFile(join(folder, 'data.mdb')), syncDirectory(folder)]).catch(
        async (error: unknown) => {
          await lmdb.close();
          throw error;
        },
      );
    return new BtreeEngine(lmdb, lock, path, mark);
  } catch (cause) {
    // Report the original error, not a follow-on error from unlocking.
    await lock.release().catch(() => undefined);
    throw engineError(cause, 'opening the store in', path);
  }
}

type PageCounts = Readonly<
  Record<
    'pageSize' | 'lastPageNumber' | 'treeBranchPageCount' | 'treeLeafPageCount' | 'overflowPages',
    number
  >
>;

class BtreeEngine implements StorageEngine {
  readonly kind = 'btree';
  readonly mark: DirectoryMark;
  /** Commits are atomic, because the meta page changes only after the data pages are on disk. */
  readonly tailDropped = false;
  readonly #lmdb: RootDatabase<Buffer, Uint8Array>;
  readonly #lock: DirectoryLock;
  readonly #path: string;
  readonly #state: FailStop;
  readonly #writing = new Set<Promise<unknown>>();
  readonly #iterating = new Set<{ return?(): unknown }>();

  constructor(
    lmdb: RootDatabase<Buffer, Uint8Array>,
    lock: DirectoryLock,
    path: string,
    mark: DirectoryMark,
  ) {
    this.mark = mark;
    this.#lmdb = lmdb;
    this.#lock = lock;
    this.#path = path;
    this.#state = new FailStop(path);
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#state.check();
    try {
      return this.#lmdb.getBinary(key);
    } catch (cause) {
      throw this.#state.readError(cause);
    }
  }

  async write(operations: readonly EngineOperation[]): Promise<void> {
    this.#state.check();
    for (const { key } of operations)
      assert(key.length > 0 && key.length <= keyLengthMax, 'invalid key length for a B-tree entry');
    const commit = this.#commit(operations);
    this.#writing.add(commit);
    try {
      await commit;
    } catch (cause) {
      throw await this.#state.failWith(this.#reasonOf(cause, operations), 'writing to');
    } finally {
      this.#writing.delete(commit);
    }
  }

  async *entries(range: KeyRange): AsyncIterable<readonly [Uint8Array, Uint8Array]> {
    const transaction = this.#beginRead();
    const found = this.#lmdb.getRange({
      ...(range.reverse === true
        ? { start: range.to, end: range.from, reverse: true, exclusiveStart: true, inclusiveEnd: true }
        : { start: range.from, end: range.to }),
      transaction,
    });
    let iterator: Iterator<{ key: Uint8Array; value: Buffer }> | undefined;
    const reading = {
      return(): void {
        iterator?.return?.();
        transaction.done();
      },
    };
    this.#iterating.add(reading);
    try {
      iterator = found[Symbol.iterator]();
      let last: Uint8Array | undefined;
      for (let left = range.limit ?? Number.POSITIVE_INFINITY; left > 0; left--) {
        const next = iterator.next();
        if (next.done === true) return this.#checkEnd(range, last, transaction);
        // Copy the key, because the caller owns the entry.
        last = Buffer.from(next.value.key);
        yield [next.value.key, next.value.value];
        this.#state.check();
      }
    } catch (cause) {
      throw this.#state.readError(cause);
    } finally {
      // End the read transaction, which would otherwise prevent pages from being reused.
      if (this.#iterating.delete(reading)) reading.return();
    }
  }

  /** Uses one read transaction for all ranges, because many open cursors slow each other down. */
  async *blocks(ranges: readonly KeyRange[]): AsyncIterable<readonly EntryBlock[]> {
    const transaction = this.#beginRead();
    const reading = { return: () => transaction.done() };
    this.#iterating.add(reading);
    try {
      let blocks: EntryBlock[] = [];
      let looked = 0;
      for (const [at, { from, to }] of ranges.entries()) {
        let [start, isWhole] = [from, false];
        while (!isWhole) {
          // Don't keep a cursor open across a yield, because the engine may be closed in the meantime.
          const read = this.#lmdb.getRange({ start, end: to, limit: readsPerYield, transaction });
          const entries = [...read].map(({ key, value }) => [key, value] as const);
          if (entries.length > 0) blocks.push({ at, entries });
          isWhole = entries.length < readsPerYield;
          if (isWhole) this.#checkEnd({ from: start, to }, entries.at(-1)?.[0], transaction);
          looked += 1 + entries.length;
          if (looked < readsPerYield) continue;
          yield blocks;
          this.#state.check();
          [blocks, looked] = [[], 0];
          if (!isWhole) start = Buffer.concat([entries.at(-1)?.[0] ?? start, Buffer.alloc(1)]);
        }
      }
      yield blocks;
    } catch (cause) {
      throw this.#state.readError(cause);
    } finally {
      if (this.#iterating.delete(reading)) transaction.done();
    }
  }

  #beginRead(): Transaction {
    this.#state.check();
    try {
      return this.#lmdb.useReadTransaction();
    } catch (cause) {
      throw this.#state.readError(cause);
    }
  }

  /**
   * Verifies that a cursor that stopped at the key `last` really reached the end of the range, and throws if
   * it didn't. A corrupt page can yield an empty key, which lmdb-js mistakes for the end. The end is real if
   * the next key is outside the range, or if the store has no further key.
   */
  #checkEnd(range: KeyRange, last: Uint8Array | undefined, transaction: Transaction): void {
    const { from, to, reverse = false } = range;
    const isBelow = (key: Uint8Array): boolean => compareBytes(key, from) < 0;
    const isAbove = (key: Uint8Array): boolean => compareBytes(key, to) >= 0;
    const [isBeforeStart, isPastEnd] = reverse ? [isAbove, isBelow] : [isBelow, isAbove];
    const start = last ?? (reverse ? to : from);
    const exclusiveStart = reverse || last !== undefined;
    // Without `inclusiveEnd`, a descending cursor would omit the smallest possible key.
    const unbounded = { inclusiveEnd: true, transaction };
    const [next] = this.#lmdb.getKeys({ ...unbounded, start, exclusiveStart, reverse });
    if (next === undefined) {
      const [final] = this.#lmdb.getKeys({ ...unbounded, reverse: !reverse });
      if (final === undefined || (last === undefined ? isBeforeStart(final) : equalBytes(final, last)))
        return;
    } else if (isPastEnd(next)) return;
    throw corruptError(this.#path, 'a range contains an unreadable page');
  }

  /** The file never shrinks, but later writes reuse its free pages. */
  reusableBytes(): number {
    this.#state.check();
    const stats = this.#lmdb.getStats() as PageCounts;
    const used = stats.treeBranchPageCount + stats.treeLeafPageCount + stats.overflowPages;
    return Math.max(0, stats.lastPageNumber - used) * stats.pageSize;
  }

  async sizeBytes(): Promise<number> {
    this.#state.check();
    return directorySizeBytes(join(this.#path, 'btree'));
  }

  /** Every write is synced, so flushing only has to wait for the writes in flight. */
  async flush(): Promise<void> {
    this.#state.check();
    await Promise.allSettled(this.#writing);
    this.#state.check();
  }

  async close(): Promise<void> {
    if (!this.#state.close()) return;
    try {
      await Promise.allSettled(this.#writing);
      // A cursor that outlives its environment would read unmapped memory.
      for (const iterator of this.#iterating) iterator.return?.();
      this.#iterating.clear();
      await this.#lmdb.close();
    } catch (cause) {
      throw engineError(cause, 'closing', this.#path);
    } finally {
      await this.#lock.release();
    }
  }

  /** Checks whether the disk is full, because LMDB reports a short write as a generic I/O error. */
  async #reasonOf(cause: unknown, operations: readonly EngineOperation[]): Promise<unknown> {
    const reason = await causeOfCommitError(cause);
    const error = engineError(reason, 'writing to', this.#path);
    if (error.code !== 'io-error') return error;
    const free = (await measureSpace(this.#path))?.free ?? Number.POSITIVE_INFINITY;
    const wanted = operations.reduce(
      (bytes, one) => bytes + one.key.length + (one.kind === 'put' ? one.value.length : 0),
      2 ** 20,
    );
    return free < wanted ? engineError(reason, 'writing to', this.#path, 'disk-full') : error;
  }

  async #commit(operations: readonly EngineOperation[]): Promise<void> {
    await this.#lmdb.batch(() => {
      for (const operation of operations) {
        if (operation.kind === 'put') void this.#lmdb.put(operation.key, asBuffer(operation.value));
        else void this.#lmdb.remove(operation.key);
      }
    });
  }
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Returns the real cause of a failed commit. lmdb-js reports it through `commitError`, a promise that rejects with the cause. */
async function causeOfCommitError(error: unknown): Promise<unknown> {
  const { commitError } = error as { commitError?: Promise<unknown> };
  if (commitError === undefined) return error;
  return commitError.then(
    () => error,
    (reason: unknown) => reason,
  );
}
