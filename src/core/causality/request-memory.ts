/**
 * Deduplication of retried writes. A retry through another replica may create a second version. Versions with the same request ID,
 * value and clock are *duplicates*. They superseded the same writes, so a client that has seen one of them has seen the request.
 * Two rules follow:
 *
 * R1: A write supersedes a version if its context covers that version or one of its duplicates (`hasSeenRequest`).
 * R2: A version is dropped if one of its duplicates was superseded (`withoutReplaced`). The record's clock still covers its dot, so
 * other replicas drop it when they merge the record.
 *
 * A superseded duplicate isn't in any record, so each replica keeps a bounded in-memory cache of the attempts that it has seen. An
 * evicted request may reappear as a sibling, but is never lost.
 */

import type { Crc32 } from '../binary.ts';
import type { KnownUpdate } from '../crdt/known-update.ts';
import { updateOfRequest } from '../crdt/typed-state.ts';
import { noEntry } from '../flat-index.ts';
import { chunkBytesMax, FlatMap } from '../flat-map.ts';
import type { ReplicaId } from '../identity.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';
import {
  clockHash,
  compareDots,
  couldReuseDot,
  covers,
  type Dot,
  emptyClock,
  type OwnReplica,
  sameClock,
  sameDot,
  type VectorClock,
  withDot,
} from './clocks.ts';
import { withoutClosed } from './closed-epochs.ts';
import {
  isReclaimed,
  mergeRecords,
  sameBody,
  sameRequest,
  type Version,
  type VersionedRecord,
  versionOfRequest,
} from './record.ts';

/** A version that was created for a request. It may have been superseded since. */
export interface RememberedAttempt {
  readonly dot: Dot;
  /** A hash of the writer's clock. The full clock would take ten times as much memory. Duplicates have equal clocks. */
  readonly clockHash: number;
  /** The CRC-32 and length of the encoded value, -1 for a delete, or a `touchFingerprint`. A retry must match it. */
  readonly fingerprint: number;
  /**
   * The attempt's timestamp. It is included in the context that a retry returns, so that the client's next write is ordered after
   * this attempt.
   */
  readonly writtenAt: number;
}

/** What a replica reports about a request ID. */
export interface FoundAttempt {
  readonly dot: Dot;
  readonly fingerprint?: number | undefined;
}

/** Touches have the fingerprints below -1, so that they never match another kind of write. */
export function touchFingerprint(expirySum: number): number {
  return -2 - expirySum;
}

/** Returns the version's touch if it has this request ID. */
export function touchOfRequest(
  { touch, expirySum }: Version,
  requestId: Uint8Array,
): FoundAttempt | undefined {
  if (touch === undefined || !sameBody(touch.requestId, requestId)) return undefined;
  return { dot: touch.dot, fingerprint: expirySum === undefined ? undefined : touchFingerprint(expirySum) };
}

export interface RequestMemoryOptions {
  /** The maximum number of cached requests, unless `RequestMemory.bytesMax` has room for more. The oldest are evicted first. */
  readonly entriesMax: number;
  readonly windowMs: number;
}

export interface RequestMemoryDependencies {
  readonly monotonicMs: () => number;
  readonly crc32: Crc32;
  /** Converts bytes to a Map key. */
  readonly nameOf: (bytes: Uint8Array) => string;
}

/**
 * The indexes of the numeric fields in a `FlatMap` entry. The fields describe the request's first attempt and
 * the time at which it was cached.
 */
const field = {
  replica: 0,
  epoch: 1,
  counter: 2,
  clockHash: 3,
  fingerprint: 4,
  writtenAt: 5,
  atMs: 6,
} as const;
const numbers = Object.keys(field).length;

/** The maximum number of attempts cached per request. A replica creates at most one, unless it loses the key's record. */
const attemptsMax = 16;
/** The most requests that one write evicts, so that the first write after an idle period doesn't stall the node. */
const evictionsMax = 64;
const none: readonly never[] = [];

