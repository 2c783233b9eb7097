/**
 * The most recent requests that were applied to a key. They are part of its record, so every later leader can recognize a retry.
 *
 * The list stays encoded, oldest first, because most writes only append to it. Each entry has an 8-byte hash of the request ID, a
 * 4-byte checksum of the request body, and the 8-byte version number of the write. This format must not change.
 */

import { ByteReader, ByteWriter, MalformedError } from '../binary.ts';
import { matchesSum, type RequestSum } from '../request-sum.ts';

export const idLength = 8;
const entryLength = 20;

/** The number of requests that a record holds. Older ones move to the history (`request-history.ts`). */
export const requestsMax = 32;

export const noRequests: Uint8Array = new Uint8Array(0);

/** The fingerprint that identifies a retry of a write. */
export interface RequestFingerprint extends RequestSum {
  /** An 8-byte hash of the client's request ID. */
  readonly id: Uint8Array;
}

export interface AppliedRequest extends RequestFingerprint {
  /** The version number of the write. */
  readonly stamp: number;
}

export type SeenRequest =
  | { readonly kind: 'applied'; readonly stamp: number }
  /** A different request used this ID. */
  | { readonly kind: 'other-body' }
  | { readonly kind: 'unseen' };

const unseen: SeenRequest = { kind: 'unseen' };

/** Looks up a request. If `body` is omitted, only the ID has to match. */
export function findRequest(
  requests: Uint8Array,
  request: Pick<RequestFingerprint, 'id'> & Partial<RequestFingerprint>,
): SeenRequest {
  for (let at = requests.length - entryLength; at >= 0; at -= entryLength) {
    if (!hasIdAt(requests, at, request.id)) continue;
    const entry = new ByteReader(requests, at + idLength);
    const isSame = matchesSum(entry.u32(), request) || request.body === undefined;
    return isSame ? { kind: 'applied', stamp: entry.u53() } : { kind: 'other-body' };
  }
  return unseen;
}

export interface KeptRequests {
  readonly requests: Uint8Array;
  /** The version number of the newest request that was evicted, if any. */
  readonly forgotten: number | undefined;
}

/** Appends a request, and evicts the oldest entries so that at most `max` remain. */
export function withRequest(
  requests: Uint8Array,
  { id, body }: RequestFingerprint,
  stamp: number,
  max: number,
): KeptRequests {
  const surplus = requests.length + entryLength - max * entryLength;
  const kept = surplus > 0 ? requests.subarray(surplus) : requests;
  const writer = new ByteWriter(kept.length + entryLength);
  writer.raw(kept);
  writer.raw(id);
  writer.u32(body);
  writer.u64(stamp);
  const lastForgotten = surplus > 0 ? new ByteReader(requests, surplus - 8, surplus).u53() : undefined;
  return { requests: writer.bytes, forgotten: lastForgotten };
}

/** The ID of the entry that starts the list of an imported record. It is stored, and must not change. */
const importId = new Uint8Array(idLength);

/** Returns the list of a record whose earlier requests were applied in another cluster. */
export function importedRequests(stamp: number): Uint8Array {
  return withRequest(noRequests, { id: importId, body: 0 }, stamp, 1).requests;
}

/** Returns true if requests may precede those in the list. */
export function hasEarlierRequests(requests: Uint8Array, max: number): boolean {
  return isFull(requests, max) || hasIdAt(requests, 0, importId);
}

/** Returns true if the next request will evict the oldest one. */
export function isFull(requests: Uint8Array, max: number): boolean {
  return requests.length >= max * entryLength;
}

/**
 * Returns the version number of the request that will be evicted next, or `undefined` if the list isn't full.
 */
export function nextEvictedStamp(requests: Uint8Array, max: number): number | undefined {
  return isFull(requests, max) ? stampAt(requests, 0) : undefined;
}

export function newestRequestStamp(requests: Uint8Array): number | undefined {
  return requests.length === 0 ? undefined : stampAt(requests, requests.length - entryLength);
}

export function hasRequestAt(requests: Uint8Array, stamp: number): boolean {
  // Search from both ends of the list, because the lists of consecutive records differ only at their ends.
  for (
    let low = 0, high = requests.length - entryLength;
    low <= high;
    low += entryLength, high -= entryLength
  )
    if (stampAt(requests, low) === stamp || stampAt(requests, high) === stamp) return true;
  return false;
}

/** Decodes the requests with version numbers up to `stamp`. Their IDs alias `requests`. */
export function requestsUpTo(requests: Uint8Array, stamp: number): AppliedRequest[] {
  const found: AppliedRequest[] = [];
  for (let at = 0; at < requests.length && stampAt(requests, at) <= stamp; at += entryLength) {
    const entry = new ByteReader(requests, at);
    found.push({ id: entry.view(idLength), body: entry.u32(), stamp: entry.u53() });
  }
  return found;
}

export function requestWithId(
  requests: readonly AppliedRequest[],
  id: Uint8Array,
): AppliedRequest | undefined {
  return requests.findLast((request) => hasIdAt(request.id, 0, id));
}

/** Returns a view of the record's request list. Throws MalformedError. */
export function readRequests(reader: ByteReader): Uint8Array {
  const count = reader.u8();
  if (count > requestsMax) throw new MalformedError(`${count} requests`);
  return reader.view(count * entryLength);
}

export function writeRequests(writer: ByteWriter, requests: Uint8Array): void {
  writer.u8(requests.length / entryLength);
  writer.raw(requests);
}

function hasIdAt(requests: Uint8Array, at: number, id: Uint8Array): boolean {
  for (let i = 0; i < idLength; i++) if (requests[at + i] !== id[i]) return false;
  return true;
}

function stampAt(requests: Uint8Array, at: number): number {
  return new ByteReader(requests, at + entryLength - 8).u53();
}
