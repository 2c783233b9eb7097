/** The ages of expiring records. They are cached, because one renewal of a lease needs the age three times, and each lookup reads the disk. */

import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { stampOfRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { nameOf } from '../env/key-name.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';

type AgeOf = (key: AskedKey, record: Uint8Array) => number;

const keysMax = 1_024;

/** With `isRunningTime`, the result leaves out the store's downtimes. Only such ages can be subtracted from each other. */
type RecordAge = (key: AskedKey, record: Uint8Array, isRunningTime?: boolean) => number;

/** Adds the downtimes that peers have measured to the ages in running time. */
export function recordAges(
  readAgeMs: AgeOf,
  { running, downtimes }: Pick<IdentityStore, 'running' | 'downtimes'>,
): RecordAge {
  const cachedAgeMs = cachedAges(readAgeMs, () => running.now());
  return (key, record, isRunningTime = false) => {
    const ageMs = cachedAgeMs(key, record);
    return isRunningTime ? ageMs : ageMs + downtimes.since(running.now() - ageMs);
  };
}

/** `runningMs` must be the clock with which `readAgeMs` measures. The result never exceeds the time that the record has been stored. */
export function cachedAges(readAgeMs: AgeOf, runningMs: () => number): AgeOf {
  const cache = new Map<string, { readonly stamp: number; readonly sinceMs: number }>();
  return (key, record) => {
    const [name, stamp] = [nameOf(key.recordKey), stampOfRecord(record)];
    const cached = cache.get(name);
    if (cached?.stamp === stamp) return runningMs() - cached.sinceMs;
    const ageMs = readAgeMs(key, record);
    if (cache.size >= keysMax) cache.clear();
    // The clock is in whole milliseconds, so counting on from an age of zero could overestimate.
    if (ageMs > 0) cache.set(name, { stamp, sinceMs: runningMs() - ageMs });
    return ageMs;
  };
}