/**
 * Caches recent write attempts by request ID and key.
 *
 * Each request uses 88 bytes plus the length of its record key, rounded up to a multiple of 8. The record key
 * consists of the bucket name, one byte and the key. The index adds 16 to 32 bytes. With 24-byte record keys,
 * 100,000 requests use 13.5 MB, all outside the JavaScript heap. Additional attempts are rare, and each uses
 * about 250 bytes on the heap.
 */
export class RequestMemory {
  /** The cache keeps more than `entriesMax` requests as long as it stays within this size. */
  bytesMax = 0;
  readonly #deps: RequestMemoryDependencies;
  readonly #options: RequestMemoryOptions;
  /** The key of an entry is the request ID followed by the record key. */
  readonly #entries: FlatMap;
  /** Maps an entry to the second and later attempts of its request. */
  readonly #retries = new Map<number, RememberedAttempt[]>();

  constructor(dependencies: RequestMemoryDependencies, options: RequestMemoryOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#entries = new FlatMap({
      numbers,
      chunkBytes: chunkBytesMax,
      nameOf: dependencies.nameOf,
      isLongLived: true,
    });
  }

  get size(): number {
    return this.#entries.size;
  }

  /** The memory used by the cache, excluding the attempts in `#retries`. */
  get bytes(): number {
    return this.#entries.bytes;
  }

  /** True if the cache holds `entriesMax` requests, even if it has room for more. */
  get isFull(): boolean {
    return this.#entries.size >= this.#options.entriesMax;
  }

  /**
   * Caches the record's versions, plus any of its CRDT updates that the local clock `known` doesn't cover. Call this before a
   * merge, because a merge may drop versions.
   */
  learn(recordKey: Uint8Array, { versions, state }: VersionedRecord, known: VectorClock = emptyClock): void {
    for (const version of versions) {
      if (!isReclaimed(version)) this.remember(recordKey, version);
      this.rememberTouch(recordKey, version);
    }
    if (state === undefined) return;
    for (const update of state.updates) if (!covers(known, update)) this.rememberUpdate(recordKey, update);
  }

  rememberTouch(recordKey: Uint8Array, { touch, expirySum }: Version): void {
    if (touch !== undefined && expirySum !== undefined)
      this.remember(
        recordKey,
        { ...touch, clock: emptyClock, value: undefined },
        touchFingerprint(expirySum),
      );
  }

  rememberUpdate(recordKey: Uint8Array, update: KnownUpdate): void {
    const { replica, epoch, counter, requestId, fingerprint, writtenAt } = update;
    const dot = { replica, epoch, counter };
    this.remember(recordKey, { requestId, dot, clock: emptyClock, value: undefined, writtenAt }, fingerprint);
  }

  remember(
    recordKey: Uint8Array,
    { requestId, dot, clock, value, writtenAt }: Omit<Version, 'expiresAt'>,
    fingerprint?: number,
  ): void {
    if (requestId === undefined) return;
    const known = this.#entries.find(requestId, recordKey);
    const isKnown = known !== noEntry && !this.#isTooOld(known);
    if (isKnown && sameDot(this.#dotOf(known), dot)) return;
    const attempt = {
      dot,
      clockHash: clockHash(clock),
      fingerprint: fingerprint ?? this.fingerprint(value),
      writtenAt,
    };
    if (!isKnown) {
      if (known !== noEntry) this.#delete(known);
      this.#add(recordKey, requestId, attempt);
      return;
    }
    const retries = this.#retries.get(known) ?? none;
    if (retries.length + 1 >= attemptsMax || retries.some((retry) => sameDot(retry.dot, dot))) return;
    this.#retries.set(known, [...retries, attempt]);
  }

  attemptsAt(recordKey: Uint8Array, requestId: Uint8Array): readonly RememberedAttempt[] {
    const entry = this.#find(recordKey, requestId);
    if (entry === noEntry) return none;
    return [this.#firstOf(entry), ...(this.#retries.get(entry) ?? none)];
  }

  /**
   * Returns the cached attempt with the smallest dot. Ignores attempts that the record's clock doesn't cover, because they are
   * still being written or were lost when a record became corrupt.
   */
  attemptSeen(
    recordKey: Uint8Array,
    requestId: Uint8Array,
    { clock }: VersionedRecord,
  ): RememberedAttempt | undefined {
    const entry = this.#find(recordKey, requestId);
    if (entry === noEntry) return undefined;
    const first = this.#firstOf(entry);
    let smallest = covers(clock, first.dot) ? first : undefined;
    for (const retry of this.#retries.get(entry) ?? none) {
      const isSmaller = smallest === undefined || compareDots(retry.dot, smallest.dot) < 0;
      if (isSmaller && covers(clock, retry.dot)) smallest = retry;
    }
    return smallest;
  }

  fingerprint(value: Uint8Array | undefined): number {
    return value === undefined ? -1 : this.#deps.crc32(value) * 2 ** 21 + (value.length % 2 ** 21);
  }

  #find(recordKey: Uint8Array, requestId: Uint8Array): number {
    const entry = this.#entries.find(requestId, recordKey);
    return entry === noEntry || this.#isTooOld(entry) ? noEntry : entry;
  }

  #isTooOld(entry: number): boolean {
    return this.#deps.monotonicMs() - this.#entries.number(entry, field.atMs) > this.#options.windowMs;
  }

  #dotOf(entry: number): Dot {
    const entries = this.#entries;
    return {
      replica: entries.number(entry, field.replica) as ReplicaId,
      epoch: entries.number(entry, field.epoch),
      counter: entries.number(entry, field.counter),
    };
  }

  #firstOf(entry: number): RememberedAttempt {
    const entries = this.#entries;
    return {
      dot: this.#dotOf(entry),
      clockHash: entries.number(entry, field.clockHash),
      fingerprint: entries.number(entry, field.fingerprint),
      writtenAt: entries.number(entry, field.writtenAt),
    };
  }

  #add(recordKey: Uint8Array, requestId: Uint8Array, attempt: RememberedAttempt): void {
    const entries = this.#entries;
    const nowMs = this.#deps.monotonicMs();
    const entry = entries.add(requestId, recordKey, undefined);
    entries.setNumber(entry, field.replica, attempt.dot.replica);
    entries.setNumber(entry, field.epoch, attempt.dot.epoch);
    entries.setNumber(entry, field.counter, attempt.dot.counter);
    entries.setNumber(entry, field.clockHash, attempt.clockHash);
    entries.setNumber(entry, field.fingerprint, attempt.fingerprint);
    entries.setNumber(entry, field.writtenAt, attempt.writtenAt);
    entries.setNumber(entry, field.atMs, nowMs);
    this.#expire(nowMs);
  }

  #expire(nowMs: number): void {
    const entries = this.#entries;
    const oldestMs = nowMs - this.#options.windowMs;
    for (let evictions = 0; evictions < evictionsMax; evictions++) {
      const entry = entries.oldest();
      if (entry === noEntry) return;
      const fits =
        entries.size <= this.#options.entriesMax ||
        entries.bytes + entries.nextChunkBytes + entries.nextIndexBytes <= this.bytesMax;
      if (fits && entries.number(entry, field.atMs) >= oldestMs) return;
      this.#delete(entry);
    }
  }

  #delete(entry: number): void {
    this.#entries.delete(entry);
    if (this.#retries.size > 0) this.#retries.delete(entry);
  }
}

