/**
 * The disk of one simulated node. Each process opens its own engine on it (`simulated-engine.ts`). A crash randomly decides what
 * happens to data that isn't guaranteed: a batch in flight is either fully applied or lost, and a power failure keeps any prefix of
 * the unsynced batches.
 */

import { crc32 } from 'node:zlib';
import { equalBytes, mapKeyOf } from '../../../src/core/bytes.ts';
import { readRecordKey } from '../../../src/core/layout/record-key.ts';
import {
  type DirectoryMark,
  EngineError,
  type EngineKind,
  type EngineOperation,
  type EngineOptions,
  type OpenEngine,
  type StorageEngine,
} from '../../../src/storage/engine.ts';
import { engineError } from '../../../src/storage/engines/engine-failure.ts';
import { openValue } from '../../../src/storage/value-envelope.ts';
import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { textOfKey } from '../../workload/key-text.ts';
import type { EventOwner } from '../kernel/scheduler.ts';
import { concerning } from '../kernel/trace.ts';
import type { DiskWeather } from '../plan/seed-plan.ts';
import { DiskCapacity, type DiskCapacityOptions } from './disk-capacity.ts';
import { type DiskCopy, type DiskEntry, DiskState } from './disk-state.ts';
import { type DiskInterface, type DiskTask, SimulatedEngine, type WriteTask } from './simulated-engine.ts';
import { eventKind, type World } from './world.ts';

export type { DiskCopy } from './disk-state.ts';

export interface SimulatedDiskOptions {
  readonly node: string;
  readonly weather: DiskWeather;
}

export interface StoredRecordNow {
  readonly partition: number;
  readonly recordKey: Uint8Array;
  /** The encoded record, or `undefined` when its bytes fail their checksum. */
  readonly record: Uint8Array | undefined;
}

/** The first byte of each kind of engine key. See src/storage/stores/{identity,record,hint,tombstone,expiry,journal}-store.ts. */
export const keyPrefix = {
  identity: 0x00,
  record: 0x01,
  hint: 0x02,
  hintOrder: 0x03,
  tombstone: 0x05,
  expiry: 0x0a,
  journal: 0x0b,
  index: 0x0c,
} as const;

const recordHeaderLength = 3;
/** The most operations to list in one trace line. The rest are only counted. */
const shownMax = 12;
/** The longest that one write or sync takes. */
const taskMicrosMax = 3_000_000;

/** `before` is the previous record, for record keys. `isSynced` is true if the write survives a power failure. */
export type StoredListener = (
  key: Uint8Array,
  value: Uint8Array,
  before?: Uint8Array,
  isSynced?: boolean,
) => void;

export class SimulatedDisk {
  readonly #world: World;
  readonly #node: string;
  readonly #weather: DiskWeather;
  readonly #flippedRecords: DiskEntry[] = [];
  /** Maps each value with flipped bits to the value that was written. */
  readonly #originals = new WeakMap<Uint8Array, Uint8Array>();
  /** The values that `loseRecord` has removed and no write has replaced. */
  readonly #lost = new Map<string, Uint8Array>();
  readonly #random: SeededRandom;
  readonly #state = new DiskState();
  readonly #storedListeners: StoredListener[] = [];
  readonly #batchListeners: ((operations: readonly EngineOperation[]) => void)[] = [];
  readonly #removedListeners: ((key: Uint8Array, value: Uint8Array) => void)[] = [];
  readonly #hintListeners: ((key: Uint8Array, value: Uint8Array) => void)[] = [];
  readonly #copiedListeners: ((copy: DiskCopy) => void)[] = [];
  readonly #replacedListeners: ((copy: DiskCopy | undefined) => void)[] = [];
  /** The engine that is open or opening. */
  #holder: { readonly owner: EventOwner; engine: SimulatedEngine | undefined } | undefined;
  /** The engine that created the files. Any engine can open an empty disk. */
  #kind: EngineKind | undefined;
  #capacity: DiskCapacity | undefined;
  #tailDropped = false;
  #slowFactor = 1;
  #isSteady = false;
  #full = false;
  #marksMade = 0;
  /** A marker file operation in progress. */
  #marking: (() => void) | undefined;
  #failReadsPercent = 0;
  #stalls = 0;
  /** The tasks that wait for `release`. */
  #heldPrefetches: (() => void)[] | undefined;
  #held: (() => void)[] | undefined;
  #failNext: { readonly applied: boolean | undefined } | undefined;

