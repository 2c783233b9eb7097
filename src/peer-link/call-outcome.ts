import type { ReplyBody } from './peer-calls.ts';

/** The reason that a call was not sent. The peer definitely did not execute it. */
export type NotSentReason =
  | 'not-connected' // There was no stream, or it broke while the call was queued.
  | 'queue-full' // Too many calls or bytes are already queued.
  | 'too-large' // The call exceeds the frame limit.
  | 'closed'; // This node closed the link.

/** The reason that the outcome of a sent call is unknown. */
export type LostReason =
  | 'reset' // The stream broke before the reply arrived.
  | 'malformed' // The peer sent an invalid frame or reply.
  | 'closed'; // This node closed the link.

export type CallOutcome =
  | { readonly kind: 'reply'; readonly reply: ReplyBody }
  | { readonly kind: 'not-sent'; readonly reason: NotSentReason }
  /** The call was sent, and may or may not have been executed. */
  | { readonly kind: 'lost'; readonly reason: LostReason }
  /** No reply arrived in time. If `sent` is false, the call definitely was not executed. */
  | { readonly kind: 'timed-out'; readonly sent: boolean };
