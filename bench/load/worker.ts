/** A load generator's view of a connection. Every operation completes exactly once. */

import type { OperationKind } from '../commands/ycsb.ts';

/** `failure` is a gRPC status code or another reason, or `undefined` on success. `message` is the server's. */
export type Done = (failure: string | undefined, message?: string) => void;

export interface Worker {
  /** The number of additional operations that the worker can accept. */
  readonly free: number;
  /** Sends one operation on key number `key`. A Txn uses consecutive keys starting there. */
  send(kind: OperationKind, key: number, done: Done): void;
  close(): void;
}

/** A read that returns no value counts as a failure, regardless of its status. */
export const nothingFound = 'nothing found';

const contextField = 3;

/** Extracts the context from an encoded GetResponse. */
export function contextOf(response: Buffer): Buffer {
  let at = 0;
  while (at < response.length) {
    const tag = response[at++] as number;
    if ((tag & 7) === 0) {
      while ((response[at++] as number) >= 0x80);
      continue;
    }
    const [length, from] = varint(response, at);
    if (tag >> 3 === contextField) return response.subarray(from, from + length);
    at = from + length;
  }
  throw new Error('GetResponse has no context');
}

/** Decodes a varint of at most 32 bits, and returns its value and end offset. */
export function varint(bytes: Buffer, from: number): readonly [value: number, end: number] {
  let value = 0;
  let scale = 1;
  let at = from;
  for (;;) {
    const byte = bytes[at++] as number;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return [value, at];
    scale *= 128;
  }
}

/** Returns the number of bytes that `writeVarint` writes. */
export function varintBytes(value: number): number {
  let bytes = 1;
  for (let left = value; left >= 0x80; left = Math.floor(left / 128)) bytes++;
  return bytes;
}

/** Returns the end offset. */
export function writeVarint(into: Buffer, from: number, value: number): number {
  let at = from;
  let left = value;
  for (; left >= 0x80; left = Math.floor(left / 128)) into[at++] = (left % 128) | 0x80;
  into[at++] = left;
  return at;
}
