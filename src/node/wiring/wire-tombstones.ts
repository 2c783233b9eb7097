/** Sets up tombstone garbage collection. `TombstonePolicy` is built first, because the replica needs it to serve requests. */

import type { Config } from '../../config/config.ts';
import type { HybridClock } from '../../core/causality/clocks.ts';
import { type ExchangeLog, openExchangeLog } from '../../repair/anti-entropy/exchange-log.ts';
import { LostRecords } from '../../repair/anti-entropy/lost-records.ts';
import {
  type CollectionServices,
  TombstoneCollection,
} from '../../repair/tombstones/tombstone-collection.ts';
import { TombstonePolicy } from '../../repair/tombstones/tombstone-policy.ts';
import type { PlacedKey, Replica } from '../../replica/replica.ts';
import type { DataStore } from '../../storage/data-store.ts';
import { logFailure } from '../../storage/log-failure.ts';
import type { Foundation } from '../foundation.ts';

export interface TombstoneTracking extends Pick<TombstonePolicy, 'isHintOutdated'> {
  readonly exchanges: ExchangeLog;
  readonly policy: TombstonePolicy;
  readonly lostRecords: LostRecords<PlacedKey>;
}

export interface Tombstones {
  readonly collection: TombstoneCollection<PlacedKey>;
  /** Reports a corrupt record that no other replica has: see `LostRecords`. */
  readonly discardCorrupt: (place: PlacedKey) => void;
}

/** Loads the log of successful anti-entropy exchanges. Rejects with EngineError. */
export async function trackTombstones(
  { env, log, layout }: Foundation,
  { store, clock, replica }: { store: DataStore; clock: HybridClock; replica: Replica },
  { tombstones: { graceMs } }: Config,
): Promise<TombstoneTracking> {
  const { identity, tombstones: index } = store;
  const runningMs = (): number => identity.running.now();
  const onError = logFailure(log, 'tombstone tracking');
  const deps = { log, layout, identity, index, clock, replica, runningMs, onError };
  const exchanges = await openExchangeLog({ ...deps, store: store.comparisons }, graceMs);
  identity.running.atLeast(exchanges.latestMs);
  const wallMicros = (): number => env.clock.wallMicros();
  const policy = new TombstonePolicy({ ...deps, exchanges, wallMicros }, graceMs);
  return {
    exchanges,
    policy,
    lostRecords: new LostRecords<PlacedKey>(deps, graceMs),
    isHintOutdated: (...hint) => policy.isHintOutdated(...hint),
  };
}

export function wireTombstones(
  { env, log, layout, background }: Foundation,
  parts: CollectionServices<PlacedKey> & { store: DataStore; gc: TombstoneTracking },
  { tombstones: { graceMs } }: Config,
): Tombstones {
  const { store, gc } = parts;
  const runningMs = (): number => store.identity.running.now();
  const onError = logFailure(log, 'tombstone collection');
  const deps = { ...parts, env, layout, runningMs, onError, throttle: background.throttle('comparison') };
  const state = { index: store.tombstones, policy: gc.policy, exchanges: gc.exchanges };
  return {
    collection: new TombstoneCollection<PlacedKey>({ ...deps, ...state }, graceMs),
    discardCorrupt: (place) => void gc.lostRecords.lost(place).catch(onError),
  };
}
