/**
 * A write-ahead log in front of RocksDB (ADR 36). It makes a small batch durable with one write to a fixed file, and gives the
 * database many batches at once.
 *
 * The log is *attached* while the database holds its position, which is the first page to replay. These rules always hold:
 * - Batches go to the log only while it is attached, and straight to the database only while it isn't, so they stay in order.
 * - The position moves past an entry only with or after the commit that makes the entry durable in the database.
 * - A page is overwritten only after a position beyond it has been synced.
 * - Entries are replayed only onto the state that they continue. After a live copy or corruption, the file can be newer or older than
 *   the database. The position therefore names its attachment, and the database records the end of the entries that it has.
 * - The database keeps the number of the latest attachment after a detach too. A page with a higher one proves that it has lost a commit.
 * - While the log is attached, the database holds a fence, which makes releases that don't know the log reject the store.
 */

import { copyBytes } from '../../../core/byte-slab.ts';
import { compareBytes, equalBytes } from '../../../core/bytes.ts';
import { Semaphore } from '../../../env/async.ts';
import { uncachedNameOf } from '../../../env/key-name.ts';
import type { EngineOperation, KeyRange } from '../../engine.ts';
import { number64, readNumber64 } from '../../number64.ts';
import { corruptError } from '../engine-failure.ts';
import type { LogFile } from './log-file.ts';
import {
  blankFile,
  encodeEntry,
  type FoundEntries,
  findEntries,
  type LogPosition,
  newestAttachment,
  pageBytes,
  pagesFor,
} from './log-pages.ts';
import { FieldReader, FieldWriter, packedBytes } from './packed-fields.ts';

/**
 * Commits are atomic, run in the order of the calls, and all fail once one has. A sync makes every earlier commit durable. Until
 * then, a power failure can lose any of them and still keep later ones, because RocksDB may have several log files.
 */
export interface Database {
  /** The caller owns the result. */
  get(key: Uint8Array): Uint8Array | undefined;
  /** Commits a batch while no other commit is in flight. Gets don't see a synced batch before it is durable. */
  write(operations: readonly EngineOperation[], sync: boolean, isRecorded?: boolean): Promise<void>;
  /** Takes over packed operations and commits them. Gets may see them at once. Several calls may be in flight, but only one with `sync`. */
  apply(packed: Uint8Array<ArrayBuffer>, sync: boolean): Promise<void>;
}

type Lookup = Pick<Database, 'get'>;

export interface FrontLogDependencies {
  readonly file: LogFile;
  readonly database: Database;
  /** Is called when a write or a sync fails, also in the background. The log rejects all later writes. */
  readonly onError: (cause: unknown) => void;
  /** Is called when `FrontLog.end` has moved. */
  readonly onAppended?: () => void;
}

export interface LogFormat {
  /** Replaces the value of its key in the database while the log is attached. Readers still see the original value. */
  readonly fence: { readonly key: Uint8Array; readonly value: Uint8Array };
  /** The size of the file in pages. It also bounds the batches in memory. */
  readonly slots: number;
  /** A larger batch goes straight to the database. This must not exceed half of the slots. */
  readonly entryPagesMax: number;
}

export interface FrontLogOptions extends LogFormat {
  /** At least `slots`. It should be random, so that the file of another run is never replayed. */
  readonly firstPage: number;
  /** The log is attached after this many consecutive batches that suit it, because detaching it costs a sync. */
  readonly streakMin: number;
}

interface Entry {
  /** The number of the page after the entry. */
  readonly end: number;
  readonly packed: Uint8Array;
}

/** The keys of the log's own entries in the database, which directly follow the fence's key. */
export type LogKeys = Readonly<Record<'position' | 'sent' | 'attachment', Uint8Array>>;

export interface StoredPosition extends LogPosition {
  readonly fencedValue: Uint8Array | undefined;
}

const briefUsePenalty = 8;
/** Lower numbers restart in every run, and the database doesn't keep them. */
const firstAttachment = 2 ** 40;

export function logKeysOf({ fence }: LogFormat): LogKeys {
  const after = (zeros: number): Uint8Array => Uint8Array.of(...fence.key, ...new Uint8Array(zeros));
  return { position: after(1), sent: after(2), attachment: after(3) };
}

export function storedPosition(database: Lookup, format: LogFormat): StoredPosition | undefined {
  const stored = database.get(logKeysOf(format).position);
  if (stored === undefined) return undefined;
  const fields = new FieldReader(new Uint8Array(stored).buffer);
  return {
    page: numberIn(fields.take()),
    attachment: numberIn(fields.take()),
    fencedValue: fields.takeOptional(),
  };
}

