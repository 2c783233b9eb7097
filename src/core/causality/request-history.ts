/**
 * A replica's history of the write attempts that have left its sibling and last-write-wins records. An attempt that is still in its
 * record carries its own request ID, so a put to a new key adds nothing here. Together, the record and the history have every attempt
 * that the replica has received in the last ten minutes.
 *
 * A replica can also *skip* a write: it then receives only a later record, whose clock covers that write. The history notes the key,
 * because only other replicas know the skipped request IDs. No replica knows those of an *imported* record, so the history notes such
 * a key too, until the record's last write has left the retry window.
 */

import type { Crc32 } from '../binary.ts';
import { equalBytes } from '../bytes.ts';
import type { KnownUpdate } from '../crdt/known-update.ts';
import type { ReplicaId } from '../identity.ts';
import { retryWindowMs } from '../linearizable/request-history.ts';
import {
  compareDots,
  counterOf,
  covers,
  type Dot,
  dotText,
  emptyClock,
  isClosed,
  sameDot,
} from './clocks.ts';
import {
  changedAt,
  compareWritten,
  isReclaimed,
  type Version,
  type VersionedRecord,
  versionOfDot,
} from './record.ts';

export interface RememberedAttempt {
  readonly dot: Dot;
  /** The CRC-32 and length of the encoded value, -1 for a delete, a `touchFingerprint`, or an update's checksum. A retry must match it. */
  readonly fingerprint: number;
  /** The context that a retry returns includes this timestamp, so that the client's next write is ordered after the attempt. */
  readonly writtenAt: number;
  /** The timestamp of a later version that the replica already had when the attempt arrived, or `fairLoss`. */
  readonly outrankedAt?: number | undefined;
}

/**
 * The `outrankedAt` of an attempt whose write had read a quorum. The later version's write can't have finished before that one began, so
 * the attempt may have been acknowledged, and must never be stamped again.
 */
export const fairLoss = 1;

/** The storage of a history. See storage/stores/attempt-store.ts. */
export interface AttemptLog {
  add(recordKey: Uint8Array, requestId: Uint8Array, attempt: RememberedAttempt): void;
  find(recordKey: Uint8Array, requestId: Uint8Array): readonly RememberedAttempt[];
}

export interface NewEntry extends RememberedAttempt {
  readonly requestId: Uint8Array;
}

/** A step from one state of a record to the next. */
export interface RecordChange {
  readonly before: VersionedRecord | undefined;
  /** The record that was merged in, if any. */
  readonly received?: VersionedRecord | undefined;
  /** True if the version in `received` is the latest of a quorum that its write has read. */
  readonly followsQuorum?: boolean | undefined;
  readonly after: VersionedRecord;
}

const none: readonly never[] = [];
const noRecord: VersionedRecord = { clock: emptyClock, versions: none };
/** The request ID of the entries that stand for skipped writes. */
const skipped = new Uint8Array(0);
/** The request ID of the entries that stand for the writes that led to an imported record. */
const imported = Uint8Array.of(0);
const noDot: Dot = { replica: 0 as ReplicaId, epoch: 0, counter: 0 };
const windowMicros = retryWindowMs * 1_000;
/** One entry stands for all the writes of a key that are skipped within this time. */
const skipStepMicros = 30_000_000;
/** The maximum number of entries per request. A replica creates at most two attempts, unless it loses the key's record. */
const attemptsMax = 16;

/** Touches have the fingerprints below -1, so that they never match another kind of write. */
export function touchFingerprint(expirySum: number): number {
  return -2 - expirySum;
}

/** Returns the time of the record's last write if that is within the retry window. */
export function recentChange({ versions, state }: VersionedRecord, nowMicros: number): number | undefined {
  const latest = versions.reduce((at, version) => Math.max(at, changedAt(version)), state?.changedAt ?? 0);
  return latest > nowMicros - windowMicros ? latest : undefined;
}

/** Returns false if an exported record has everything that the history would need about each of its writes. */
export function needsHistory(record: VersionedRecord): boolean {
  const isPartial = (version: Version): boolean => version.touch !== undefined || isReclaimed(version);
  return hidesWrites(record) || record.versions.some(isPartial);
}

