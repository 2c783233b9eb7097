/** Encodes calls and replies into frames, using the table in `peer-calls.ts`. */

import type { ReplicaCall, ReplicaReply, TraceContext } from '../gen/kindred/peer/v1/peer.ts';
import { FrameWriter } from './frame-writer.ts';
import { callBytes, envelopeBytes, messageOf, replyBytes, replyMessageOf } from './peer-calls.ts';

/** Encodes an `ExchangeRequest` without a handshake. */
export function encodeCalls(mapVersion: number, calls: readonly ReplicaCall[], fence = 0): Uint8Array {
  let capacity = envelopeBytes;
  for (const { call, trace } of calls)
    capacity += (call === undefined ? envelopeBytes : callBytes(call)) + traceBytes(trace);
  const frame = new FrameWriter(capacity);
  frame.fixed(4, fence);
  for (let i = calls.length - 1; i >= 0; i--) {
    const { id, timeoutMs, call, trace } = calls[i] as ReplicaCall;
    const end = frame.at;
    if (trace !== undefined) {
      frame.text(2, trace.tracestate);
      frame.text(1, trace.traceparent);
      frame.close(100, end);
    }
    if (call !== undefined) {
      const callEnd = frame.at;
      const message = messageOf(call);
      message.write(frame, call.value);
      frame.close(message.field, callEnd);
    }
    frame.number(2, timeoutMs);
    frame.number(1, id);
    frame.close(2, end);
  }
  frame.number(1, mapVersion);
  return frame.finish();
}

/** Returns an upper bound on the encoded size of a call's trace context. */
export function traceBytes(trace: TraceContext | undefined): number {
  return trace === undefined ? 0 : (trace.traceparent.length + trace.tracestate.length) * 3 + 16;
}

/** Encodes an `ExchangeResponse` without a handshake response. */
export function encodeReplies(sent: readonly ReplicaReply[], fence = 0, diskDelayMs = 0): Uint8Array {
  let capacity = envelopeBytes;
  for (const { reply } of sent) capacity += reply === undefined ? envelopeBytes : replyBytes(reply);
  const frame = new FrameWriter(capacity);
  frame.number(4, diskDelayMs);
  frame.fixed(3, fence);
  for (let i = sent.length - 1; i >= 0; i--) {
    const { id, reply } = sent[i] as ReplicaReply;
    const end = frame.at;
    if (reply !== undefined) {
      const message = replyMessageOf(reply);
      message.write(frame, reply.value);
      frame.close(message.field, end);
    }
    frame.number(1, id);
    frame.close(1, end);
  }
  return frame.finish();
}
