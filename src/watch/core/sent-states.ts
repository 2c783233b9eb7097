/**
 * Keeps a watch from going back in time when it switches replicas. The old replica may have sent a write that the new one lacks, so
 * the resume token lists the writes that the client has received, until anti-entropy has taken them to every replica. If that list
 * doesn't prove that a state of the new replica includes the client's, the watch reports a gap. Timestamps can't prove it, because a
 * later write may be concurrent.
 */

import { covers, type Dot, type VectorClock } from '../../core/causality/clocks.ts';
import type { VersionedRecord } from '../../core/causality/record.ts';

export interface SentState {
  /** A 32-bit hash of the record key. */
  readonly key: number;
  readonly record: VersionedRecord;
}

export interface SentWrite extends Dot {
  readonly key: number;
  /** In Unix seconds, which keep the token short. */
  readonly sentAt: number;
}

export interface SentStates {
  readonly recent: readonly SentWrite[];
  /** When the watch last sent a write that didn't fit in `recent`, or 0 if every replica has all such writes. */
  readonly othersSentAt: number;
}

export const nothingSent: SentStates = { recent: [], othersSentAt: 0 };

/** Every message carries a token, so the list must stay small. */
const recentMax = 64;
/** Allows for the difference between two nodes' clocks. */
const marginSeconds = 5;

export function mayBeOlder({ recent, othersSentAt }: SentStates, { key, record }: SentState): boolean {
  const writes = recent.filter((write) => write.key === key);
  return writes.length === 0 ? othersSentAt > 0 : writes.some((write) => !covers(record.clock, write));
}

/** Adds the states of a message. */
export function withSent(sent: SentStates, states: readonly SentState[], nowMicros: number): SentStates {
  if (states.length === 0) return sent;
  const sentAt = secondsOf(nowMicros);
  // Two keys can have the same hash, so a state replaces only the writes that it includes.
  const recent = sent.recent.filter(
    (write) => !states.some(({ key, record }) => key === write.key && covers(record.clock, write)),
  );
  for (const { key, record } of states)
    for (const { replica, epoch, counter } of latestWritesOf(record))
      if (recent.push({ replica, epoch, counter, key, sentAt }) > recentMax)
        return { recent: [], othersSentAt: sentAt };
  return { recent, othersSentAt: sent.othersSentAt };
}

/**
 * Forgets the writes that the followed replicas held before `syncedMicros`, the time since which each has completed an exchange with
 * all of its peers. An exchange repairs both sides.
 */
export function withoutReplicated(sent: SentStates, syncedMicros: number): SentStates {
  const isPending = (sentAt: number): boolean => sentAt + marginSeconds > secondsOf(syncedMicros);
  const othersSentAt = isPending(sent.othersSentAt) ? sent.othersSentAt : 0;
  const recent = sent.recent.filter(({ sentAt }) => isPending(sentAt));
  if (recent.length === 0 && othersSentAt === 0) return nothingSent;
  return { recent, othersSentAt };
}

/** Restarts the wait for anti-entropy, because the new replicas may have received the old ones' writes only now. */
export function sentAgain({ recent, othersSentAt }: SentStates, nowMicros: number): SentStates {
  const sentAt = secondsOf(nowMicros);
  return { recent: recent.map((write) => ({ ...write, sentAt })), othersSentAt: othersSentAt && sentAt };
}

/** A record whose clock covers these dots includes all that a client sees of this one. */
function latestWritesOf({ clock, versions, state }: VersionedRecord): VectorClock {
  return state === undefined ? versions.flatMap(({ dot, touch }) => (touch ? [dot, touch.dot] : dot)) : clock;
}

function secondsOf(micros: number): number {
  return Math.floor(micros / 1_000_000);
}
