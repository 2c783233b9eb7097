/**
 * A lock never has two holders, its fencing tokens increase, and an abandoned lock becomes free. All times are elapsed times, so
 * no step of a wall clock is an excuse.
 *
 * A holder may rely on its lock until one TTL after it sent its last successful request.
 */

import { roundOf } from '../../src/core/cluster-map/stamp.ts';
import { isExempt } from './exemptions.ts';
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
  readonly waits?: readonly LockWait[] | undefined;
  /** The node that granted the lock. */
  readonly leader?: string | undefined;
}

/** A call that waited for the client's turn. */
export interface LockWait {
  readonly node: string;
  readonly fromMs: number;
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

/** How long the leader may take to notice an expiry. */
const lateMsMax = 1_000;
/** A waiter loses its place 2 seconds after the leader last heard its put, whose response can take 600 ms. */
const silentMsMin = 1_400;

/** `mayBeLate` returns true if recent faults may have left no reachable replica that knows the lock's full age. */
export function oneLockHolder(
  { bucket, key, tenures, rejections }: LockHistory,
  mayBeLate: (atMs: number) => boolean,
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
    if (holder === undefined || atMs <= holder.freeByMs + lateMsMax) continue;
    if (!isExempt('late-expiry', mayBeLate(atMs - lateMsMax)))
      report(
        atMs,
        `the lock of ${holder.client} should have expired by ${Math.round(holder.freeByMs)} ms, but is still held`,
      );
  }
  return violations;
}

/** Returns each pair of tenures in which the first client was queued before the second one asked. */
export function orderedPairs({ tenures }: LockHistory): readonly (readonly [LockTenure, LockTenure])[] {
  return tenures.flatMap((first) => {
    const { queuedMs = Number.POSITIVE_INFINITY } = first;
    const later = tenures.filter(({ askedMs = 0 }) => queuedMs < askedMs && askedMs < first.fromMs);
    return later.map((second) => [first, second] as const);
  });
}

/**
 * Responsive waiters get the lock in the order in which they asked, unless the leader changes. `wasSilenced` returns true if a fault
 * kept the leader from hearing a wait before it granted the other tenure.
 */
export function lockOrder(
  history: LockHistory,
  wasSilenced: (wait: LockWait, passing: LockTenure) => boolean,
): readonly Violation[] {
  const { bucket, key, tenures } = history;
  return orderedPairs(history).flatMap(([first, second]) => {
    if (first.token < second.token) return [];
    const { queuedMs = 0, waits = [] } = first;
    const isSameTerm = tenures.some(
      ({ fromMs, token }) => fromMs < queuedMs && roundOf(token) === roundOf(second.token),
    );
    if (isExempt('leader-change', !isSameTerm)) return [];
    const isUnheard = (wait: LockWait): boolean =>
      wait.fromMs >= queuedMs && wait.fromMs + silentMsMin <= second.fromMs && wasSilenced(wait, second);
    if (isExempt('unresponsive-waiter', waits.some(isUnheard))) return [];
    const message = `${second.client} got the lock before ${first.client}, which had asked earlier`;
    return { checker: 'one-lock-holder', message, bucket, key, attempts: [], atMs: second.fromMs };
  });
}