export interface KeyRequests {
  readonly memory: RequestMemory;
  readonly recordKey: Uint8Array;
}

/** Looks up a request ID in the record, and then among the recent requests. */
export function findAttempt(
  record: VersionedRecord,
  requestId: Uint8Array,
  requests?: KeyRequests,
): FoundAttempt | undefined {
  const touch = record.versions.flatMap((version) => touchOfRequest(version, requestId) ?? [])[0];
  if (touch !== undefined) return touch;
  const version = versionOfRequest(record, requestId);
  if (version !== undefined)
    return {
      dot: version.dot,
      fingerprint: isReclaimed(version) ? undefined : requests?.memory.fingerprint(version.value),
    };
  const update = updateOfRequest(record.state, requestId);
  if (update === undefined) return requests?.memory.attemptSeen(requests.recordKey, requestId, record);
  const { replica, epoch, counter, fingerprint } = update;
  return { dot: { replica, epoch, counter }, fingerprint };
}

/** Returns true if the writer has seen the version or one of its duplicates (R1). */
export function hasSeenRequest(
  version: Version,
  held: readonly Version[],
  requests: KeyRequests | undefined,
  hasSeen: (dot: Dot) => boolean,
): boolean {
  return hasSeen(version.dot) || duplicatesOf(version, held, requests).some(hasSeen);
}

