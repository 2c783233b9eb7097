/**
 * Stores records for unreachable replicas until those replicas acknowledge them (Dynamo, section 4.6). There is one hint per target
 * and key, and later records are merged into that hint. Hints are replayed in the order in which they were first stored. See
 * hint-format.ts for the encoding.
 */

import { equalBytes, mapKeyOf } from '../../core/bytes.ts';
import { mergeRecords } from '../../core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../../core/causality/record-codec.ts';
import type { NodeId } from '../../core/identity.ts';
import type { ConflictPolicy } from '../../core/layout/bucket.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import type { StorageEngine } from '../engine.ts';
import { GroupCommit } from '../engines/group-commit.ts';
import { removeRange } from '../remove-range.ts';
import { type Crc32, openValue, sealValue } from '../value-envelope.ts';
import {
  allHints,
  allOrders,
  decodeHint,
  encodeHint,
  type HintOrder,
  hintKeyOf,
  orderKeyOf,
  orderOf,
  orderRange,
  recordKeyOfHint,
  type StoredHint,
  targetOf,
} from './hint-format.ts';
import type { StoreDependencies } from './store-dependencies.ts';

/** The result of storing a hint: either the hint is on disk, or the node has no room and definitely stored nothing. */
export type HintOutcome = { readonly kind: 'stored' } | { readonly kind: 'full' };

/**
 * Hints for other regions may use this fraction of each limit, so that a long outage between regions leaves
 * room for local hints.
 */
export const remoteShare = 0.5;

export interface HintStoreOptions {
  /**
   * The limit on the total size of hint keys and values. Beyond it, `keep` returns `full` and anti-entropy must repair the missed
   * writes. Hints that don't count toward a write's consistency level are limited to 90% of this size.
   */
  readonly bytesMax: number;
  /** While this returns false, the store is full regardless of its size. */
  readonly hasSpace?: (() => boolean) | undefined;
}

export interface HintTotals {
  readonly count: number;
  readonly bytes: number;
}

export interface HintKeeping {
  /** The policy for merging the record into an existing hint. */
  readonly policy: ConflictPolicy;
  /** The latest known watermark of the target's store, or 0 if there is none. */
  readonly receiverMark: number;
  /** True if the hint counts toward the write's consistency level. Such a hint never expires. */
  readonly counted: boolean;
  /** True if this store created all of the record's versions. */
  readonly madeHere: boolean;
  /** True if no part of the record has ever been sent. */
  readonly unsent: boolean;
  /** True to fsync the hint. Otherwise it survives a process crash but not a power failure. */
  readonly sync: boolean;
  /**
   * This predicate is set only if the target is in another region. All targets that match the predicate share
   * one size limit for their hints (`remoteShare`).
   */
  readonly isRemote?: ((target: NodeId) => boolean) | undefined;
}

export interface Hint extends StoredHint {
  readonly recordKey: Uint8Array;
}

interface Flight {
  /** The value being written, or `undefined` for a delete. */
  readonly value: Uint8Array | undefined;
}

const entriesPerTick = 64;
const placesPerPage = 128;
/**
 * Hints that don't count toward a write's consistency level may use only this fraction of the space. The rest is reserved for hints
 * that do count, because a client's write fails if such a hint can't be stored.
 */
const uncountedShare = 0.9;
const checksumLength = 4;
const nothing = new Uint8Array(0);

/** Opens the hint store and computes its totals. Throws EngineError. */
export async function openHintStore(deps: StoreDependencies, options: HintStoreOptions): Promise<HintStore> {
  const store = new HintStore(deps, options);
  await store.countStored();
  return store;
}

export class HintStore {
  readonly #engine: StorageEngine;
  readonly #crc32: Crc32;
  readonly #env: Env;
  readonly #commit: GroupCommit;
  readonly #bytesMax: number;
  readonly #hasSpace: () => boolean;
  readonly #totals = new Map<NodeId, { count: number; bytes: number }>();
  /** The targets that have had a `madeHere` hint since they last had no hints. */
  readonly #madeHereFor = new Set<NodeId>();
  /** Queued writes that are not yet visible in the engine. */
  readonly #inFlight = new Map<string, Flight>();
  #bytes = 0;
  readonly #kept = new Map<NodeId, number>();
  readonly #countedListeners: ((target: NodeId, keptAtMicros: number) => void)[] = [];

  /** Use `openHintStore`. */
  constructor(deps: StoreDependencies, options: HintStoreOptions) {
    this.#engine = deps.engine;
    this.#crc32 = deps.crc32;
    this.#env = deps.env;
    this.#commit = deps.commit ?? new GroupCommit({ engine: deps.engine, env: deps.env });
    this.#bytesMax = options.bytesMax;
    this.#hasSpace = options.hasSpace ?? (() => true);
  }