  constructor(world: World, options: SimulatedDiskOptions) {
    this.#world = world;
    this.#node = options.node;
    this.#weather = options.weather;
    this.#random = world.randomFor(`disk ${options.node}`);
  }

  /** Absent if the disk has room for any amount of data. */
  get capacity(): DiskCapacity | undefined {
    return this.#capacity;
  }

  /** Gives the disk a size. A write that doesn't fit fails with `disk-full`. */
  limit(options: DiskCapacityOptions): DiskCapacity {
    this.#capacity = new DiskCapacity(this.#state, options);
    return this.#capacity;
  }

  /** Returns the function with which one process opens its store. */
  engineFor(owner: EventOwner): OpenEngine {
    return (options) => this.#open(options, owner);
  }

  /** Decides what remains on the disk after a process crash or a power failure, and disables the engine. Halt the owner first. */
  crash(power: boolean): void {
    const tasks = this.#holder?.engine?.die() ?? [];
    this.#holder = undefined;
    if (this.#random.percent(50)) this.#marking?.();
    this.#marking = undefined;
    const writes = tasks.filter((task) => task.kind === 'write' && !task.performed) as WriteTask[];
    if (power) this.#losePower(writes);
    else {
      const applied = this.#random.below(writes.length + 1);
      for (let i = 0; i < applied; i++) this.#apply((writes[i] as WriteTask).operations);
      // The last append may be torn.
      if (applied < writes.length && this.#random.percent(15)) this.tearTail();
    }
    this.#note(power ? 'lost power' : 'lost its process', tasks);
  }

  /** Empties the disk, which must not be open. */
  wipe(): void {
    this.#replace();
  }

  /** Returns a copy of the files, including unsynced batches. */
  copy(): DiskCopy {
    const copy = this.#state.copy();
    for (const listener of this.#copiedListeners) listener(copy);
    return copy;
  }

  /** Replaces the contents of the disk, which must not be open. */
  restore(copy: DiskCopy, options: { readonly keepsMarks: boolean } = { keepsMarks: false }): void {
    this.#replace(copy, options.keepsMarks);
  }

  /** Makes the next write fail with `io-error`. `applied` says whether its batch is stored anyway, and is random by default. */
  failNextWrite(applied?: boolean): void {
    this.#failNext = { applied };
  }

  /** Cancels `failNextWrite`. */
  forgetFailure(): void {
    this.#failNext = undefined;
  }

  /** Makes this percentage of reads fail with `io-error`. */
  failReads(percent: number): void {
    this.#failReadsPercent = percent;
  }

  /** While the disk is full, all writes and some opens fail with `disk-full`. */
  setFull(full: boolean): void {
    this.#full = full;
  }

  /** Blocks all writes and syncs until `release` is called. */
  hold(): void {
    this.#held ??= [];
  }

  release(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const perform of held) perform();
  }

  /** Blocks all asynchronous reads until `releasePrefetches` is called. */
  holdPrefetches(): void {
    this.#heldPrefetches ??= [];
  }

  releasePrefetches(): void {
    for (const read of this.#heldPrefetches ?? []) read();
    this.#heldPrefetches = undefined;
  }

  /** Multiplies all latencies by `factor`. With `isSteady`, every operation of a kind takes equally long. */
  slow(factor: number, { isSteady = false }: { readonly isSteady?: boolean } = {}): void {
    this.#slowFactor = factor;
    this.#isSteady = isSteady;
  }

  /**
   * Flips one bit in each of up to the given number of records or hints, skipping those that `mayRot` excludes. Returns their keys
   * as `bucket/key`.
   */
  flipBits(
    records: number,
    prefix: number = keyPrefix.record,
    mayRot: (engineKey: Uint8Array) => boolean = () => true,
  ): readonly string[] {
    const all = this.#state.range(Uint8Array.of(prefix), Uint8Array.of(prefix + 1));
    const entries = all.filter(({ key }) => mayRot(key));
    const flipped: string[] = [];
    while (flipped.length < records && entries.length > 0) {
      const [entry] = entries.splice(this.#random.below(entries.length), 1);
      if (entry === undefined || entry.value.length === 0) continue;
      const value = entry.value.slice();
      const at = this.#random.below(value.length);
      value[at] = (value[at] as number) ^ (1 << this.#random.below(8));
      this.#state.replaceValue(entry, value);
      this.#originals.set(value, this.#originals.get(entry.value) ?? entry.value);
      // A second flip of the same bit restores the record.
      if (prefix === keyPrefix.record && openValue(crc32, entry.key, value) === undefined)
        this.#flippedRecords.push({ key: entry.key, value });
      this.#trace(() => `flipped a bit in ${nameOf(entry.key)}`, [entry.key]);
      flipped.push(...concernedBy(entry.key));
    }
    return flipped;
  }

  /** Removes a record without the node's knowledge. */
  loseRecord(recordKey: Uint8Array): void {
    for (const { key, value } of this.entriesNow(keyPrefix.record)) {
      if (!equalBytes(key.subarray(recordHeaderLength), recordKey)) continue;
      this.#state.apply([{ kind: 'delete', key }], this.#world.scheduler.nowMicros);
      this.#lost.set(mapKeyOf(key), value);
    }
  }

  /** Returns what `entryNow` would return without `flipBits` and `loseRecord`. */
  intactNow(key: Uint8Array): Uint8Array | undefined {
    const value = this.entryNow(key) ?? this.#lost.get(mapKeyOf(key));
    return value && (this.#originals.get(value) ?? value);
  }

  /** The name of a record that still has its flipped bit, if there is one. */
  get corruptRecord(): string | undefined {
    const entry = this.#flippedRecords.find(({ key, value }) => this.#state.get(key)?.value === value);
    return entry && nameOf(entry.key);
  }

  /** Calls `listener` for every put, as soon as it would survive a process restart. */
  onStored(listener: StoredListener): void {
    this.#storedListeners.push(listener);
  }

  /** Like `onStored`, but for whole batches. */
  onBatch(listener: (operations: readonly EngineOperation[]) => void): void {
    this.#batchListeners.push(listener);
  }

  /** Like `onStored`, but for deleted records. */
  onRecordRemoved(listener: (key: Uint8Array, value: Uint8Array) => void): void {
    this.#removedListeners.push(listener);
  }

  /** Like `onStored`, but for deleted hints. */
  onHintRemoved(listener: (key: Uint8Array, value: Uint8Array) => void): void {
    this.#hintListeners.push(listener);
  }

  onCopied(listener: (copy: DiskCopy) => void): void {
    this.#copiedListeners.push(listener);
  }

  /** Calls `listener` when the disk is restored from a copy or wiped. */
  onReplaced(listener: (copy: DiskCopy | undefined) => void): void {
    this.#replacedListeners.push(listener);
  }

  /** Returns all records in key order. */
  recordsNow(): StoredRecordNow[] {
    const range = this.#state.range(Uint8Array.of(keyPrefix.record), Uint8Array.of(keyPrefix.record + 1));
    return range.map(({ key, value }) => ({
      partition: (key[1] as number) * 256 + (key[2] as number),
      recordKey: key.subarray(recordHeaderLength),
      record: openValue(crc32, key, value),
    }));
  }

  /** Returns the value that would survive a process restart. */
  entryNow(key: Uint8Array): Uint8Array | undefined {
    return this.#state.get(key)?.value;
  }

  /** Returns the value that is certain to survive a power failure. */
  durableNow(key: Uint8Array): Uint8Array | undefined {
    this.#state.writeBack(this.#world.scheduler.nowMicros);
    return this.#state.durable(key)?.value;
  }

  /** Returns the raw entries with a key prefix, in order. */
  entriesNow(prefix: number): { readonly key: Uint8Array; readonly value: Uint8Array }[] {
    return this.#state.range(Uint8Array.of(prefix), Uint8Array.of(prefix + 1));
  }

  get isOpen(): boolean {
    return this.#holder !== undefined;
  }

  /** True if a write is in flight. */
  get isWriting(): boolean {
    return this.#holder?.engine?.isWriting ?? false;
  }

  /** The number of batches ever applied, including those that were lost later. */
  get appliedBatches(): number {
    return this.#state.appliedBatches;
  }

  /** The number of batches that a power failure could lose. */
  get unsyncedBatches(): number {
    return this.#state.unsyncedBatches;
  }

  #open(options: EngineOptions, owner: EventOwner): Promise<StorageEngine> {
    const held = this.#holder;
    const rejection =
      held !== undefined && held.owner.state !== 'halted'
        ? new EngineError('locked', `the store in ${options.path} is in use by process ${held.owner.name}`)
        : this.#kind !== undefined && this.#kind !== options.kind
          ? new EngineError(
              'other-engine',
              `the store in ${options.path} was made by the ${this.#kind} engine`,
            )
          : this.#full && this.#random.percent(50)
            ? engineError(noSpace(), 'opening the store in', options.path)
            : undefined;
    const holder = { owner, engine: undefined as SimulatedEngine | undefined };
    if (rejection === undefined) this.#holder = holder;
    return new Promise((resolve, reject) => {
      const micros = this.#duration(this.#weather.syncMin, 4 * this.#weather.syncMax);
      this.#later(micros, owner, () => {
        if (rejection !== undefined) {
          reject(rejection);
          return;
        }
        if (this.#holder !== holder) return;
        this.#kind = options.kind;
        if (this.#capacity !== undefined) this.#capacity.kind = options.kind;
        const tailDropped = this.#tailDropped && options.kind !== 'btree';
        this.#tailDropped = false;
        holder.engine = new SimulatedEngine(this.#door, owner, {
          kind: options.kind,
          path: options.path,
          tailDropped,
          mark: this.#markFor(owner),
          capacity: this.#capacity,
        });
        this.#trace(() => (tailDropped ? 'opened; its log had lost its tail' : 'opened'));
        resolve(holder.engine);
      });
    });
  }

  readonly #door: DiskInterface = {
    perform: (task, owner, over) => this.#perform(task, owner, over),
    get: (key) => {
      if (this.#failReadsPercent > 0 && this.#random.percent(this.#failReadsPercent)) {
        this.#trace(() => `a read of ${nameOf(key)} failed`, [key]);
        throw ioError();
      }
      return this.#state.get(key)?.value;
    },
    prefetch: (owner, over) => {
      const { syncMin, syncMax } = this.#weather;
      const read = (): void => this.#later(this.#random.between(syncMin, syncMax), owner, over);
      if (this.#heldPrefetches === undefined) read();
      else this.#heldPrefetches.push(read);
    },
    range: ({ from, to, limit, reverse = false }) =>
      reverse ? this.#state.range(from, to).reverse().slice(0, limit) : this.#state.range(from, to, limit),
    sizeBytes: () => this.#capacity?.usedBytes ?? this.#state.bytes,
    closed: (engine) => {
      if (this.#holder?.engine === engine) this.#holder = undefined;
    },
  };

  #perform(task: DiskTask, owner: EventOwner, over: (failure: unknown) => void): void {
    if (this.#held !== undefined) {
      this.#held.push(() => this.#perform(task, owner, over));
      return;
    }
    const { writeMin, writeMax, syncMin, syncMax } = this.#weather;
    const sync = task.kind === 'flush' || task.sync;
    const holder = this.#holder;
    const stallsBefore = this.#stalls;
    let micros = task.kind === 'flush' ? 0 : this.#duration(writeMin, writeMax);
    if (sync) micros += this.#duration(syncMin, syncMax);
    const { trace, scheduler } = this.#world;
    const sinceMicros = scheduler.nowMicros;
    const keys = trace === undefined ? [] : keysOf(task);
    const why = trace === undefined ? '' : this.#slowText(this.#stalls > stallsBefore);
    if (task.kind === 'write') this.#trace(() => `writing ${textOf(task)}`, keys);
    this.#later(micros, owner, () => {
      if (this.#holder !== holder) return;
      const failure = task.kind === 'write' ? this.#failureOf(task.operations, sinceMicros) : undefined;
      if (task.kind === 'write') task.performed = true;
      if (failure !== undefined) {
        over(failure);
        return;
      }
      if (task.kind === 'write') this.#apply(task.operations, sync);
      if (sync) this.#state.sync();
      this.#trace(
        () => {
          const did = task.kind === 'write' ? `wrote ${textOf(task)}` : 'flushed';
          return `${did} after ${(micros / 1000).toFixed(1)} ms${why}`;
        },
        keys,
        sinceMicros,
      );
      // Reads may see a batch before its write completes.
      if (this.#random.percent(50)) over(undefined);
      else this.#later(this.#random.below(50), owner, () => over(undefined));
    });
  }

  /** Returns the injected error for this write, if any, and decides whether its batch is applied. */
  #failureOf(operations: readonly EngineOperation[], sinceMicros: number): Error | undefined {
    const planned = this.#failNext;
    this.#failNext = undefined;
    if (planned === undefined && this.#capacity?.admits(operations) === false) {
      this.#trace(
        () => 'a write did not fit',
        operations.map(({ key }) => key),
        sinceMicros,
      );
      return noSpace();
    }
    if (planned === undefined && !this.#full) return undefined;
    const applied =
      planned === undefined ? this.#random.percent(25) : (planned.applied ?? this.#random.percent(50));
    if (applied) this.#apply(operations);
    else if (this.#random.percent(50)) this.tearTail();
    this.#trace(
      () => `a write failed${applied ? ', but its batch was applied' : ''}`,
      operations.map(({ key }) => key),
      sinceMicros,
    );
    return planned === undefined ? noSpace() : ioError();
  }

  #markFor(owner: EventOwner): DirectoryMark {
    const found = [...this.#state.marks];
    const change = <T>(micros: number, act: () => T): Promise<T> =>
      new Promise((resolve) => {
        const holder = this.#holder;
        this.#marking = act;
        this.#later(micros, owner, () => {
          if (this.#holder !== holder) return;
          this.#marking = undefined;
          resolve(act());
        });
      });
    return {
      found,
      location: this.#node,
      make: () =>
        change(this.#duration(3 * this.#weather.syncMin, 3 * this.#weather.syncMax), () => {
          const mark = `${this.#node} ${++this.#marksMade}`;
          this.#state.marks.push(mark);
          return mark;
        }),
      settle: () =>
        change(this.#duration(this.#weather.writeMin, this.#weather.writeMax), () => {
          this.#state.marks = this.#state.marks.filter((mark) => !found.includes(mark));
        }),
    };
  }

  #losePower(pending: readonly WriteTask[]): void {
    this.#state.writeBack(this.#world.scheduler.nowMicros);
    const unsynced = this.#state.unsyncedBatches;
    const kept = this.#random.below(unsynced + pending.length + 1);
    const lost = unsynced + pending.length - kept;
    for (let i = 0; i < kept - unsynced; i++) {
      this.#apply((pending[i] as WriteTask).operations);
    }
    this.#state.loseUnsynced(kept);
    if (lost > 0 && this.#random.percent(50)) this.tearTail();
  }

  /** Makes the next start find a torn log. */
  tearTail(): void {
    // LMDB has no log whose tail could be lost.
    this.#tailDropped = this.#kind !== 'btree';
  }

  #apply(operations: readonly EngineOperation[], isSynced: boolean = false): void {
    const { scheduler } = this.#world;
    const removed = operations.flatMap(({ kind, key }) => {
      const isWatched =
        key[0] === keyPrefix.record || (key[0] === keyPrefix.hint && this.#hintListeners.length > 0);
      if (kind !== 'delete' || !isWatched) return [];
      return this.#state.get(key) ?? [];
    });
    const before = operations.map(({ key }, at) => this.#recordBefore(operations, at, key));
    const apply = (): void => this.#state.apply(operations, scheduler.nowMicros);
    if (this.#capacity === undefined) apply();
    else this.#capacity.write(operations, apply);
    for (const { key, value } of removed) {
      const listeners = key[0] === keyPrefix.record ? this.#removedListeners : this.#hintListeners;
      for (const listener of listeners) listener(key, value);
    }
    for (const [at, operation] of operations.entries()) {
      scheduler.mix(operation.kind === 'put' ? crc32(operation.value) : 1);
      if (this.#lost.size > 0) this.#lost.delete(mapKeyOf(operation.key));
      if (operation.kind === 'delete') continue;
      for (const listener of this.#storedListeners)
        listener(operation.key, operation.value, before[at], isSynced);
    }
    for (const listener of this.#batchListeners) listener(operations);
  }

  /** Returns the record that an operation replaces, if any. */
  #recordBefore(operations: readonly EngineOperation[], at: number, key: Uint8Array): Uint8Array | undefined {
    if (key[0] !== keyPrefix.record) return undefined;
    for (let i = at - 1; i >= 0; i--) {
      const earlier = operations[i] as EngineOperation;
      if (equalBytes(earlier.key, key)) return earlier.kind === 'put' ? earlier.value : undefined;
    }
    return this.#state.get(key)?.value;
  }

  #replace(copy?: DiskCopy, keepsMarks = false): void {
    if (this.#holder !== undefined && this.#holder.owner.state !== 'halted') {
      throw new Error(`the disk of ${this.#node} is in use by ${this.#holder.owner.name}`);
    }
    this.#holder = undefined;
    this.#tailDropped = false;
    if (copy === undefined) this.#kind = undefined;
    this.#failNext = undefined;
    this.#state.reset(copy, keepsMarks);
    this.#capacity?.clear();
    for (const listener of this.#replacedListeners) listener(copy);
  }

  #duration(least: number, most: number): number {
    const isStalled = this.#random.percent(this.#weather.stallPercent);
    if (isStalled) this.#stalls++;
    const stall = isStalled ? this.#weather.stallMicros : 0;
    const micros = this.#isSteady ? Math.round((least + most) / 2) : this.#random.between(least, most);
    // Without a cap, a stall on a slow disk could last for minutes after the faults end.
    return Math.min(micros * this.#slowFactor + stall, taskMicrosMax);
  }

  #later(micros: number, owner: EventOwner, run: () => void): void {
    const { scheduler } = this.#world;
    scheduler.at(scheduler.nowMicros + micros, owner, eventKind.disk, run);
  }

  #note(what: string, tasks: readonly DiskTask[]): void {
    this.#trace(() => {
      const waiting = tasks.map((task) => (task.kind === 'write' ? textOf(task) : 'flush'));
      return waiting.length === 0 ? what : `${what} during: ${waiting.join('; ')}`;
    }, tasks.flatMap(keysOf));
  }

  #slowText(stalled: boolean): string {
    const reasons = [
      stalled ? 'stalled' : '',
      this.#slowFactor > 1 ? `slow disk, ${this.#slowFactor} times` : '',
    ];
    const given = reasons.filter((reason) => reason !== '');
    return given.length === 0 ? '' : ` (${given.join(', ')})`;
  }

  /** `keys` are the affected engine keys. */
  #trace(text: () => string, keys: readonly Uint8Array[] = [], sinceMicros?: number): void {
    const { trace, scheduler } = this.#world;
    if (trace === undefined) return;
    trace.add({
      atMicros: scheduler.nowMicros,
      kind: 'disk',
      at: this.#node,
      text: text(),
      ...concerning(keys.flatMap(concernedBy)),
      ...(sinceMicros === undefined ? {} : { sinceMicros }),
    });
  }
}

