/**
 * Hints: records that a replica could not get because it was unreachable, kept until it has confirmed them (Dynamo, section 4.6).
 * There is one hint for each target and key, and another record for them is merged into it. Each hint remembers since when its
 * oldest part has waited, and hints are delivered in that order. hint-format.ts defines the bytes.
 */

import { equalBytes, mapKeyOf } from '../../core/bytes.ts';
import { mergeRecords } from '../../core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../../core/causality/record-codec.ts';
import type { NodeId } from '../../core/identity.ts';
import type { ConflictPolicy } from '../../core/layout/bucket.ts';
import type { HintOutcome } from '../../core/repair/hint.ts';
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

export interface HintStoreOptions {
  /**
   * The maximum size of the keys and values of all hints together. Beyond it `keep` answers `full`, and anti-entropy has to
   * repair what is missed. For hints that nobody counts, the limit is nine tenths of this.
   */
  readonly bytesMax: number;
}

/** What is kept for one target. */
export interface HintTotals {
  readonly count: number;
  readonly bytes: number;
}

/** How a hint is kept. */
export interface HintKeeping {
  /** The policy for merging it with an existing hint. */
  readonly policy: ConflictPolicy;
  /** The newest known mark of the target's store. 0: none. */
  readonly receiverMark: number;
  /** Whether a client will be told that the hint counts. Then it never becomes too old. */
  readonly counted: boolean;
  /** Whether this store made everything in the record. */
  readonly madeHere: boolean;
  /** Whether no part of the record has ever been sent to anybody. */
  readonly unsent: boolean;
  /** On stable storage when it resolves. Otherwise the hint only survives the death of the process. */
  readonly sync: boolean;
}

/** A hint, and its place in the order of age. */
export interface Hint extends StoredHint {
  readonly recordKey: Uint8Array;
}

interface Flight {
  /** What the engine will return once this is written. `undefined`: nothing. */
  readonly value: Uint8Array | undefined;
  readonly done: Promise<void>;
}

const entriesPerTick = 64;
/**
 * The part of the room that hints may fill if no client is told of them. The rest is for writes that would otherwise be refused.
 */
const uncountedShare = 0.9;
/** The part of an entry besides its payload: the checksum. */
const checksumLength = 4;
const nothing = new Uint8Array(0);

