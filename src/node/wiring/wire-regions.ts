/** Builds the services that track replication lag, sync an empty store and run the failover barrier. Only regions use them. */

import type { Config } from '../../config/config.ts';
import type { Peers } from '../../membership/peers.ts';
import type { AntiEntropy, RegionExchanges } from '../../repair/anti-entropy/anti-entropy.ts';
import { BarrierSteps } from '../../repair/regions/barrier-steps.ts';
import { EmptyStore } from '../../repair/regions/empty-store.ts';
import { HintBacklog } from '../../repair/regions/hint-backlog.ts';
import { RegionProofs, type SourceLag } from '../../repair/regions/region-proofs.ts';
import { StoreSync } from '../../repair/regions/store-sync.ts';
import type { DataStore } from '../../storage/data-store.ts';
import { logFailure } from '../../storage/log-failure.ts';
import type { Foundation } from '../foundation.ts';

export interface RegionState {
  readonly proofs: RegionProofs;
  readonly emptyStore: EmptyStore;
}

export interface RegionParts {
  readonly regionLag: { lags(): readonly SourceLag[] };
  readonly storeSync: StoreSync;
  readonly barrierSteps: BarrierSteps;
}

export function wireRegionState(
  { env, log, layout }: Foundation,
  store: DataStore,
  { antiEntropy }: Config,
): RegionState {
  const proofs = new RegionProofs(layout, env.clock);
  const deps = {
    layout,
    proofs,
    states: store.comparisons,
    onError: logFailure(log, 'syncing an empty store'),
  };
  return { proofs, emptyStore: new EmptyStore(deps, antiEntropy.syncEmptyStore) };
}

export function wireRegionExchanges(
  { env, layout }: Foundation,
  { store, proofs, emptyStore }: RegionState & { readonly store: DataStore },
  peers: Peers,
): RegionExchanges & { readonly backlog: HintBacklog } {
  const backlog = new HintBacklog({
    clock: env.clock,
    hints: store.hints,
    self: layout.self.id,
    regionOf: layout.regionOf,
    isUp: (node) => peers.isUp(node),
  });
  peers.liveness.onChange(({ node, to }) => {
    if (to === 'up') backlog.cameUp(node);
  });
  return {
    backlog,
    flush: () => store.flush(),
    onProof: (...proof) => {
      proofs.add(...proof);
      emptyStore.update();
    },
  };
}

export function wireRegions(
  foundation: Foundation,
  parts: RegionState & {
    readonly store: DataStore;
    readonly peers: Peers;
    readonly antiEntropy: AntiEntropy;
    readonly startedAtMicros: number;
  },
): RegionParts {
  const { proofs, emptyStore, store } = parts;
  const process = { replicaId: store.identity.replicaId, generation: parts.startedAtMicros };
  return {
    regionLag: { lags: () => proofs.lags(emptyStore.isSyncing) },
    storeSync: new StoreSync({ ...foundation, ...parts }),
    barrierSteps: new BarrierSteps({ ...foundation, ...parts, process }),
  };
}