function keysOf(task: DiskTask): readonly Uint8Array[] {
  return task.kind === 'write' ? task.operations.map(({ key }) => key) : [];
}

/** Returns `bucket/key` for a record or a hint, and nothing for other entries. */
function concernedBy(key: Uint8Array): readonly string[] {
  if (key[0] === keyPrefix.record) return [recordName(key.subarray(recordHeaderLength))];
  return key[0] === keyPrefix.hint ? [recordName(key.subarray(2 + (key[1] ?? 0)))] : [];
}

function ioError(): Error {
  return Object.assign(new Error('Input/output error'), { code: 'EIO' });
}

function noSpace(): Error {
  return Object.assign(new Error('No space left on device'), { code: 'ENOSPC' });
}

function textOf(task: WriteTask): string {
  const shown = task.operations.slice(0, shownMax).map(({ kind, key }) => {
    return kind === 'put' ? nameOf(key) : `-${nameOf(key)}`;
  });
  if (task.operations.length > shown.length) shown.push(`${task.operations.length - shown.length} more`);
  return `${shown.join(', ')}${task.sync ? ' (synced)' : ''}`;
}

/** `bucket/key` of a record, `hint n2 bucket/key`, `identity name`. */
function nameOf(key: Uint8Array): string {
  if (key[0] === keyPrefix.record) return recordName(key.subarray(recordHeaderLength));
  const nodeLength = key[1] ?? 0;
  if (key[0] === keyPrefix.hint) {
    return `hint ${utf8(key.subarray(2, 2 + nodeLength))} ${recordName(key.subarray(2 + nodeLength))}`;
  }
  if (key[0] === keyPrefix.hintOrder) {
    // The target is followed by the timestamp of the hint's oldest part.
    return `index entry of hint ${utf8(key.subarray(2, 2 + nodeLength))} ${recordName(key.subarray(10 + nodeLength))}`;
  }
  return `identity ${utf8(key.subarray(1))}`;
}

function recordName(recordKey: Uint8Array): string {
  const name = readRecordKey(recordKey);
  return name === undefined ? utf8(recordKey) : `${name.bucket}/${textOfKey(name)}`;
}

function utf8(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}
