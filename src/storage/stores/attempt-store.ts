/**
 * Stores the request history of sibling and last-write-wins keys (core/causality/request-history.ts) as a log. The entries of one
 * batch share an engine key, so they add no fsync and almost no work for the engine. The log consists of *segments*. Each has an
 * index in memory (core/attempt-index.ts), and is deleted as a whole.
 *
 * The layout must not change. Times are doubles, and are measured in the store's running time. Every key starts with 0x09 and five
 * zeros. To request-store.ts, which shares that keyspace, this is the first generation of a bucket without a name.
 *
 *   0 (4 bytes)                                                -> the time at which the history's gap ends
 *   1, segment (4 bytes), index bits (1), 0, piece (4 bytes)   -> the time of the segment's last entry, and a piece of its index
 *   1, segment (4 bytes), index bits (1), 1, pack (4 bytes)    -> the time at which the pack was written, and its entries
 *
 * A stored index only saves the next start from reading the packs.
 */

import { allocateBytes } from '../../core/byte-slab.ts';
import { compareBytes, successorOf } from '../../core/bytes.ts';
import { sameDot } from '../../core/causality/clocks.ts';
import type { AttemptLog, RememberedAttempt } from '../../core/causality/request-history.ts';
import { retryWindowMs } from '../../core/linearizable/request-history.ts';
import {
  AttemptIndex,
  attemptAt,
  entryBytes,
  hashAt,
  hashRequest,
  packsMax,
  type RequestHash,
  writeEntry,
} from '../core/attempt-index.ts';
import type { EngineOperation } from '../engine.ts';
import { removeRange } from '../remove-range.ts';
import { openValue, sealValue } from '../value-envelope.ts';
import type { SharedStorage } from './store-dependencies.ts';

export interface AttemptStoreDependencies extends SharedStorage {
  readonly running: { now(): number };
}

interface Segment {
  readonly number: number;
  readonly slotBits: number;
  readonly index: AttemptIndex;
  readonly startedMs: number;
  lastMs: number;
  packs: number;
}

const prefix = [0x09, 0, 0, 0, 0, 0];
const gapKey = Uint8Array.of(...prefix, 0, 0, 0, 0);
const allSegments = { from: Uint8Array.of(...prefix, 1), to: Uint8Array.of(...prefix, 2) };
/** The offsets in a segment's keys. */
const field = { segment: 7, bits: 11, part: 12, number: 13, end: 17 } as const;
const part = { index: 0, packs: 1 } as const;
const timeBytes = 8;
/** Values of this size stay in the engine's tables, and in one page of a B-tree. */
const payloadBytesMax = 38 * entryBytes;
/** The largest index takes 4 MiB, and has room for 786,432 entries. */
const slotBits = { min: 8, max: 20, stored: 16 } as const;
/** Every lookup checks every segment, so there should be few of them. */
const segmentMs = retryWindowMs / 4;
const segmentsMax = 64;
/** An entry for skipped writes also stands for those of the next 30 seconds. */
const keptMs = retryWindowMs + 30_000;
/** The indexes may take this much memory on any budget. It is enough for about three million entries. */
const indexBytesMin = 16 * 2 ** 20;
/** Replicas of a busy CRDT keep receiving updates that have just entered the history, so the latest packs stay in memory. */
const recentPacksMax = 32;
const pagePacks = 128;
const none: readonly never[] = [];
const sought: RequestHash = { high: 0, low: 0 };

/** Rejects with EngineError. */
export async function openAttemptStore(deps: AttemptStoreDependencies): Promise<AttemptStore> {
  const store = new AttemptStore(deps);
  await store.load();
  return store;
}

