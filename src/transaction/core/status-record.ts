/**
 * A status record decides the outcome of the transactions whose request IDs hash to it. A commit and a fence both advance its
 * sequence number, and both require that it is still at the attempt's base, so exactly one of them succeeds.
 *
 * The functions that change a status return `undefined` if there is nothing to do. All of them are idempotent.
 */

import { equalBytes } from '../../core/bytes.ts';
import type { RequestFingerprint } from '../../core/linearizable/applied-requests.ts';
import type { Attempt } from '../../core/linearizable/linearizable-record.ts';

export interface Status {
  /** The record's revision can't serve this purpose, because the revision of an absent key differs between replicas. */
  readonly sequence: number;
  /** The time of the latest commit. */
  readonly time: ProcessTime;
  /** Oldest first. */
  readonly receipts: readonly Receipt[];
  readonly decisions: readonly Decision[];
}

/** A reading of a monotonic clock, which can be compared only with readings from the same process. */
export interface ProcessTime {
  readonly process: number;
  readonly ms: number;
}

/** The final outcome of a request. */
export interface Receipt extends RequestFingerprint {
  readonly attemptId: number;
  /** `applied`, `leaseEnded`, or `checkFailed` plus the position of the check. */
  readonly outcome: number;
  /** A lower bound on the receipt's age at the time of the latest commit. */
  readonly ageMs: number;
  /** The new counts of an applied transaction, from storage format 16 on. See `joinCounts`. */
  readonly counts?: string | undefined;
}

/** Every commit rewrites the receipts of its status record, so a receipt doesn't keep longer counts. */
export const countsLengthMax = 512;

/** Joins the counts of a transaction's keys. See `api/new-counts.ts`. */
export function joinCounts(ofKeys: readonly (string | undefined)[]): string | undefined {
  return ofKeys.some((counts) => counts !== undefined) ? ofKeys.join(';') : undefined;
}

/** These numbers are stored and must not change. */
export const outcomes = { applied: 0, leaseEnded: 1, checkFailed: 2 } as const;

/** Lists the intents of a committed attempt until all of them are resolved. */
export interface Decision {
  readonly attemptId: number;
  readonly intents: readonly ListedIntent[];
}

export interface ListedIntent {
  readonly recordKey: Uint8Array;
  readonly stamp: number;
}

export interface Commit
  extends Pick<Receipt, 'id' | 'body' | 'outcome' | 'counts'>,
    Pick<Decision, 'intents'> {
  /** A checksum of the writes' expiry options, if they have any. See `expiriesOf`. */
  readonly expiries?: number | undefined;
}

export const emptyStatus: Status = { sequence: 0, time: { process: 0, ms: 0 }, receipts: [], decisions: [] };

const receiptMsMin = 600_000;
const receiptsMin = 32;
/** Random request IDs reach this limit only at about 400,000 transactions per second in one bucket. */
export const receiptsMax = 4_096;

/** Commits the attempt, unless it has been fenced. If there is no room for its receipt, the attempt is fenced instead. */
export function committed(
  status: Status,
  { id: attemptId, base }: Attempt,
  { id, body, outcome, intents, expiries, counts }: Commit,
  time: ProcessTime,
): Status | undefined {
  if (status.sequence !== base) return undefined;
  const next = { ...status, sequence: base + 1, time, receipts: keptReceipts(status, time) };
  if (next.receipts.length >= receiptsMax) return next;
  const receipt = { id, body, attemptId, outcome, ageMs: 0 };
  const receipts: Receipt[] = [...next.receipts, counts === undefined ? receipt : { ...receipt, counts }];
  if (expiries !== undefined) receipts.push({ ...receipt, id: expiriesId(id), body: expiries });
  if (outcome !== outcomes.applied) return { ...next, receipts };
  return { ...next, receipts, decisions: [...status.decisions, { attemptId, intents }] };
}

/**
 * Returns the checksum of the expiry options of a receipt's transaction. It is `undefined` if there were none, or if they
 * weren't recorded. `body` doesn't cover them, so the checksum is in a second receipt, whose ID no request has.
 */
export function expiriesOf({ receipts }: Status, { id, attemptId }: Receipt): number | undefined {
  const secondId = expiriesId(id);
  return receipts.find((other) => other.attemptId === attemptId && equalBytes(other.id, secondId))?.body;
}

/** The result is stored, so this function must not change. */
function expiriesId(id: Uint8Array): Uint8Array {
  return Uint8Array.from(id, (byte) => ~byte);
}

/** Receipts age only between two commits by the same process, so no wall clock can evict one early. */
function keptReceipts({ receipts, time: before }: Status, now: ProcessTime): readonly Receipt[] {
  const elapsedMs = before.process === now.process ? now.ms - before.ms : 0;
  return receipts
    .map((receipt) => ({ ...receipt, ageMs: Math.min(receiptMsMin, receipt.ageMs + elapsedMs) }))
    .filter(({ ageMs }, at) => ageMs < receiptMsMin || at > receipts.length - receiptsMin);
}

/** Ensures that the attempt can't commit from now on. The sequence number can be below the base only after data was lost. */
export function fenced(status: Status, { base }: Attempt): Status | undefined {
  return status.sequence > base ? undefined : { ...status, sequence: base + 1 };
}

/** Removes the attempt's decision. Call it only after every intent in the decision has been resolved. */
export function forgotten(status: Status, { id }: Pick<Attempt, 'id'>): Status | undefined {
  const decisions = status.decisions.filter(({ attemptId }) => attemptId !== id);
  return decisions.length === status.decisions.length ? undefined : { ...status, decisions };
}

/** Returns the version number of the intent that the attempt committed for a key, or 0. The status must be past the base. */
export function committedStamp({ decisions }: Status, { id }: Attempt, key: Uint8Array): number {
  const decision = decisions.find(({ attemptId }) => attemptId === id);
  return decision?.intents.find(({ recordKey }) => equalBytes(recordKey, key))?.stamp ?? 0;
}