/**
 * Applies R2 to the merge of `a` and `b`: removes each version that has a superseded duplicate, but always keeps at least one
 * version. A duplicate D counts as superseded in either of these cases:
 * - The clock of a version from another request covers D.
 * - The clock of `a` or `b` covers D, but that record holds neither D nor a duplicate with a smaller dot.
 *
 * The check for a smaller dot is needed because a stored record may have lost all duplicates except the one with the smallest dot. If the
 * dropped duplicates counted as superseded, the only remaining version of the write would be removed too.
 */
export function withoutReplaced(
  merged: VersionedRecord,
  a: VersionedRecord,
  b: VersionedRecord,
  requests: KeyRequests | undefined,
): VersionedRecord {
  const { versions, clock } = merged;
  if (versions.length < 2) return merged;
  // Remove the compacted epochs from both sides first, so that duplicates have equal clocks.
  const sides = [a, b].map((side) => ({ clock: side.clock, versions: withoutClosed(side.versions, clock) }));
  const all = sides.flatMap((side) => side.versions);
  const isReplaced = (version: Version): boolean =>
    duplicatesOf(version, all, requests).some(
      (duplicate) =>
        versions.some((other) => covers(other.clock, duplicate) && !sameRequest(other, version)) ||
        sides.some((side) => hasReplaced(side, version, duplicate)),
    );
  const kept = versions.filter((version) => !isReplaced(version));
  if (kept.length === versions.length) return merged;
  return { ...merged, versions: kept.length > 0 ? kept : versions.slice(-1) };
}

/** Returns true if the record shows that this duplicate was superseded. */
function hasReplaced(record: VersionedRecord, version: Version, duplicate: Dot): boolean {
  return (
    covers(record.clock, duplicate) &&
    !record.versions.some((held) => compareDots(held.dot, duplicate) <= 0 && areDuplicates(held, version))
  );
}

function duplicatesOf(
  version: Version,
  held: readonly Version[],
  requests: KeyRequests | undefined,
): readonly Dot[] {
  const { requestId } = version;
  if (requestId === undefined) return none;
  const duplicates: Dot[] = [];
  for (const other of held) {
    if (!sameDot(other.dot, version.dot) && areDuplicates(other, version)) duplicates.push(other.dot);
  }
  if (requests === undefined) return duplicates;
  const { memory, recordKey } = requests;
  const others = memory.attemptsAt(recordKey, requestId).filter(({ dot }) => !sameDot(dot, version.dot));
  if (others.length === 0) return duplicates;
  const hash = clockHash(version.clock);
  const fingerprint = memory.fingerprint(version.value);
  for (const attempt of others) {
    if (attempt.clockHash === hash && (attempt.fingerprint === fingerprint || isReclaimed(version)))
      duplicates.push(attempt.dot);
  }
  return duplicates;
}

function areDuplicates(a: Version, b: Version): boolean {
  return sameRequest(a, b) && sameClock(a.clock, b.clock);
}

/**
 * Merges a received record into the local one and drops superseded requests. The received record may contain writes that this
 * replica made and then lost. In that case, a new epoch is added to the clock (counter 1, no version), so that later writes can't
 * reuse the lost dots. This is unnecessary if the lost writes are below the epoch floor, because those epochs are never reused.
 */
export function receiveRecord(
  local: VersionedRecord | undefined,
  incoming: VersionedRecord,
  policy: ConflictPolicy,
  own: OwnReplica,
  requests?: KeyRequests,
): VersionedRecord {
  const both = local === undefined ? incoming : mergeRecords(local, incoming, policy);
  const merged = withoutReplaced(both, local ?? incoming, incoming, requests);
  if (!couldReuseDot(local?.clock, incoming.clock, own)) return merged;
  const reborn = { replica: own.replica, epoch: own.nextEpoch(), counter: 1 };
  return { ...merged, clock: withDot(merged.clock, reborn) };
}