export class AttemptStore implements AttemptLog {
  /** The memory that the indexes may take. */
  bytesMax: number = Number.POSITIVE_INFINITY;
  /** How often this process has found that recent entries are missing. */
  gapsNoted = 0;
  readonly #deps: AttemptStoreDependencies;
  /** Oldest first. */
  #segments: Segment[] = [];
  /** The segment that takes new entries. */
  #active: Segment | undefined;
  #nextNumber = 0;
  #nextSlotBits: number = slotBits.min;
  /** The ended segments whose index hasn't been stored yet. */
  #ended: Segment[] = [];
  /** The active segment's last pack, while it takes entries. Its length is 0 otherwise. */
  readonly #pack = new DataView(new ArrayBuffer(timeBytes + payloadBytesMax));
  #packLength = 0;
  /** The packs that wait for the end of the current batch. */
  #queued: EngineOperation[] = [];
  /** The packs that the engine may not have yet, and the latest ones that it has, oldest first. See `packId`. */
  readonly #recent = new Map<number, DataView>();
  #unwritten = 0;
  /** It is 0 if there is no gap. */
  #gapEndMs = 0;

  /** Use `openAttemptStore`. */
  constructor(deps: AttemptStoreDependencies) {
    this.#deps = deps;
    deps.commit.onBatchEnd((written) => this.#takeQueued(written));
  }

  get bytes(): number {
    return this.#segments.reduce((sum, { index }) => sum + index.bytes.length, 0);
  }

  /** Adds an entry to the batch of the latest write, or else to the next batch. */
  add(recordKey: Uint8Array, requestId: Uint8Array, attempt: RememberedAttempt): void {
    this.#add(hashRequest(recordKey, requestId, sought), attempt);
  }

  #add(hash: RequestHash, attempt: RememberedAttempt): void {
    if (this.#packLength === timeBytes + payloadBytesMax) this.#endPack();
    if (this.#active?.index.isFull || (this.#packLength === 0 && this.#active?.packs === packsMax))
      this.#endSegment(8);
    const segment = this.#active ?? this.#startSegment();
    if (this.#packLength === 0) {
      this.#packLength = timeBytes;
      segment.packs++;
    }
    writeEntry(this.#pack, this.#packLength, hash, attempt);
    this.#packLength += entryBytes;
    segment.index.add(hash, segment.packs);
  }

  /** Throws EngineError. A corrupt pack starts a gap. */
  find(recordKey: Uint8Array, requestId: Uint8Array): readonly RememberedAttempt[] {
    return this.#segments.length === 0 ? none : this.#find(hashRequest(recordKey, requestId, sought));
  }

  #find(hash: RequestHash): readonly RememberedAttempt[] {
    let attempts: readonly RememberedAttempt[] = none;
    for (const segment of this.#segments) {
      for (const number of segment.index.packsOf(hash)) {
        const isOpen = segment === this.#active && number === segment.packs && this.#packLength > 0;
        const pack = isOpen ? this.#pack : this.#read(segment, number);
        if (pack === undefined) {
          this.#extendGap(segment.lastMs + retryWindowMs);
          continue;
        }
        for (let at = timeBytes; at < (isOpen ? this.#packLength : pack.byteLength); at += entryBytes) {
          const attempt = attemptAt(pack, at, hash);
          if (attempt !== undefined) attempts = [...attempts, attempt];
        }
      }
    }
    return attempts;
  }

  /** True if the history may lack attempts of the last ten minutes that this node has stored. */
  get hasGap(): boolean {
    return this.#gapEndMs > 0 && this.#gapEndMs > this.#deps.running.now();
  }

  /** Ends the gap. Call this after adopting the complete histories of all other replicas, unless `gapsNoted` has changed since. */
  closeGap(): void {
    this.#gapEndMs = 0;
    this.#write({ kind: 'delete', key: gapKey }, false);
  }

  /** Notes that the history lacks the attempts up to now. */
  noteGap(): void {
    this.#extendGap(this.#deps.running.now() + retryWindowMs);
  }

  /** Lists the entries of the retry window. `after` is empty at first, and so is `next` at the end. Rejects with EngineError. */
  async page(after: Uint8Array): Promise<{ entries: Uint8Array; next: Uint8Array; hasGap: boolean }> {
    const { engine, commit, running } = this.#deps;
    await commit.written();
    // A position starts with the time of the first page. The listing ends there, because it might never catch up with new packs.
    const untilMs = after.length >= timeBytes ? viewOf(after).getFloat64(0) : running.now();
    const last = after.subarray(timeBytes);
    const from = compareBytes(last, allSegments.from) > 0 ? successorOf(last) : allSegments.from;
    const packs: Uint8Array[] = [];
    let next: Uint8Array = new Uint8Array(0);
    let count = 0;
    for await (const [key, value] of engine.entries({ from, to: allSegments.to, limit: pagePacks })) {
      if (++count === pagePacks) {
        next = Uint8Array.of(...new Uint8Array(timeBytes), ...key);
        viewOf(next).setFloat64(0, untilMs);
      }
      if (key[field.part] !== part.packs) continue;
      const pack = this.#open(key, value);
      if (pack === undefined) this.noteGap();
      else if (pack.getFloat64(0) > untilMs) break;
      else if (pack.getFloat64(0) + keptMs >= running.now())
        packs.push(value.subarray(timeBytes, pack.byteLength));
    }
    return { entries: Buffer.concat(packs), next, hasGap: this.hasGap };
  }

  /** Resolves when the entries that are added in the same synchronous step are durable. Rejects with EngineError. */
  sync(): Promise<void> {
    // Entries join the batch of another operation, and this one changes nothing.
    return this.#deps.commit.write({ kind: 'delete', key: allSegments.from }, { sync: true });
  }

  /** Adds the entries of another store's page that this one lacks, and resolves when they are durable. Rejects with EngineError. */
  async adopt(entries: Uint8Array): Promise<void> {
    if (entries.length === 0) return;
    const written = this.sync();
    const page = viewOf(entries);
    try {
      for (let at = 0; at + entryBytes <= entries.length; at += entryBytes) {
        const hash = hashAt(page, at);
        const attempt = attemptAt(page, at, hash) as RememberedAttempt;
        // The order in which another replica received its versions says nothing about this one.
        if (!this.#find(hash).some(({ dot }) => sameDot(dot, attempt.dot)))
          this.#add(hash, { ...attempt, outrankedAt: undefined });
      }
    } finally {
      await written;
    }
  }

  /**
   * Deletes the entries that are no longer needed, or that exceed the limits. Call this several times a second. An entry outlasts the
   * retry window until every replica has synced, because a replica that is cut off may have another attempt at the same request.
   * `syncedBeforeMs` returns the time up to which they have. `onOverflow` is called if an entry is deleted within the window.
   * Rejects with EngineError.
   */
  async trim(syncedBeforeMs: () => number, onOverflow: () => void): Promise<void> {
    const { commit, running } = this.#deps;
    const nowMs = running.now();
    const isOld = (segment: Segment): boolean =>
      segment.lastMs + keptMs < nowMs && (segment !== this.#active || this.#packLength === 0);
    const syncedMs = this.#segments.some(isOld) ? syncedBeforeMs() : 0;
    const dropped = this.#segments.filter((segment) => isOld(segment) && segment.lastMs < syncedMs);
    for (const segment of dropped) this.#drop(segment);
    // While old segments have to stay, only a full one ends, so that a long outage doesn't use up their number.
    if (nowMs - (this.#active?.startedMs ?? nowMs) > segmentMs && !this.#segments.some(isOld))
      this.#endSegment(2);
    while (this.#segments.length > segmentsMax || this.bytes > Math.max(this.bytesMax, indexBytesMin)) {
      // The attempts that a cut-off replica has are from the start of the outage.
      const segment = this.#segments.findLast(isOld) ?? (this.#segments[0] as Segment);
      if (!isOld(segment)) onOverflow();
      this.#extendGap(segment.lastMs + retryWindowMs);
      this.#drop(segment);
      dropped.push(segment);
    }
    for (const segment of this.#ended.splice(0)) this.#storeIndex(segment);
    if (this.#gapEndMs > 0 && !this.hasGap) this.closeGap();
    if (dropped.length === 0) return;
    await commit.written();
    for (const { number } of dropped)
      await removeRange(this.#deps, { from: segmentKey(number), to: segmentKey(number + 1) });
  }

  /** Reads the gap and the indexes. Only `openAttemptStore` calls this. */
  async load(): Promise<void> {
    const { engine, running } = this.#deps;
    const gap = engine.get(gapKey);
    if (gap !== undefined)
      this.#gapEndMs = this.#open(gapKey, gap)?.getFloat64(0) ?? running.now() + retryWindowMs;
    for (;;) {
      const rest = { from: segmentKey(this.#nextNumber), to: allSegments.to, limit: 1 };
      let first: DataView | undefined;
      for await (const [key] of engine.entries({ ...rest, keysOnly: true })) first = viewOf(key);
      if (first === undefined) return;
      const [number, bits] = [
        first.getUint32(field.segment),
        Math.min(first.getUint8(field.bits), slotBits.max),
      ];
      const segment = (await this.#loadIndex(number, bits)) ?? (await this.#loadPacks(number, bits));
      this.#segments.push(segment);
      this.#nextNumber = number + 1;
    }
  }

  async #loadIndex(number: number, bits: number): Promise<Segment | undefined> {
    const segment = newSegment(number, bits, 0);
    let length = 0;
    for await (const [key, value] of this.#deps.engine.entries(rangeOf(segment, part.index))) {
      const piece = this.#open(key, value);
      if (piece === undefined || numberIn(key) * payloadBytesMax !== length) return undefined;
      segment.lastMs = piece.getFloat64(0);
      segment.index.bytes.set(value.subarray(timeBytes, piece.byteLength), length);
      length += piece.byteLength - timeBytes;
    }
    return length === segment.index.bytes.length ? segment : undefined;
  }

  async #loadPacks(number: number, bits: number): Promise<Segment> {
    const segment = newSegment(number, bits, 0);
    let isWhole = true;
    for await (const [key, value] of this.#deps.engine.entries(rangeOf(segment, part.packs))) {
      const pack = this.#open(key, value);
      // A power failure can lose a batch that wasn't synced, and keep a later one.
      if (pack === undefined || numberIn(key) !== segment.packs + 1) isWhole = false;
      segment.packs = numberIn(key);
      segment.lastMs = pack?.getFloat64(0) ?? this.#deps.running.now();
      for (let at = timeBytes; pack !== undefined && at < pack.byteLength; at += entryBytes)
        segment.index.add(hashAt(pack, at), segment.packs);
    }
    if (!isWhole) this.#extendGap(segment.lastMs + retryWindowMs);
    this.#ended.push(segment);
    return segment;
  }

  #startSegment(): Segment {
    this.#active = newSegment(this.#nextNumber++, this.#nextSlotBits, this.#deps.running.now());
    this.#segments.push(this.#active);
    return this.#active;
  }

  /** The next index gets `growth` slots for each entry of this one. */
  #endSegment(growth: number): void {
    const segment = this.#active as Segment;
    this.#endPack();
    this.#active = undefined;
    this.#ended.push(segment);
    const wanted = Math.ceil(Math.log2(growth * segment.index.size));
    this.#nextSlotBits = Math.min(Math.max(wanted, slotBits.min), slotBits.max);
  }

  #endPack(): void {
    const [segment, pack] = [this.#active, this.#pack];
    if (segment === undefined || this.#packLength === 0) return;
    segment.lastMs = this.#deps.running.now();
    pack.setFloat64(0, segment.lastMs);
    const key = partKey(segment, part.packs, segment.packs);
    const value = sealValue(this.#deps.crc32, key, new Uint8Array(pack.buffer, 0, this.#packLength));
    this.#queued.push({ kind: 'put', key, value });
    this.#recent.set(packId(segment, segment.packs), viewOf(value, this.#packLength));
    this.#unwritten++;
    this.#packLength = 0;
  }

  #takeQueued(written: Promise<void>): readonly EngineOperation[] {
    this.#endPack();
    const queued = this.#queued;
    if (queued.length === 0) return none;
    this.#queued = [];
    const ended = (): void => {
      this.#unwritten -= queued.length;
      if (this.#recent.size < this.#unwritten + 2 * recentPacksMax) return;
      for (const id of this.#recent.keys())
        if (this.#recent.size > this.#unwritten + recentPacksMax) this.#recent.delete(id);
    };
    // A failed write needs no handling here, because the store then rejects all further operations.
    written.then(ended, ended);
    return queued;
  }

  #read(segment: Segment, number: number): DataView | undefined {
    const recent = this.#recent.get(packId(segment, number));
    if (recent !== undefined) return recent;
    const key = partKey(segment, part.packs, number);
    const value = this.#deps.engine.get(key);
    return value && this.#open(key, value);
  }

  #open(key: Uint8Array, value: Uint8Array): DataView | undefined {
    const payload = openValue(this.#deps.crc32, key, value);
    return payload && viewOf(payload);
  }

  #drop(segment: Segment): void {
    if (segment === this.#active) this.#endSegment(2);
    this.#segments = this.#segments.filter((other) => other !== segment);
    this.#ended = this.#ended.filter((other) => other !== segment);
  }

  #storeIndex(segment: Segment): void {
    const { bytes } = segment.index;
    if (segment.slotBits < slotBits.stored) return;
    for (let at = 0; at < bytes.length; at += payloadBytesMax) {
      const key = partKey(segment, part.index, at / payloadBytesMax);
      this.#put(key, segment.lastMs, bytes.subarray(at, at + payloadBytesMax), false);
    }
  }

  #extendGap(endMs: number): void {
    if (endMs > this.#deps.running.now()) this.gapsNoted++;
    if (endMs <= Math.max(this.#gapEndMs, this.#deps.running.now())) return;
    this.#gapEndMs = endMs;
    this.#put(gapKey, endMs, new Uint8Array(0), true);
  }

  #put(key: Uint8Array, timeMs: number, bytes: Uint8Array, sync: boolean): void {
    const payload = new Uint8Array(timeBytes + bytes.length);
    viewOf(payload).setFloat64(0, timeMs);
    payload.set(bytes, timeBytes);
    this.#write({ kind: 'put', key, value: sealValue(this.#deps.crc32, key, payload) }, sync);
  }

  /** Queues an operation without waiting for it. If it fails, all later writes fail too. */
  #write(operation: EngineOperation, sync: boolean): void {
    this.#deps.commit.write(operation, { sync }).catch(() => undefined);
  }
}

function newSegment(number: number, bits: number, nowMs: number): Segment {
  return { number, slotBits: bits, index: new AttemptIndex(bits), startedMs: nowMs, lastMs: nowMs, packs: 0 };
}

function packId(segment: Segment, pack: number): number {
  return segment.number * (packsMax + 1) + pack;
}

function viewOf(bytes: Uint8Array, length = bytes.length): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, length);
}

function keyOf(number: number, length: number): Uint8Array {
  const key = allocateBytes(length);
  key.set(allSegments.from);
  setNumber(key, field.segment, number);
  return key;
}

function setNumber(key: Uint8Array, at: number, number: number): void {
  for (let byte = 0; byte < 4; byte++) key[at + byte] = number >>> (24 - 8 * byte);
}

function segmentKey(number: number): Uint8Array {
  return keyOf(number, field.bits);
}

function partKey(segment: Segment, kind: number, number: number): Uint8Array {
  const key = keyOf(segment.number, field.end);
  key[field.bits] = segment.slotBits;
  key[field.part] = kind;
  setNumber(key, field.number, number);
  return key;
}

function numberIn(key: Uint8Array): number {
  return viewOf(key).getUint32(field.number);
}

function rangeOf(segment: Segment, kind: number): { from: Uint8Array; to: Uint8Array } {
  return { from: partKey(segment, kind, 0), to: partKey(segment, kind + 1, 0) };
}