export class RequestHistory {
  readonly #log: AttemptLog;
  readonly #crc32: Crc32;
  readonly #nowMicros: () => number;

  constructor(log: AttemptLog, crc32: Crc32, nowMicros: () => number) {
    this.#log = log;
    this.#crc32 = crc32;
    this.#nowMicros = nowMicros;
  }

  attemptsAt(recordKey: Uint8Array, requestId: Uint8Array): readonly RememberedAttempt[] {
    return this.#log.find(recordKey, requestId);
  }

  /**
   * Returns the attempt with the smallest dot. Ignores attempts that the record's clock doesn't cover, because they were lost with
   * a corrupt record, or belong to a deleted bucket.
   */
  attemptSeen(
    recordKey: Uint8Array,
    requestId: Uint8Array,
    { clock }: VersionedRecord,
  ): RememberedAttempt | undefined {
    let smallest: RememberedAttempt | undefined;
    for (const attempt of this.attemptsAt(recordKey, requestId)) {
      const isSmaller = smallest === undefined || compareDots(attempt.dot, smallest.dot) < 0;
      if (isSmaller && covers(clock, attempt.dot)) smallest = attempt;
    }
    return smallest;
  }

  /** Returns true if this replica has recently skipped a put or delete of the key, or imported it. */
  lacksWrites(recordKey: Uint8Array): boolean {
    return this.attemptsAt(recordKey, skipped).length > 0 || this.isImported(recordKey);
  }