export function lastAttachment(database: Lookup, format: LogFormat): number {
  const stored = database.get(logKeysOf(format).attachment);
  return stored === undefined ? firstAttachment : numberIn(stored);
}

/**
 * Compares the file with the database, and returns the entries that continue the database's state, even if later ones are lost.
 * `synced` is a position that the file is known to have reached.
 */
export function planReplay(
  database: Lookup,
  file: Buffer,
  format: LogFormat,
  synced?: LogPosition,
): Omit<FoundEntries, 'end'> {
  const isAhead = newestAttachment(file) > lastAttachment(database, format);
  const position = storedPosition(database, format);
  if (position === undefined) return { kind: isAhead ? 'corrupt' : 'whole', entries: [] };
  const found = findEntries(file, position, format);
  const sent = database.get(logKeysOf(format).sent);
  if (sent !== undefined && found.end < numberIn(sent)) return { kind: 'corrupt', entries: [] };
  const isShort = synced?.attachment === position.attachment && found.end < synced.page;
  return isAhead || isShort ? { ...found, kind: 'corrupt' } : found;
}

export class FrontLog {
  readonly #deps: FrontLogDependencies;
  readonly #options: FrontLogOptions;
  readonly #keys: LogKeys;
  readonly #turns = new Semaphore(1);
  readonly #fields = new FieldWriter();
  readonly #pages: Buffer;
  #attached: { readonly firstPage: number; readonly fencedValue: Uint8Array | undefined } | undefined;
  #attachments = 0;
  #streak = 0;
  #directTasks = 0;
  /** These page numbers mark the end of the entries that are in the file, sent to the database, and behind a synced position. */
  #written: number;
  #sent: number;
  #released: number;
  /** The value of `#written` when the file was last blank, or `undefined` before the recovery. */
  #blankAt: number | undefined;
  /** The durable entries that the database may not show yet, oldest first. `#index` covers the first `#indexed` of them. */
  #entries: Entry[] = [];
  #index = new Map<string, Uint8Array | undefined>();
  #indexed = 0;
  #checkpoint: Promise<void> | undefined;
  #failure: { readonly cause: unknown } | undefined;

  constructor(dependencies: FrontLogDependencies, options: FrontLogOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#keys = logKeysOf(options);
    this.#pages = Buffer.alloc(options.entryPagesMax * pageBytes);
    this.#written = this.#sent = this.#released = options.firstPage;
  }

