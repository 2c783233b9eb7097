/**
 * Retries writes according to the error contract. A write with a request ID is resent through another node if its outcome is
 * unknown or a retry is safe. A write without one is retried as a new write, and only after it was reported as not applied.
 */

import { ErrorReason, WriteOutcome } from '../../src/gen/kindred/v1/types.ts';
import type { ClientCalls, Reply } from './client-calls.ts';
import type { ClientTransport } from './client-transport.ts';
import type { CallFailure } from './history-recorder.ts';
import type { IntendedWrite } from './intended-operation.ts';
import { anotherNode, pickNode } from './operation-draw.ts';

const attemptsMax = 5;
/** How often a client gives up after a failure. */
const givesUpPercent = 8;
/** How often a client looks up a write's outcome before it retries. */
const asksPercent = 25;

/** Permanent errors, for which a retry would fail again. */
const lastingReasons: ReadonlySet<ErrorReason> = new Set<ErrorReason>([
  ErrorReason.ERROR_REASON_CONTEXT_INVALID,
  ErrorReason.ERROR_REASON_CONFLICT,
  ErrorReason.ERROR_REASON_TOO_MANY_SIBLINGS,
  ErrorReason.ERROR_REASON_REQUEST_ID_REUSED,
  ErrorReason.ERROR_REASON_TOO_LARGE,
  ErrorReason.ERROR_REASON_KEY_EXISTS,
  ErrorReason.ERROR_REASON_INVALID_REQUEST,
  ErrorReason.ERROR_REASON_BUCKET_UNKNOWN,
]);

/** Returns true if the server reported that the write was not applied. */
export function isNotApplied({ detail }: CallFailure): boolean {
  return detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
}

/** Returns true if the failure is transient. */
export function mayPass({ detail }: CallFailure): boolean {
  return detail === undefined || !lastingReasons.has(detail.reason);
}

function maySendAgain(intended: IntendedWrite, failure: CallFailure): boolean {
  if (intended.requestId === undefined || !mayPass(failure)) return false;
  return failure.detail === undefined || failure.detail.safeToRetry;
}

/** Returns the delay that the server requested, or a short default. */
export function retryPauseMs(calls: ClientCalls, { detail }: CallFailure): number {
  const asked = detail?.retryAfter;
  const least = asked === undefined ? 1 : Math.ceil(asked.seconds * 1_000 + asked.nanos / 1_000_000);
  return least + calls.random.below(60);
}

/** Retries a write with a request ID until it succeeds, fails permanently or the client gives up. */
export async function writePersistently(
  calls: ClientCalls,
  intended: IntendedWrite,
  first: ClientTransport = pickNode(calls),
): Promise<Reply> {
  const { random } = calls;
  let through = first;
  let reply = await calls.write(intended, through);
  for (let attempt = 1; attempt < attemptsMax && !calls.stopped; attempt++) {
    if (reply.kind === 'done' || !maySendAgain(intended, reply) || random.percent(givesUpPercent))
      return reply;
    await calls.pause(retryPauseMs(calls, reply));
    through = random.percent(80) ? anotherNode(calls, through) : through;
    if (!isNotApplied(reply) && random.percent(asksPercent) && (await calls.wasApplied(intended, through))) {
      return reply;
    }
    reply = await calls.write(intended, through);
  }
  return reply;
}

/** Retries the write once at ANY if too few replicas were available. */
export async function orElseAtAny(
  calls: ClientCalls,
  reply: Reply,
  draw: () => IntendedWrite,
  through: ClientTransport,
): Promise<Reply> {
  if (reply.kind === 'done' || reply.detail?.reason !== ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS)
    return reply;
  if (!isNotApplied(reply) || calls.random.percent(30)) return reply;
  await calls.pause(1 + calls.random.below(20));
  return calls.write(draw(), through);
}

/** Sends the same write through two nodes concurrently, like a hedged request. */
export async function writeTwice(calls: ClientCalls, intended: IntendedWrite): Promise<readonly Reply[]> {
  const first = pickNode(calls);
  const replies = [calls.write(intended, first)];
  // Sometimes give the first request a head start.
  if (calls.random.percent(50)) await calls.pause(calls.random.between(1, 15));
  replies.push(calls.write(intended, anotherNode(calls, first)));
  return Promise.all(replies);
}
