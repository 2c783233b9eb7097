/** Summarizes how long the imported keys live, so that a wrong unit or a lost expiry is visible. */

import { grouped } from '../core/failure.ts';
import { formatDurationMs } from '../toolkit/output/duration-text.ts';

export interface LifetimeTotals {
  /** The shortest and the longest lifetime are null if no key will expire in the future. */
  shortestLifetimeMs: number | null;
  longestLifetimeMs: number | null;
  neverExpire: number;
  alreadyExpired: number;
}

export function noLifetimes(): LifetimeTotals {
  return { shortestLifetimeMs: null, longestLifetimeMs: null, neverExpire: 0, alreadyExpired: 0 };
}

/** `lifetimeMs` is infinite for a key that never expires. */
export function addLifetime(totals: LifetimeTotals, lifetimeMs: number): void {
  if (lifetimeMs === Number.POSITIVE_INFINITY) totals.neverExpire++;
  else if (lifetimeMs <= 0) totals.alreadyExpired++;
  else {
    const ms = Math.ceil(lifetimeMs);
    totals.shortestLifetimeMs = Math.min(ms, totals.shortestLifetimeMs ?? ms);
    totals.longestLifetimeMs = Math.max(ms, totals.longestLifetimeMs ?? ms);
  }
}

/** For example: `lifetimes: shortest 1h, longest 3d; 2 rows never expire`. */
export function lifetimesText(totals: LifetimeTotals, noun: 'row' | 'record'): string {
  const { shortestLifetimeMs: shortest, longestLifetimeMs: longest, neverExpire, alreadyExpired } = totals;
  const parts: string[] = [];
  if (shortest !== null && longest !== null)
    parts.push(`shortest ${formatDurationMs(shortest)}, longest ${formatDurationMs(longest)}`);
  if (alreadyExpired > 0) parts.push(`${grouped(alreadyExpired)} already expired`);
  parts.push(neverExpire === 1 ? `1 ${noun} never expires` : `${grouped(neverExpire)} ${noun}s never expire`);
  return `lifetimes: ${parts.join('; ')}`;
}