  /** The position after the last durable entry. */
  get end(): LogPosition {
    return { page: this.#written, attachment: this.#attachments };
  }

  /** Replays the log of the previous run, and starts a new one. Call this first. Throws EngineError `damaged`, unless it `acceptsLoss`. */
  async recover(acceptsLoss = false): Promise<{ readonly tailDropped: boolean }> {
    const { file, database } = this.#deps;
    // If the previous run was killed during a sync, its last change to the position isn't durable yet.
    await database.apply(new Uint8Array(0), true);
    const found = planReplay(database, await file.read(), this.#options);
    if (found.kind === 'corrupt' && !acceptsLoss)
      throw corruptError(file.path, "the log is missing or unreadable, or doesn't match the other files");
    const position = storedPosition(database, this.#options);
    if (position !== undefined)
      await database.apply(pack(found.entries, this.#detachment(position.fencedValue)), true);
    this.#attachments = lastAttachment(database, this.#options);
    await file.create(blankFile(this.#written, this.#options.slots));
    this.#blankAt = this.#written;
    return { tailDropped: found.kind !== 'whole' };
  }

  /** The caller owns the result. */
  get(key: Uint8Array): Uint8Array | undefined {
    if (this.#attached === undefined) return this.#deps.database.get(key);
    if (equalBytes(key, this.#options.fence.key)) return this.#attached.fencedValue?.slice();
    if (this.#entries.length === 0) return this.#deps.database.get(key);
    this.#updateIndex();
    const name = uncachedNameOf(key);
    if (!this.#index.has(name)) return this.#deps.database.get(key);
    const value = this.#index.get(name);
    return value === undefined ? undefined : copyBytes(value);
  }

  /** See `StorageEngine.write`. An empty synced batch makes all earlier writes durable. Only the database can record a sync at once. */
  write(operations: readonly EngineOperation[], sync: boolean, isRecorded = false): Promise<void> {
    return this.#inTurn(() => {
      const { fence, entryPagesMax } = this.#options;
      const pages = pagesFor(packedBytes(operations));
      const suits =
        sync &&
        !isRecorded &&
        pages <= entryPagesMax &&
        !operations.some(({ key }) => equalBytes(key, fence.key));
      return suits && this.#attached !== undefined
        ? this.#append(operations, pages)
        : this.#bypass(operations, sync, isRecorded, suits);
    });
  }

  /**
   * Calls `open` when the database's next snapshot will show the ranges as gets see them, and no write that starts later.
   * `open` must queue that snapshot before it returns. The ranges must be sorted. Unless one includes the fence, this costs no sync
   * and delays no write.
   */
  withSnapshot<Result>(ranges: readonly KeyRange[], open: () => Promise<Result>): Promise<Result> {
    const includesFence = ({ from, to }: KeyRange): boolean =>
      compareBytes(from, this.#keys.sent) <= 0 && compareBytes(to, this.#options.fence.key) > 0;
    if (ranges.some(includesFence))
      return this.#turns.run(async () => {
        await this.#guarded(() => this.#detach());
        return await open();
      });
    if (this.#sent < this.#written && this.#mayHaveKeyIn(ranges)) this.#send([], false).catch(this.#fail);
    return open();
  }

  /** Runs a task that changes the database directly. The log stays detached, so every sync covers the changes made so far. */
  async whileDetached(task: () => Promise<void>): Promise<void> {
    this.#directTasks++;
    try {
      await this.#inTurn(() => this.#detach());
      await task();
    } finally {
      this.#directTasks--;
    }
  }

  /** Detaches the log, and runs a task that delays all later writes. */
  alone(task: () => Promise<void>): Promise<void> {
    return this.#inTurn(async () => {
      await this.#detach();
      await task();
    });
  }

  /** Detaches the log and overwrites its entries, which may hold values that have been deleted. */
  erase(): Promise<void> {
    return this.alone(async () => {
      if (this.#blankAt === this.#written) return;
      await this.#deps.file.write(blankFile(this.#written, this.#options.slots), 0);
      this.#blankAt = this.#written;
    });
  }

  /** Makes all further writes fail with `cause`. The file then stays for the next start. */
  stop(cause: unknown): void {
    this.#failure ??= { cause };
  }

  /** Waits for the earlier writes. Unless the log has failed, it leaves a store that doesn't need it. */
  close(): Promise<void> {
    return this.#turns.run(async () => {
      try {
        if (this.#failure !== undefined || this.#blankAt === undefined) return;
        await this.#detach();
        await this.#deps.file.remove();
      } finally {
        await this.#checkpoint;
        await this.#deps.file.close();
      }
    });
  }

  /** The index is built on demand, because the record cache serves most reads of recent writes. */
  #updateIndex(): void {
    while (this.#indexed < this.#entries.length) {
      const reader = new FieldReader((this.#entries[this.#indexed++] as Entry).packed.buffer);
      while (!reader.atEnd) this.#index.set(uncachedNameOf(reader.take()), reader.takeOptional());
    }
  }

  #mayHaveKeyIn(ranges: readonly KeyRange[]): boolean {
    const [first, last] = [ranges[0], ranges.at(-1)];
    if (first === undefined || last === undefined) return false;
    const [from, to] = [uncachedNameOf(first.from), uncachedNameOf(last.to)];
    this.#updateIndex();
    for (const name of this.#index.keys()) if (name >= from && name < to) return true;
    return false;
  }

  #inTurn(task: () => Promise<void>): Promise<void> {
    return this.#turns.run(() => this.#guarded(task));
  }

  async #guarded(task: () => Promise<void>): Promise<void> {
    try {
      this.#check();
      await task();
    } catch (cause) {
      this.#fail(cause);
      throw cause;
    }
  }

  #check(): void {
    if (this.#failure !== undefined) throw this.#failure.cause;
  }

  readonly #fail = (cause: unknown): void => {
    this.stop(cause);
    this.#deps.onError(cause);
  };

  async #append(operations: readonly EngineOperation[], pages: number): Promise<void> {
    // While the log is attached, every earlier write is durable.
    if (operations.length === 0) return;
    const { file } = this.#deps;
    const { slots } = this.#options;
    const end = this.#written + pages;
    while (end > this.#released + slots) {
      await this.#startCheckpoint();
      this.#check();
    }
    this.#fields.clear();
    this.#fields.addOperations(operations);
    const packed = this.#fields.copy();
    encodeEntry(this.#pages, { page: this.#written, attachment: this.#attachments }, packed);
    const slot = this.#written % slots;
    const fitting = Math.min(pages, slots - slot);
    await file.write(this.#pages.subarray(0, fitting * pageBytes), slot * pageBytes);
    if (fitting < pages) await file.write(this.#pages.subarray(fitting * pageBytes, pages * pageBytes), 0);
    this.#check();
    this.#entries.push({ end, packed });
    this.#written = end;
    this.#deps.onAppended?.();
    if (end - this.#released >= slots / 2) void this.#startCheckpoint();
  }

  async #bypass(
    operations: readonly EngineOperation[],
    sync: boolean,
    isRecorded: boolean,
    suits: boolean,
  ): Promise<void> {
    const { database } = this.#deps;
    const { fence, streakMin } = this.#options;
    if (this.#attached !== undefined) {
      const wasBrief = this.#written - this.#attached.firstPage < streakMin;
      await this.#detach();
      // If the kinds of batches keep alternating, the log would cost more than it saves.
      if (wasBrief) this.#streak = -briefUsePenalty * streakMin;
    }
    this.#streak = (suits && this.#directTasks === 0) || this.#streak < 0 ? this.#streak + 1 : 0;
    if (this.#streak < streakMin) return await database.write(operations, sync, isRecorded);
    const stored = database.get(fence.key);
    this.#attachments++;
    this.#attached = { firstPage: this.#written, fencedValue: stored && new Uint8Array(stored) };
    const attachment = { key: this.#keys.attachment, value: number64(this.#attachments) };
    const own: EngineOperation[] = [
      { kind: 'put', ...fence },
      { kind: 'put', ...attachment },
      this.#position(),
    ];
    await database.write([...operations, ...own], true);
  }

  async #detach(): Promise<void> {
    if (this.#attached === undefined) return;
    await this.#checkpoint;
    this.#check();
    await this.#release(this.#detachment(this.#attached.fencedValue));
    this.#attached = undefined;
    this.#streak = 0;
  }

  /** Never rejects. If a checkpoint is already running, this returns that one. */
  #startCheckpoint(): Promise<void> {
    this.#checkpoint ??= this.#release([this.#position()])
      .catch(this.#fail)
      .finally(() => {
        this.#checkpoint = undefined;
      });
    return this.#checkpoint;
  }

  /** Makes all entries durable in the database, and with them `operations`, which move or delete the position. */
  async #release(operations: readonly EngineOperation[]): Promise<void> {
    const end = this.#written;
    // The position must not survive a power failure without the entries that were sent for a snapshot.
    if (this.#sent > this.#released) await this.#send([], true);
    await this.#send(operations, true);
    this.#released = end;
  }

  /** Commits the entries that haven't been sent yet, followed by `operations`. */
  async #send(operations: readonly EngineOperation[], sync: boolean): Promise<void> {
    const unsent = this.#entries.filter(({ end }) => end > this.#sent).map(({ packed }) => packed);
    const sent = this.#written;
    this.#sent = sent;
    const progress: EngineOperation = { kind: 'put', key: this.#keys.sent, value: number64(sent) };
    await this.#deps.database.apply(pack(unsent, [progress, ...operations]), sync);
    this.#entries = this.#entries.filter(({ end }) => end > sent);
    this.#index = new Map();
    this.#indexed = 0;
  }

  #position(): EngineOperation {
    const fields = new FieldWriter();
    fields.add(number64(this.#written));
    fields.add(number64(this.#attachments));
    fields.add(this.#attached?.fencedValue);
    return { kind: 'put', key: this.#keys.position, value: fields.copy() };
  }

  #detachment(value: Uint8Array | undefined): readonly EngineOperation[] {
    const { key } = this.#options.fence;
    return [
      value === undefined ? { kind: 'delete', key } : { kind: 'put', key, value },
      { kind: 'delete', key: this.#keys.position },
      { kind: 'delete', key: this.#keys.sent },
    ];
  }
}

function numberIn(bytes: Uint8Array): number {
  return readNumber64(bytes) as number;
}

/** Joins packed entries and further operations into one batch. */
function pack(
  entries: readonly Uint8Array[],
  operations: readonly EngineOperation[],
): Uint8Array<ArrayBuffer> {
  const fields = new FieldWriter();
  fields.addOperations(operations);
  const parts = [...entries, fields.copy()];
  const packed = new Uint8Array(parts.reduce((bytes, part) => bytes + part.length, 0));
  let at = 0;
  for (const part of parts) {
    packed.set(part, at);
    at += part.length;
  }
  return packed;
}
