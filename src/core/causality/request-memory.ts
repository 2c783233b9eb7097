/**
 * The attempts at one request, and what a replica remembers of them.
 *
 * A write that is retried through another replica may make a second version. Versions with the same request id, the same value and
 * equal clocks are *twins*. Equal clocks mean that both attempts superseded the same writes, so whoever has seen one twin has seen
 * the request. Two laws follow:
 *
 * R1: A write supersedes a version if its context covers that version or one of its twins (`hasSeenRequest`).
 * R2: A version whose twin was superseded goes, too (`withoutReplaced`). The record's clock still covers its dot, so the other
 * replicas drop it when they merge that record.
 *
 * A superseded twin is in no record any more. That is why a replica remembers the attempts that it has heard of: in memory,
 * within bounds. What it has forgotten may come back as a sibling, and is never lost.
 */

import type { Crc32 } from '../binary.ts';
import type { KnownUpdate } from '../crdt/known-update.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';
import {
  clockHash,
  compareDots,
  couldRepeat,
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

/** One attempt at a request: a version that was made under its id, and may have been superseded since. */
export interface RememberedAttempt {
  readonly dot: Dot;
  /**
   * The `clockHash` of what the writer had seen, which takes a tenth of the clock's memory. Attempts with equal clocks are twins.
   */
  readonly clockHash: number;
  /** CRC-32 and length of the encoded value, or -1 for a deletion: a retry must have the same. */
  readonly fingerprint: number;
  /** Its hybrid time. A later write with the context of its replay must come after it. */
  readonly writtenAt: number;
}

export interface RequestMemoryOptions {
  /** The most requests that are remembered. The oldest are forgotten first. */
  readonly entriesMax: number;
  /** How long a request is remembered, in milliseconds. */
  readonly windowMs: number;
}

export interface RequestMemoryDependencies {
  readonly monotonicMs: () => number;
  readonly crc32: Crc32;
  /** A Map key of the bytes. */
  readonly nameOf: (bytes: Uint8Array) => string;
}

interface Entry extends RememberedAttempt {
  readonly name: string;
  readonly atMs: number;
  /** The attempts after the first. Nearly always there are none. */
  retries: RememberedAttempt[] | undefined;
}

/** The most attempts that are remembered for one request. Each replica of a key makes one, unless it forgets the key. */
const attemptsMax = 16;
const none: readonly never[] = [];

export class RequestMemory {
  readonly #deps: RequestMemoryDependencies;
  readonly #options: RequestMemoryOptions;
  readonly #entries = new Map<string, Entry>();
  /**
   * All entries by age, with the oldest at `#oldest`. Walking the Map would begin with everything that was deleted there, and
   * take longer than a write.
   */
  #byAge: Entry[] = [];
  #oldest = 0;

  constructor(dependencies: RequestMemoryDependencies, options: RequestMemoryOptions) {
    this.#deps = dependencies;
    this.#options = options;
  }

  /** Requests remembered. */
  get size(): number {
    return this.#entries.size;
  }

  /** Whether the next request replaces another. */
  get isFull(): boolean {
    return this.#entries.size >= this.#options.entriesMax;
  }

  /**
   * Remembers each attempt whose version the record holds, and each update that is missing in `known`, the clock of this
   * replica's own record. Must be called before a merge, which may drop the version.
   */
  learn(recordKey: Uint8Array, { versions, state }: VersionedRecord, known: VectorClock = emptyClock): void {
    for (const version of versions) this.remember(recordKey, version);
    if (state === undefined) return;
    for (const update of state.updates) if (!covers(known, update)) this.rememberUpdate(recordKey, update);
  }

  /** The same for an update, which already has a fingerprint. */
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

  /** The known attempts at a request, in no particular order. */
  attemptsAt(recordKey: Uint8Array, requestId: Uint8Array): readonly RememberedAttempt[] {
    const entry = this.#find(recordKey, requestId);
    if (entry === undefined) return none;
    return entry.retries === undefined ? [entry] : [entry, ...entry.retries];
  }

  /**
   * The smallest dot among the attempts at a request that the record has seen. An attempt that is remembered but missing in the
   * record's clock is not there: it is still on its way to the disk, or was lost with a damaged record.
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
      // Another entry has its name by now.
      if (this.#entries.get(entry.name) !== entry) continue;
      if (this.#entries.size <= this.#options.entriesMax && entry.atMs >= oldestMs) break;
      this.#entries.delete(entry.name);
    }
    if (2 * this.#oldest <= this.#byAge.length) return;
    this.#byAge = this.#byAge.slice(this.#oldest);
    this.#oldest = 0;
  }
}

/** The requests of one key, as a replica remembers them. */
export interface KeyRequests {
  readonly memory: RequestMemory;
  readonly recordKey: Uint8Array;
}

/** Whether a writer has seen the version or one of its twins (R1). `hasSeen`: whether it has seen the write with this dot. */
export function hasSeenRequest(
  version: Version,
  held: readonly Version[],
  requests: KeyRequests | undefined,
  hasSeen: (dot: Dot) => boolean,
): boolean {
  return hasSeen(version.dot) || duplicatesOf(version, held, requests).some(hasSeen);
}

/**
 * The merge of `a` and `b` without the versions whose request has been replaced (R2). That is so if, for one of the twins,
 * - a version of another request has a clock that covers the twin, or
 * - `a` or `b` covers the twin, does not hold it, and holds no smaller twin. Nodes of release 0.1 keep only the smallest twin in a
 *   record. If a record without the others were taken for one that has replaced them, such a node's only copy would be lost.
 *
 * Never drops the last version.
 */
export function withoutReplaced(
  merged: VersionedRecord,
  a: VersionedRecord,
  b: VersionedRecord,
  requests: KeyRequests | undefined,
): VersionedRecord {
  const { versions, clock } = merged;
  if (versions.length < 2) return merged;
  // Clocks of twins are equal only if all of them leave out the same closed epochs.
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

/** Whether a write that the record has seen superseded this twin of the version. */
function hasReplaced(record: VersionedRecord, version: Version, duplicate: Dot): boolean {
  return (
    covers(record.clock, duplicate) &&
    !record.versions.some((held) => compareDots(held.dot, duplicate) <= 0 && areDuplicates(held, version))
  );
}

/** Dots of the version's twins. */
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
 * What a replica stores when it receives a record: the merge with its own, without requests that have been replaced. If the sender knows
 * writes of this replica that the replica itself has forgotten, the replica also opens a new epoch. That epoch is a counter of 1 without
 * a version, so that no later write continues the forgotten actor. Actors below the epoch floor are not continued in any case.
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
  if (!couldRepeat(local?.clock, incoming.clock, own)) return merged;
  const reborn = { replica: own.replica, epoch: own.nextEpoch(), counter: 1 };
  return { ...merged, clock: withDot(merged.clock, reborn) };
}