  /** The total size of all hints, including those being written. */
  get bytes(): number {
    return this.#bytes;
  }

  /** True if a hint may hold a write that this store created without any replica. */
  get hasMadeHere(): boolean {
    return this.#madeHereFor.size > 0;
  }

  /** The number of hints created for each target since startup. Merges into an existing hint are not counted. */
  get kept(): ReadonlyMap<NodeId, number> {
    return this.#kept;
  }

  /** Returns the hint totals for each target that has pending hints. */
  targets(): ReadonlyMap<NodeId, HintTotals> {
    return this.#totals;
  }

  /** Calls `listener` whenever a new or existing hint is first marked as counting toward a write's consistency level. */
  onCounted(listener: (target: NodeId, keptAtMicros: number) => void): void {
    this.#countedListeners.push(listener);
  }

  /**
   * Stores a hint, merging it with any existing one. The read, merge and enqueue are synchronous, so concurrent calls lose nothing.
   * Rejects with EngineError, or with MalformedError if a record that must be merged can't be decoded.
   */
  async keep(
    target: NodeId,
    recordKey: Uint8Array,
    record: Uint8Array,
    how: HintKeeping,
  ): Promise<HintOutcome> {
    const key = hintKeyOf(target, recordKey);
    const current = this.#current(key);
    const older = current === undefined ? undefined : this.#opened(key, current);
    const hint = older === undefined ? this.#newHint(record, how) : this.#mergedHint(older, record, how);
    const value = sealValue(this.#crc32, key, encodeHint(hint));
    const before = current === undefined ? 0 : sizeOf(key, current);
    const after = sizeOf(key, value);
    const bytesMax = how.counted ? this.#bytesMax : Math.floor(this.#bytesMax * uncountedShare);
    if (after > before && (this.#bytes - before + after > bytesMax || !this.#hasSpace())) {
      return { kind: 'full' };
    }
    if (after > before && how.isRemote !== undefined) {
      let remoteBytes = after - before;
      for (const [each, { bytes }] of this.#totals) if (how.isRemote(each)) remoteBytes += bytes;
      if (remoteBytes > this.#bytesMax * remoteShare) return { kind: 'full' };
    }
    // Write the index entry first. An orphaned entry gets cleaned up, but a hint without an entry would never be sent.
    const order = orderKeyOf(target, { keptAtMicros: hint.keptAtMicros, recordKey });
    const ordered =
      older === undefined ? this.#put(order, sealValue(this.#crc32, order, nothing), how.sync) : undefined;
    const stored = this.#put(key, value, how.sync);
    this.#account(target, before, after);
    if (how.madeHere) this.#madeHereFor.add(target);
    if (hint.counted && older?.counted !== true)
      for (const listener of this.#countedListeners) listener(target, hint.keptAtMicros);
    if (current === undefined) this.#kept.set(target, (this.#kept.get(target) ?? 0) + 1);
    await Promise.all([ordered, stored]);
    return { kind: 'stored' };
  }

  /** Merges a replica's record into the key's existing hints, except those that no replica coordinated. Rejects like `keep`. */
  async supersede(recordKey: Uint8Array, record: Uint8Array, policy: ConflictPolicy): Promise<void> {
    const how = { policy, receiverMark: 0, counted: false, madeHere: false, unsent: false, sync: false };
    const targets = [...this.#totals.keys()].filter(
      (target) => this.get(target, recordKey)?.madeHere === false,
    );
    await Promise.all(targets.map((target) => this.keep(target, recordKey, record, how)));
  }

  /** Returns the hint, even if it is still being written, or `undefined` if it is missing or corrupt. Throws EngineError. */
  get(target: NodeId, recordKey: Uint8Array): StoredHint | undefined {
    const key = hintKeyOf(target, recordKey);
    const value = this.#current(key);
    return value === undefined ? undefined : this.#opened(key, value);
  }

  /**
   * Returns up to `limit` age index entries that follow `after`, oldest first. A shorter result means that there are no more
   * entries. The hints may be removed or changed before the caller reads them (see `at`).
   */
  async oldest(target: NodeId, after: HintOrder | undefined, limit: number): Promise<HintOrder[]> {
    const places: HintOrder[] = [];
    for await (const [key] of this.#engine.entries({ ...orderRange(target, after), limit })) {
      const place = orderOf(key);
      if (place !== undefined) places.push(place);
    }
    return places;
  }

  /** Yields all age index entries that follow `after`, oldest first. It reads a page at a time, and stops once `signal` is aborted. */
  async *places(target: NodeId, after?: HintOrder, signal?: AbortSignal): AsyncIterable<HintOrder> {
    for (let last = after; signal?.aborted !== true; ) {
      const page = await this.oldest(target, last, placesPerPage);
      yield* page;
      if (page.length < placesPerPage) return;
      last = page.at(-1);
    }
  }

  /**
   * Looks up the hint for an age index entry that `oldest` returned. Returns `undefined` if the hint no longer exists, and removes
   * the hint if it is corrupt. Rejects with EngineError.
   */
  async at(target: NodeId, place: HintOrder): Promise<Hint | undefined> {
    const { recordKey, keptAtMicros } = place;
    const key = hintKeyOf(target, recordKey);
    const value = this.#current(key);
    const hint = value === undefined ? undefined : this.#opened(key, value);
    if (hint !== undefined && hint.keptAtMicros === keptAtMicros) return { ...hint, recordKey };
    if (value !== undefined && hint === undefined) {
      // The hint has failed its checksum. Anti-entropy repairs its key.
      await this.#remove(target, recordKey, keptAtMicros);
      return undefined;
    }
    await this.#put(orderKeyOf(target, place), undefined, false);
    return undefined;
  }

  /** Iterates over all intact hints on disk, in key order. Rejects with EngineError. */
  async *stored(): AsyncIterable<StoredHint> {
    let count = 0;
    for await (const [key, value] of this.#engine.entries(allHints)) {
      const hint = this.#opened(key, value);
      if (hint !== undefined) yield hint;
      if (++count % entriesPerTick === 0) await yieldToEventLoop(this.#env.timers);
    }
  }

  /**
   * Durably clears the hint's `unsent` flag before its first send, and records the latest known watermark of the target's store.
   * Does nothing if the hint may already have been sent. Rejects with EngineError.
   */
  async aboutToSend(target: NodeId, recordKey: Uint8Array, receiverMark: number): Promise<void> {
    const hint = this.get(target, recordKey);
    if (hint === undefined || !hint.unsent) return;
    const key = hintKeyOf(target, recordKey);
    // The length doesn't change, so the totals stay correct.
    const sent = encodeHint({ ...hint, receiverMark, unsent: false });
    await this.#put(key, sealValue(this.#crc32, key, sent), true);
  }

  /** Removes a hint without an fsync. Returns false and keeps the hint if it no longer matches `expectedRecord`. */
  async remove(target: NodeId, recordKey: Uint8Array, expectedRecord: Uint8Array): Promise<boolean> {
    // The check and the enqueue are synchronous, so a newer hint can't be removed by mistake.
    const hint = this.get(target, recordKey);
    if (hint === undefined || !equalBytes(hint.record, expectedRecord)) return false;
    await this.#remove(target, recordKey, hint.keptAtMicros);
    return true;
  }

  /** Computes the totals and repairs the age index. Called once, by `openHintStore`. */
  async countStored(): Promise<void> {
    let count = 0;
    const pause = async (): Promise<void> => {
      if (++count % entriesPerTick === 0) await yieldToEventLoop(this.#env.timers);
    };
    // A checksum of each target's index. Every entry on disk adds its CRC, and every entry that should exist subtracts its CRC, so
    // the total is 0 if the index is correct.
    const differences = new Map<NodeId, number>();
    const add = (target: NodeId, order: Uint8Array, sign: 1 | -1): void => {
      differences.set(target, ((differences.get(target) ?? 0) + sign * (1 + this.#crc32(order))) | 0);
    };
    for await (const [key] of this.#engine.entries(allOrders)) {
      const target = targetOf(key);
      if (target !== undefined) add(target, key, 1);
      await pause();
    }
    for await (const [key, value] of this.#engine.entries(allHints)) {
      const target = targetOf(key);
      if (target !== undefined) {
        this.#account(target, 0, sizeOf(key, value));
        const hint = this.#opened(key, value);
        if (hint?.madeHere === true) this.#madeHereFor.add(target);
        add(target, this.#orderKeyOf(target, key, hint), -1);
      }
      await pause();
    }
    // The index can be wrong if it is corrupt. A power failure can also lose an unsynced
    // index entry but keep a later, synced update to the hint. Comparing counts is not enough, because an orphaned entry could mask
    // a missing one.
    for (const [target, difference] of differences) {
      if (difference === 0) continue;
      if (this.#totals.has(target)) await this.#putInOrder(target);
      // Replay normally removes orphaned entries, but it skips targets that have no hints, so remove their entries here.
      else await removeRange({ engine: this.#engine, commit: this.#commit }, orderRange(target, undefined));
    }
  }

  /** Returns a stored hint's age index key. A corrupt hint sorts first, so that replay finds and removes it. */
  #orderKeyOf(target: NodeId, key: Uint8Array, hint: StoredHint | undefined): Uint8Array {
    const keptAtMicros = hint?.keptAtMicros ?? 0;
    return orderKeyOf(target, { keptAtMicros, recordKey: recordKeyOfHint(key) });
  }

  async #putInOrder(target: NodeId): Promise<void> {
    const start = hintKeyOf(target, nothing);
    const end = start.slice();
    end[end.length - 1] = (end[end.length - 1] as number) + 1;
    for await (const [key, value] of this.#engine.entries({ from: start, to: end })) {
      const order = this.#orderKeyOf(target, key, this.#opened(key, value));
      if (this.#engine.get(order) === undefined)
        await this.#put(order, sealValue(this.#crc32, order, nothing), true);
    }
  }

  #newHint(record: Uint8Array, how: HintKeeping): StoredHint {
    const { receiverMark, counted, madeHere, unsent } = how;
    return { record, keptAtMicros: this.#env.clock.wallMicros(), receiverMark, counted, madeHere, unsent };
  }

  #mergedHint(older: StoredHint, incoming: Uint8Array, how: HintKeeping): StoredHint {
    const record = mergedBytes(older.record, incoming, how, this.#crc32);
    const same = equalBytes(record, older.record);
    return {
      record,
      keptAtMicros: older.keptAtMicros,
      receiverMark: older.receiverMark,
      counted: older.counted || how.counted,
      // Merging in another store's versions clears `madeHere`. Merging in a record that this store created sets it, because that
      // record already accounts for every version that this store holds.
      madeHere: how.madeHere || (older.madeHere && same),
      unsent: how.unsent && older.unsent,
    };
  }

  async #remove(target: NodeId, recordKey: Uint8Array, keptAtMicros: number): Promise<void> {
    const key = hintKeyOf(target, recordKey);
    const value = this.#current(key);
    if (value !== undefined) this.#account(target, sizeOf(key, value), 0);
    // No fsync is needed, because losing the removal only causes the hint to be sent again.
    const removed = this.#put(key, undefined, false);
    await Promise.all([
      removed,
      this.#put(orderKeyOf(target, { keptAtMicros, recordKey }), undefined, false),
    ]);
  }

  async #put(key: Uint8Array, value: Uint8Array | undefined, sync: boolean): Promise<void> {
    const mapKey = mapKeyOf(key);
    const done =
      value === undefined
        ? this.#commit.write({ kind: 'delete', key }, { sync })
        : this.#commit.write({ kind: 'put', key, value }, { sync });
    const flight = { value };
    this.#inFlight.set(mapKey, flight);
    try {
      await done;
    } finally {
      if (this.#inFlight.get(mapKey) === flight) this.#inFlight.delete(mapKey);
    }
  }

  /** Returns the value that the key will have once all queued writes complete. */
  #current(key: Uint8Array): Uint8Array | undefined {
    const flight = this.#inFlight.get(mapKeyOf(key));
    return flight === undefined ? this.#engine.get(key) : flight.value;
  }

  #opened(key: Uint8Array, value: Uint8Array): StoredHint | undefined {
    const payload = openValue(this.#crc32, key, value);
    return payload === undefined ? undefined : decodeHint(payload);
  }

  #account(target: NodeId, before: number, after: number): void {
    this.#bytes += after - before;
    const totals = this.#totals.get(target) ?? { count: 0, bytes: 0 };
    totals.bytes += after - before;
    totals.count += (after > 0 ? 1 : 0) - (before > 0 ? 1 : 0);
    if (totals.count > 0) this.#totals.set(target, totals);
    else {
      this.#totals.delete(target);
      this.#madeHereFor.delete(target);
    }
  }
}

/** Returns the size of a hint and its age index entry, including their keys. */
function sizeOf(key: Uint8Array, value: Uint8Array): number {
  return key.length + value.length + key.length + 8 + checksumLength;
}

function mergedBytes(
  older: Uint8Array,
  incoming: Uint8Array,
  { policy }: HintKeeping,
  crc32: Crc32,
): Uint8Array {
  if (equalBytes(older, incoming)) return older;
  const [ours, theirs] = [decodeRecord(older, crc32), decodeRecord(incoming, crc32)];
  const merged = mergeRecords(ours, theirs, policy);
  // The encoding is canonical, so the original bytes can be reused.
  if (merged === ours) return older;
  return merged === theirs ? incoming : encodeRecord(merged, crc32);
}