  /** Returns true if the key was imported, and its writes before that may still be retried. */
  isImported(recordKey: Uint8Array): boolean {
    const entries = this.attemptsAt(recordKey, imported);
    return entries.some(({ writtenAt }) => writtenAt > this.#nowMicros() - windowMicros);
  }

  /** `changedAt` is the time of the record's last write. A clock that was ahead can't extend the gap beyond the retry window. */
  addImport(recordKey: Uint8Array, changedAt: number): void {
    const writtenAt = Math.min(changedAt, this.#nowMicros());
    // A copy of the history keeps one entry for each dot.
    this.#log.add(recordKey, imported, { dot: { ...noDot, counter: writtenAt }, fingerprint: 0, writtenAt });
  }

  fingerprint(value: Uint8Array | undefined): number {
    return value === undefined ? -1 : this.#crc32(value) * 2 ** 21 + (value.length % 2 ** 21);
  }

  /** Returns true if an attempt of the last ten minutes may have left the record. Only then does a gap in the history matter. */
  mayHaveReplaced(record: VersionedRecord): boolean {
    return this.#isRecent(record) && hidesWrites(record);
  }

  /** Returns the entries that must be stored together with the changed record. */
  entriesFor(
    recordKey: Uint8Array,
    { before = noRecord, received, followsQuorum, after }: RecordChange,
  ): readonly NewEntry[] {
    const entries: NewEntry[] = [];
    if (before !== after) this.#addLeaving(entries, before, after);
    if (received === undefined) return entries;
    const dropped: NewEntry[] = [];
    if (received !== after) this.#addLeaving(dropped, received, after, before);
    for (const entry of dropped) {
      const known = this.attemptsAt(recordKey, entry.requestId);
      const isSame = ({ dot }: RememberedAttempt): boolean => sameDot(dot, entry.dot);
      if (known.length < attemptsMax && !known.some(isSame) && !entries.some(isSame))
        entries.push(followsQuorum && entry.outrankedAt ? { ...entry, outrankedAt: fairLoss } : entry);
    }
    if (received.versions.length > 0 && hasUnlistedWrites(before, received) && this.#isRecent(received)) {
      const writtenAt = this.#nowMicros();
      const last = this.attemptsAt(recordKey, skipped).at(-1);
      if (last === undefined || Math.abs(writtenAt - last.writtenAt) > skipStepMicros)
        entries.push({ requestId: skipped, dot: noDot, fingerprint: 0, writtenAt });
    }
    return entries;
  }

  /** Returns a view of this history that also has the entries of a change to the key which isn't stored yet. */
  after(recordKey: Uint8Array, change: RecordChange): RequestHistory {
    const entries = this.entriesFor(recordKey, change);
    if (entries.length === 0) return this;
    const log: AttemptLog = {
      add: (...entry) => this.#log.add(...entry),
      find: (key, requestId) => [
        ...this.#log.find(key, requestId),
        ...entries.filter((entry) => equalBytes(entry.requestId, requestId)),
      ],
    };
    return new RequestHistory(log, this.#crc32, this.#nowMicros);
  }

  /** Call this right after queueing the record. */
  add(recordKey: Uint8Array, entries: readonly NewEntry[]): void {
    for (const entry of entries) this.#log.add(recordKey, entry.requestId, entry);
  }

  /** Adds the attempts that `record` has and `after` lacks. `held` is the local record that they have met, if they were received. */
  #addLeaving(
    entries: NewEntry[],
    record: VersionedRecord,
    after: VersionedRecord,
    held: VersionedRecord = noRecord,
  ): void {
    for (const version of record.versions) {
      const { requestId, dot, writtenAt, touch, expirySum } = version;
      const kept = versionOfDot(after.versions, dot);
      if (requestId !== undefined && this.#losesValue(version, kept)) {
        const [rival] = held.versions;
        const outrankedAt = rival && compareWritten(rival, version) > 0 ? rival.writtenAt : undefined;
        entries.push({
          requestId,
          dot,
          fingerprint: this.fingerprint(version.value),
          writtenAt,
          outrankedAt,
        });
      }
      if (touch?.requestId === undefined || expirySum === undefined) continue;
      if (kept?.touch === undefined || !sameDot(kept.touch.dot, touch.dot))
        entries.push({ ...touch, requestId: touch.requestId, fingerprint: touchFingerprint(expirySum) });
    }
    if (record.state === undefined) return;
    const unseen = without(record.state.updates, held.state?.updates ?? none);
    for (const update of without(unseen, after.state?.updates ?? none)) {
      const { requestId, fingerprint, writtenAt } = update;
      entries.push({ requestId, dot: update, fingerprint, writtenAt });
    }
  }

  /** An expired version loses its value before it leaves, and only the fingerprint then shows whether its ID is being reused. */
  #losesValue(version: Version, kept: Version | undefined): boolean {
    if (isReclaimed(version)) return false;
    if (kept === undefined) return true;
    return isReclaimed(kept) && version.writtenAt > this.#nowMicros() - windowMicros;
  }

  #isRecent(record: VersionedRecord): boolean {
    return recentChange(record, this.#nowMicros()) !== undefined;
  }
}

function hidesWrites(record: VersionedRecord): boolean {
  return record.clock.some(isClosed) || hasUnlistedWrites(noRecord, record);
}

/** Returns true if `record` covers writes that it doesn't list, and that `known` doesn't cover. */
export function hasUnlistedWrites(known: VersionedRecord | undefined, record: VersionedRecord): boolean {
  const clock = known?.clock ?? emptyClock;
  let unlisted = 0;
  let touches: Set<string> | undefined;
  for (const entry of record.clock)
    if (!isClosed(entry)) unlisted += Math.max(0, entry.counter - counterOf(clock, entry));
  for (const version of record.versions) {
    if (!covers(clock, version.dot)) unlisted--;
    if (version.touch === undefined || covers(clock, version.touch.dot)) continue;
    // Several versions can share a touch, which is still one write.
    touches ??= new Set();
    touches.add(dotText(version.touch.dot));
  }
  unlisted -= touches?.size ?? 0;
  for (const update of record.state?.updates ?? none) if (!covers(clock, update)) unlisted--;
  return unlisted > 0;
}

/** Both lists are sorted by time. */
function without(updates: readonly KnownUpdate[], others: readonly KnownUpdate[]): readonly KnownUpdate[] {
  if (others.length === 0) return updates;
  let from = 0;
  return updates.filter((update) => {
    while (from < others.length && (others[from] as KnownUpdate).writtenAt < update.writtenAt) from++;
    for (let at = from; others[at]?.writtenAt === update.writtenAt; at++)
      if (sameDot(others[at] as KnownUpdate, update)) return false;
    return true;
  });
}
