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
import { mergeRecords, sameRequest, type Version, type VersionedRecord } from './record.ts';

/** A version that was created for a request. It may have been superseded since. */
export interface RememberedAttempt {
  readonly dot: Dot;
  /** A hash of the writer's clock. The full clock would take ten times as much memory. Duplicates have equal clocks. */
  readonly clockHash: number;
  /** The CRC-32 and length of the encoded value, or -1 for a delete. A retry must match it. */
  readonly fingerprint: number;
  /**
   * The attempt's timestamp. It is included in the context that a retry returns, so that the client's next write is ordered after
   * this attempt.
   */
  readonly writtenAt: number;
}

export interface RequestMemoryOptions {
  /** The maximum number of cached requests. The oldest are evicted first. */
  readonly entriesMax: number;
  readonly windowMs: number;
}

export interface RequestMemoryDependencies {
  readonly monotonicMs: () => number;
  readonly crc32: Crc32;
  /** Converts bytes to a Map key. */
  readonly nameOf: (bytes: Uint8Array) => string;
}

interface Entry extends RememberedAttempt {
  readonly name: string;
  readonly atMs: number;
  /** The attempts after the first, which are rare. */
  retries: RememberedAttempt[] | undefined;
}

/** The maximum number of attempts cached per request. A replica creates at most one, unless it loses the key's record. */
const attemptsMax = 16;
const none: readonly never[] = [];

export class RequestMemory {
  readonly #deps: RequestMemoryDependencies;
  readonly #options: RequestMemoryOptions;
  readonly #entries = new Map<string, Entry>();
  /**
   * The eviction queue, with its head at `#oldest`. Finding the oldest entry by iterating over the Map would have to skip all its
   * deleted slots, which takes longer than a write.
   */
  #byAge: Entry[] = [];
  #oldest = 0;

  constructor(dependencies: RequestMemoryDependencies, options: RequestMemoryOptions) {
    this.#deps = dependencies;
    this.#options = options;
  }

  get size(): number {
    return this.#entries.size;
  }

  get isFull(): boolean {
    return this.#entries.size >= this.#options.entriesMax;
  }

  /**
   * Caches the record's versions, plus any of its CRDT updates that the local clock `known` doesn't cover. Call this before a
   * merge, because a merge may drop versions.
   */
  learn(recordKey: Uint8Array, { versions, state }: VersionedRecord, known: VectorClock = emptyClock): void {
    for (const version of versions) this.remember(recordKey, version);
    if (state === undefined) return;
    for (const update of state.updates) if (!covers(known, update)) this.rememberUpdate(recordKey, update);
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
    const name = this.#nameOf(recordKey, requestId);
    const known = this.#entries.get(name);
    if (known === undefined || this.#isTooOld(known)) {
      const atMs = this.#deps.monotonicMs();
      const entry: Entry = {
        name,
        dot,
        clockHash: clockHash(clock),
        fingerprint: fingerprint ?? this.fingerprint(value),
        writtenAt,
        atMs,
        retries: undefined,
      };
      this.#entries.set(name, entry);
      this.#byAge.push(entry);
      this.#expire(atMs);
      return;
    }
    if (sameDot(known.dot, dot)) return;
    known.retries ??= [];
    if (known.retries.length + 1 >= attemptsMax || known.retries.some((retry) => sameDot(retry.dot, dot)))
      return;
    known.retries.push({
      dot,
      clockHash: clockHash(clock),
      fingerprint: fingerprint ?? this.fingerprint(value),
      writtenAt,
    });
  }

  attemptsAt(recordKey: Uint8Array, requestId: Uint8Array): readonly RememberedAttempt[] {
    const entry = this.#find(recordKey, requestId);
    if (entry === undefined) return none;
    return entry.retries === undefined ? [entry] : [entry, ...entry.retries];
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
    if (entry === undefined) return undefined;
    let smallest: RememberedAttempt | undefined = covers(clock, entry.dot) ? entry : undefined;
    for (const retry of entry.retries ?? none) {
      const isSmaller = smallest === undefined || compareDots(retry.dot, smallest.dot) < 0;
      if (isSmaller && covers(clock, retry.dot)) smallest = retry;
    }
    return smallest;
  }

  fingerprint(value: Uint8Array | undefined): number {
    return value === undefined ? -1 : this.#deps.crc32(value) * 2 ** 21 + (value.length % 2 ** 21);
  }

  #find(recordKey: Uint8Array, requestId: Uint8Array): Entry | undefined {
    const entry = this.#entries.get(this.#nameOf(recordKey, requestId));
    return entry === undefined || this.#isTooOld(entry) ? undefined : entry;
  }

  #isTooOld({ atMs }: Entry): boolean {
    return this.#deps.monotonicMs() - atMs > this.#options.windowMs;
  }

  #nameOf(recordKey: Uint8Array, requestId: Uint8Array): string {
    return this.#deps.nameOf(requestId) + this.#deps.nameOf(recordKey);
  }

  #expire(nowMs: number): void {
    const oldestMs = nowMs - this.#options.windowMs;
    for (; this.#oldest < this.#byAge.length; this.#oldest++) {
      const entry = this.#byAge[this.#oldest] as Entry;
      // A newer entry has replaced this one.
      if (this.#entries.get(entry.name) !== entry) continue;
      if (this.#entries.size <= this.#options.entriesMax && entry.atMs >= oldestMs) break;
      this.#entries.delete(entry.name);
    }
    if (2 * this.#oldest <= this.#byAge.length) return;
    this.#byAge = this.#byAge.slice(this.#oldest);
    this.#oldest = 0;
  }
}

export interface KeyRequests {
  readonly memory: RequestMemory;
  readonly recordKey: Uint8Array;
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
 * The check for a smaller dot is needed because release 0.1 drops all duplicates except the one with the smallest dot. If the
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
    if (attempt.clockHash === hash && attempt.fingerprint === fingerprint) duplicates.push(attempt.dot);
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
