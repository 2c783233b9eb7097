/** Encodes calls and replies into frames. */

import {
  ExchangeRequest,
  ExchangeResponse,
  type Hello,
  type ReplicaCall,
  type ReplicaReply,
} from '../gen/kindred/peer/v1/peer.ts';
import { encodeFrame } from './frame-writer.ts';

/** Filler for a handshake, which exceeds even a jumbo frame. */
const filler = new Uint8Array(10_000);

export function encodeHandshake(mapVersion: number, hello: Hello, isPadded: boolean): Uint8Array {
  const padding = isPadded ? filler : undefined;
  return ExchangeRequest.encode({ layoutVersion: mapVersion, calls: [], hello, padding }).finish();
}

/** Encodes an `ExchangeRequest` without a handshake. */
export function encodeCalls(mapVersion: number, calls: ReplicaCall[], fence = 0): Uint8Array {
  return encodeFrame(ExchangeRequest, {
    layoutVersion: mapVersion,
    calls,
    hello: undefined,
    fence: unlessZero(fence),
  });
}

/** Encodes an `ExchangeResponse` without a handshake response. */
export function encodeReplies(
  replies: ReplicaReply[],
  fence = 0,
  diskDelayMs = 0,
  reachedTime?: number,
): Uint8Array {
  return encodeFrame(ExchangeResponse, {
    replies,
    hello: undefined,
    fence: unlessZero(fence),
    diskDelayMs: unlessZero(diskDelayMs),
    reachedTime,
  });
}

/** An optional field is sent even if it's 0, so leave it unset. */
function unlessZero(value: number): number | undefined {
  return value === 0 ? undefined : value;
}