/** Opens the hints of a store and counts them. Throws EngineError. */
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
  readonly #totals = new Map<NodeId, { count: number; bytes: number }>();
  /** The results of queued writes, which the engine does not return yet. */
  readonly #inFlight = new Map<string, Flight>();
  #bytes = 0;
  #corrupt = 0;
  readonly #kept = new Map<NodeId, number>();
  readonly #countedListeners: ((target: NodeId, keptAtMicros: number) => void)[] = [];

  /** Use `openHintStore`. */
  constructor(deps: StoreDependencies, options: HintStoreOptions) {
    this.#engine = deps.engine;
    this.#crc32 = deps.crc32;
    this.#env = deps.env;
    this.#commit = deps.commit ?? new GroupCommit({ engine: deps.engine, env: deps.env });
    this.#bytesMax = options.bytesMax;
  }

  /** The bytes of all hints together, including those that are being written. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Hints that failed their checksum and were dropped. Anti-entropy repairs what they stood for. */
  get corruptHints(): number {
    return this.#corrupt;
  }

  /**
   * The number of hints kept for each target since the store was opened. Records that were merged into an existing hint do not
   * count.
   */
  get kept(): ReadonlyMap<NodeId, number> {
    return this.#kept;
  }

  /** What is kept for each target that has hints. */
  targets(): ReadonlyMap<NodeId, HintTotals> {
    return this.#totals;
  }

  /**
   * Calls back when a hint begins to count, with its age. Either it is new, or a record that counts was merged into one that did
   * not.
   */
  onCounted(listener: (target: NodeId, keptAtMicros: number) => void): void {
    this.#countedListeners.push(listener);
  }

  /**
   * Keeps the record for the target, merged with an existing hint. Reading, merging and queueing are one synchronous piece, so
   * two calls at the same time lose nothing. Rejects with EngineError. Throws MalformedError if the record has to be merged and
   * cannot be decoded.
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
    if (current !== undefined && older === undefined) this.#corrupt++;
    const hint = older === undefined ? this.#newHint(record, how) : this.#mergedHint(older, record, how);
    const value = sealValue(this.#crc32, key, encodeHint(hint));
    const before = current === undefined ? 0 : sizeOf(key, current);
    const after = sizeOf(key, value);
    const bytesMax = how.counted ? this.#bytesMax : Math.floor(this.#bytesMax * uncountedShare);
    if (after > before && this.#bytes - before + after > bytesMax) {
      return { kind: 'full' };
    }
    // The entry in the order is written before the hint. An entry without a hint is found and removed, but a hint without an
    // entry would never be sent.
    const order = orderKeyOf(target, { keptAtMicros: hint.keptAtMicros, recordKey });
    const ordered =
      older === undefined ? this.#put(order, sealValue(this.#crc32, order, nothing), how.sync) : undefined;
    const stored = this.#put(key, value, how.sync);
    this.#account(target, before, after);
    if (hint.counted && older?.counted !== true)
      for (const listener of this.#countedListeners) listener(target, hint.keptAtMicros);
    if (current === undefined) this.#kept.set(target, (this.#kept.get(target) ?? 0) + 1);
    await Promise.all([ordered, stored]);
    return { kind: 'stored' };
  }

  /** The hint, even if it is still being written. `undefined`: there is none, or it is damaged. Throws EngineError. */
  get(target: NodeId, recordKey: Uint8Array): StoredHint | undefined {
    const key = hintKeyOf(target, recordKey);
    const value = this.#current(key);
    return value === undefined ? undefined : this.#opened(key, value);
  }

  /**
   * At most `limit` places in the order of age of one target's hints after `after`, the oldest first. Their hints may be gone or
   * changed: see `at`. Fewer than `limit`: there are no more.
   */
  async oldest(target: NodeId, after: HintOrder | undefined, limit: number): Promise<HintOrder[]> {
    const places: HintOrder[] = [];
    for await (const [key] of this.#engine.entries({ ...orderRange(target, after), limit })) {
      const place = orderOf(key);
      if (place !== undefined) places.push(place);
    }
    return places;
  }

  /**
   * The hint at a place that `oldest` returned. `undefined`: it is gone, or was damaged and is removed. Rejects with EngineError.
   */
  async at(target: NodeId, place: HintOrder): Promise<Hint | undefined> {
    const { recordKey, keptAtMicros } = place;
    const key = hintKeyOf(target, recordKey);
    const value = this.#current(key);
    const hint = value === undefined ? undefined : this.#opened(key, value);
    if (hint !== undefined && hint.keptAtMicros === keptAtMicros) return { ...hint, recordKey };
    if (value !== undefined && hint === undefined) {
      this.#corrupt++;
      await this.#remove(target, recordKey, keptAtMicros);
      return undefined;
    }
    await this.#put(orderKeyOf(target, place), undefined, false);
    return undefined;
  }

  /** All hints on the disk, not in the order of age, without damaged ones. Rejects with EngineError. */
  async *stored(): AsyncIterable<StoredHint> {
    let count = 0;
    for await (const [key, value] of this.#engine.entries(allHints)) {
      const hint = this.#opened(key, value);
      if (hint !== undefined) yield hint;
      if (++count % entriesPerTick === 0) await yieldToEventLoop(this.#env.timers);
    }
  }

  /**
   * Notes on stable storage that a hint is about to be sent, with the newest known mark of its target's store. Until now nobody
   * knew its content. Has no effect if the hint may have been sent before. Rejects with EngineError.
   */
  async aboutToSend(target: NodeId, recordKey: Uint8Array, receiverMark: number): Promise<void> {
    const hint = this.get(target, recordKey);
    if (hint === undefined || !hint.unsent) return;
    const key = hintKeyOf(target, recordKey);
    // The length stays the same, so nothing has to be counted again.
    const sent = encodeHint({ ...hint, receiverMark, unsent: false });
    await this.#put(key, sealValue(this.#crc32, key, sent), true);
  }

  /** Removes a hint. False: something was merged into it since, and it stays. Not synced. */
  async remove(target: NodeId, recordKey: Uint8Array, expectedRecord: Uint8Array): Promise<boolean> {
    // Nothing else runs between this check and the queueing of the removal, so nothing newer can be removed.
    const hint = this.get(target, recordKey);
    if (hint === undefined || !equalBytes(hint.record, expectedRecord)) return false;
    await this.#remove(target, recordKey, hint.keptAtMicros);
    return true;
  }

  /** Counts what is stored, and adds missing entries to the order. Called once, by `openHintStore`. */
  async countStored(): Promise<void> {
    let count = 0;
    const pause = async (): Promise<void> => {
      if (++count % entriesPerTick === 0) await yieldToEventLoop(this.#env.timers);
    };
    // For each target, a sum over the existing entries minus a sum over the expected ones. 0: they are the same.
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
      if (target === undefined) this.#corrupt++;
      else {
        this.#account(target, 0, sizeOf(key, value));
        add(target, this.#orderKeyOf(target, key, value), -1);
      }
      await pause();
    }
    // The order may be wrong because of hints from an earlier build, rotted entries, or a power failure that took an unsynced
    // entry while its hint was kept by a later synced merge. Counting entries is not enough, because an entry without a hint
    // would hide a missing one.
    for (const [target, difference] of differences) {
      if (difference === 0) continue;
      if (this.#totals.has(target)) await this.#putInOrder(target);
      // Entries without a hint are removed when they are met, but nobody reads the order of a target without hints.
      else await removeRange({ engine: this.#engine, commit: this.#commit }, orderRange(target, undefined));
    }
  }

  /** The place of a stored hint in the order. A damaged hint comes first, so that it is found there and removed. */
  #orderKeyOf(target: NodeId, key: Uint8Array, value: Uint8Array): Uint8Array {
    const keptAtMicros = this.#opened(key, value)?.keptAtMicros ?? 0;
    return orderKeyOf(target, { keptAtMicros, recordKey: recordKeyOfHint(key) });
  }

  async #putInOrder(target: NodeId): Promise<void> {
    const start = hintKeyOf(target, nothing);
    const end = start.slice();
    end[end.length - 1] = (end[end.length - 1] as number) + 1;
    for await (const [key, value] of this.#engine.entries({ from: start, to: end })) {
      const order = this.#orderKeyOf(target, key, value);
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
      // A part from elsewhere ends this. What this store made has seen everything that is here.
      madeHere: how.madeHere || (older.madeHere && same),
      unsent: how.unsent && older.unsent,
    };
  }

  async #remove(target: NodeId, recordKey: Uint8Array, keptAtMicros: number): Promise<void> {
    const key = hintKeyOf(target, recordKey);
    const value = this.#current(key);
    if (value !== undefined) this.#account(target, sizeOf(key, value), 0);
    // If a removal is lost, the hint is only sent once more.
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
    const flight = { value, done };
    this.#inFlight.set(mapKey, flight);
    try {
      await done;
    } finally {
      if (this.#inFlight.get(mapKey) === flight) this.#inFlight.delete(mapKey);
    }
  }

  /** What will be stored under a key when everything queued is written. */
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
    if (totals.count === 0) this.#totals.delete(target);
    else this.#totals.set(target, totals);
  }
}

/** The bytes of a hint and of its entry in the order, including keys. */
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
  // The record can be passed on as it is, because encoding is canonical.
  if (merged === ours) return older;
  return merged === theirs ? incoming : encodeRecord(merged, crc32);
}
