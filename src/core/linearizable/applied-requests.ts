/**
 * The most recent requests that were applied to a key. They are part of its record, so every later leader can recognize a retry.
 *
 * The list stays encoded, oldest first, because most writes only append to it. Each entry has an 8-byte hash of the request ID, a
 * 4-byte checksum of the request body, and the 8-byte version number of the write. This format must not change.
 */

import { ByteReader, ByteWriter, MalformedError } from '../binary.ts';

const idLength = 8;
const entryLength = 20;

/** The number of requests that each key remembers. */
export const requestsMax = 32;

export const noRequests: Uint8Array = new Uint8Array(0);

/** The fingerprint that identifies a retry of a write. */
export interface RequestFingerprint {
  /** An 8-byte hash of the client's request ID. */
  readonly id: Uint8Array;
  /** A 32-bit checksum of the request body, which a retry must match. */
  readonly body: number;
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
  { id, body }: Pick<RequestFingerprint, 'id'> & Partial<RequestFingerprint>,
): SeenRequest {
  for (let at = requests.length - entryLength; at >= 0; at -= entryLength) {
    if (!hasIdAt(requests, at, id)) continue;
    const entry = new ByteReader(requests, at + idLength);
    const isSame = entry.u32() === (body ?? new ByteReader(requests, at + idLength).u32());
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
