/** The ages of expiring records. They are cached, because one renewal of a lease needs the age three times, and each lookup reads the disk. */

import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { stampOfRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { nameOf } from '../env/key-name.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';

/** `heldMs` is the running time since the record arrived, and `priorMs` is the age that it had then. */
export type AgeOf = (
  key: AskedKey,
  record: Uint8Array,
) => { readonly heldMs: number; readonly priorMs: number };

const keysMax = 1_024;

/** With `isRunningTime`, the result is only the running time in this store. Only such ages can be subtracted from each other. */
type RecordAge = (key: AskedKey, record: Uint8Array, isRunningTime?: boolean) => number;

/** Adds the downtimes that peers have measured to the ages in running time. */
export function recordAges(
  readAge: AgeOf,
  { running, downtimes }: Pick<IdentityStore, 'running' | 'downtimes'>,
): RecordAge {
  const cachedAgeOf = cachedAges(readAge, () => running.now());
  return (key, record, isRunningTime = false) => {
    const { heldMs, priorMs } = cachedAgeOf(key, record);
    return isRunningTime ? heldMs : priorMs + heldMs + downtimes.since(running.now() - heldMs);
  };
}

/** `runningMs` must be the clock with which `readAge` measures. The result never exceeds the true age. */
export function cachedAges(readAge: AgeOf, runningMs: () => number): AgeOf {
  const cache = new Map<
    string,
    { readonly stamp: number; readonly sinceMs: number; readonly priorMs: number }
  >();
  return (key, record) => {
    const [name, stamp] = [nameOf(key.recordKey), stampOfRecord(record)];
    const cached = cache.get(name);
    if (cached?.stamp === stamp) return { heldMs: runningMs() - cached.sinceMs, priorMs: cached.priorMs };
    const age = readAge(key, record);
    if (cache.size >= keysMax) cache.clear();
    // The clock is in whole milliseconds, so counting on from an age of zero could overestimate.
    if (age.heldMs > 0) cache.set(name, { stamp, sinceMs: runningMs() - age.heldMs, priorMs: age.priorMs });
    return age;
  };
}
