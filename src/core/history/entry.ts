/**
 * The history of a key is a set of entries, one for each put or delete, and a floor (ADR 38). A record keeps it in encoded form, so a
 * read doesn't decode it. All times are in Unix microseconds.
 */

import type { Dot } from '../causality/clocks.ts';

/** The parts of a record's version that its entry needs. See `causality/record.ts`. */
export interface Version {
  readonly dot: Dot;
  readonly value: Uint8Array | undefined;
  readonly writtenAt: number;
  readonly expiresAt: number | undefined;
  readonly requestId: Uint8Array | undefined;
  readonly touch?: { readonly writtenAt: number } | undefined;
}

export interface Entry {
  readonly dot: Dot;
  /** When the write was made. It is later than every entry that its coordinating replica had. */
  readonly at: number;
  /** The timestamp of the write's version, which picks the winner under last-write-wins. It precedes `at` if the write was backdated. */
  readonly rank: number;
  /** The `at` of the write that has replaced this one. It is 0 if the entry is current, or if only a merge has removed its version. */
  readonly until: number;
  /** A hash that all attempts at one request share. */
  readonly request: number;
  /** The caller's identity in UTF-8. */
  readonly author: Uint8Array;
  /** True if the key's state just before this write is unknown. */
  readonly followsGap: boolean;
  /** False for a version that was written while the bucket kept no history. */
  readonly isRecorded: boolean;
  readonly isDeletion: boolean;
  /** Undefined as long as the record's version holds the value, and again once the value has expired. */
  readonly value: Uint8Array | undefined;
  /** Undefined as long as the record's version holds the value, because a touch may still change the expiry. */
  readonly expiresAt: number | undefined;
  /** The timestamp of the touch that has set `expiresAt`, or 0. */
  readonly touchedAt: number;
}

/** The reasons for raising the floor. Their positions are stored. */
export const cuts = ['none', 'count', 'age', 'bytes', 'purge'] as const;
export type Cut = (typeof cuts)[number];

export interface History {
  /** The history has the key's states from this time on. It has dropped the entries that were replaced by then. */
  readonly floor: number;
  readonly cut: Cut;
  /** The time of the latest purge. Earlier entries are dropped even if a concurrent write has replaced them later. */
  readonly purgedAt: number;
  /** Sorted by dot. */
  readonly entries: readonly Entry[];
}

export const emptyHistory: History = { floor: 0, cut: 'none', purgedAt: 0, entries: [] };
export const noAuthor: Uint8Array = new Uint8Array(0);

/** Returns the lowest floor that drops a replaced entry. */
export function endOf({ at, until }: Entry): number {
  return Math.max(until, at + 1);
}

/** The hashes of requests fit in this many bits, and a multiplication by 257 stays exact. */
const requestRange = 2 ** 44 - 17;

/** `first` is the dot of the request's first version, which identifies a request without an ID. */
export function requestHash(requestId: Uint8Array | undefined, first: Dot): number {
  let hash = 1;
  for (const part of requestId ?? [
    first.replica % requestRange,
    first.epoch,
    0,
    0,
    first.counter % requestRange,
  ])
    hash = (hash * 257 + part) % requestRange;
  return hash;
}

/** A linearizable key that was never written can have a tombstone too. */
export function wasWritten({ value, writtenAt }: Version): boolean {
  return value !== undefined || writtenAt !== 0;
}

/** Returns the entry that stands for a version without one. It doesn't have the version's value yet. */
export function unrecordedEntry({ dot, writtenAt, requestId, value, expiresAt }: Version): Entry {
  return {
    dot,
    at: writtenAt,
    rank: writtenAt,
    until: 0,
    request: requestHash(requestId, dot),
    author: noAuthor,
    followsGap: true,
    isRecorded: false,
    isDeletion: value === undefined && expiresAt === undefined,
    value: undefined,
    expiresAt: undefined,
    touchedAt: 0,
  };
}

/** Copies the value of a version into its entry. */
export function withValueOf(
  entry: Entry,
  { value, expiresAt, touch }: Version,
  until: number = entry.until,
): Entry {
  const { dot, at, rank, request, author, followsGap, isRecorded, isDeletion } = entry;
  const touchedAt = touch?.writtenAt ?? 0;
  // A spread would give the entry another V8 shape, which slows down every loop over the entries.
  return {
    dot,
    at,
    rank,
    until,
    request,
    author,
    followsGap,
    isRecorded,
    isDeletion,
    value,
    expiresAt,
    touchedAt,
  };
}
