/**
 * A lock never has two holders, its fencing tokens increase, and an abandoned lock becomes free. All times are elapsed times, so
 * no step of a wall clock is an excuse.
 *
 * A holder may rely on its lock until one TTL after it sent its last successful request.
 */

import { roundOf } from '../../src/core/cluster-map/stamp.ts';
import type { Violation } from './history.ts';

export interface LockTenure {
  readonly client: string;
  readonly token: number;
  /** When the client learned that it has the lock. */
  readonly fromMs: number;
  /** When the client stopped relying on the lock. */
  untilMs: number;
  /** One TTL after the response to the client's last request, or after its timeout. */
  freeByMs: number;
  /** When the client first asked for the lock. It is undefined for a client that polls. */
  readonly askedMs?: number | undefined;
  /** Since when the client had waited in the queue without a failed call. */
  readonly queuedMs?: number | undefined;
}

/** An attempt that was sent at `atMs` and found the lock held with this token. */
export interface LockRejection {
  readonly token: number;
  readonly atMs: number;
}

export interface LockHistory {
  readonly bucket: string;
  readonly key: string;
  readonly tenures: LockTenure[];
  readonly rejections: LockRejection[];
}

/** `lateMsMax`: how much later than its TTL a lock may expire. Restarts and failovers can add any amount. */
export function oneLockHolder(
  { bucket, key, tenures, rejections }: LockHistory,
  lateMsMax: number,
): readonly Violation[] {
  const violations: Violation[] = [];
  const report = (atMs: number, message: string): void => {
    violations.push({ checker: 'one-lock-holder', message, bucket, key, attempts: [], atMs });
  };
  const held = tenures.filter(({ fromMs, untilMs }) => fromMs < untilMs).sort((a, b) => a.fromMs - b.fromMs);
  for (const [index, next] of held.entries()) {
    const previous = held[index - 1];
    if (previous === undefined) continue;
    if (next.fromMs < previous.untilMs)
      report(
        next.fromMs,
        `${next.client} got the lock, but ${previous.client} holds it until ${Math.round(previous.untilMs)} ms`,
      );
    else if (next.token <= previous.token)
      report(
        next.fromMs,
        `${next.client} got token ${next.token} after ${previous.client} had token ${previous.token}`,
      );
  }
  for (const { token, atMs } of rejections) {
    const holder = tenures.find((tenure) => tenure.token === token);
    if (holder !== undefined && atMs > holder.freeByMs + lateMsMax)
      report(
        atMs,
        `the lock of ${holder.client} should have expired by ${Math.round(holder.freeByMs)} ms, but is still held`,
      );
  }
  return violations;
}

/** Returns each pair of tenures in which the first client was queued before the second one asked, within one leader's term. */
export function orderedPairs({ tenures }: LockHistory): readonly (readonly [LockTenure, LockTenure])[] {
  return tenures.flatMap((first) => {
    const { queuedMs, token } = first;
    if (queuedMs === undefined) return [];
    const isSameTerm = tenures.some(
      (each) => each.fromMs < queuedMs && roundOf(each.token) === roundOf(token),
    );
    const later = tenures.filter(({ askedMs = 0 }) => queuedMs < askedMs && askedMs < first.fromMs);
    return isSameTerm ? later.map((second) => [first, second] as const) : [];
  });
}

/** Waiters get the lock in the order in which they asked. This holds only while the nodes and the network are healthy. */
export function lockOrder(history: LockHistory): readonly Violation[] {
  const { bucket, key } = history;
  return orderedPairs(history)
    .filter(([first, second]) => second.token < first.token)
    .map(([first, second]) => {
      const message = `${second.client} got the lock before ${first.client}, which had asked earlier`;
      return { checker: 'one-lock-holder', message, bucket, key, attempts: [], atMs: second.fromMs };
    });
}
