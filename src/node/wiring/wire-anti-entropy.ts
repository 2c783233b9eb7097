import type { SampledStore } from '../../admin/divergence.ts';
import type { ClusterLayout } from '../../config/cluster-layout.ts';
import type { Config } from '../../config/config.ts';
import { StoreCatchUp } from '../../linearizable/store-catch-up.ts';
import type { Peers } from '../../membership/peers.ts';
import { AntiEntropy, type AntiEntropyDependencies } from '../../repair/anti-entropy/anti-entropy.ts';
import { type ExchangeCallsDependencies, exchangeCalls } from '../../repair/anti-entropy/exchange-calls.ts';
import { HistoryTransfer } from '../../repair/anti-entropy/history-transfer.ts';
import { sampledRecords } from '../../repair/anti-entropy/sampled-records.ts';
import { Operations } from '../../repair/operations.ts';
import type { HintBacklog } from '../../repair/regions/hint-backlog.ts';
import { logFailure } from '../../storage/log-failure.ts';
import type { Foundation } from '../foundation.ts';
import { type RegionParts, wireRegionExchanges, wireRegions } from './wire-regions.ts';
import type { ReplicaParts } from './wire-replica.ts';

export interface AntiEntropyParts extends RegionParts {
  readonly backlog: HintBacklog;
  readonly antiEntropy: AntiEntropy;
  readonly operations: Operations;
  readonly sampledStore: SampledStore;
  readonly storeCatchUp: StoreCatchUp;
}

type Services = { readonly replica: ReplicaParts; readonly peers: Peers; readonly startedAtMicros: number };

/** The handlers for anti-entropy exchanges that other nodes initiate. */
export function antiEntropyCalls(
  layout: ClusterLayout,
  replica: ReplicaParts,
  storeRebuild: ExchangeCallsDependencies['storeRebuild'],
  logPlace: ExchangeCallsDependencies['logPlace'],
): ReturnType<typeof exchangeCalls> {
  return exchangeCalls({ ...replica, storeRebuild, logPlace, history: historyOf(layout, replica) });
}

export function wireAntiEntropy(
  foundation: Foundation,
  wiring: Pick<AntiEntropyDependencies, 'storeRebuild' | 'coordinator' | 'onEqual' | 'passOn'> & Services,
  config: Config,
): AntiEntropyParts {
  const { env, log, layout, background } = foundation;
  const { replica, peers } = wiring;
  const { records, trees, gc, closing, store } = replica;
  const storeCatchUp = new StoreCatchUp({
    self: layout.self.id,
    store: store.identity.replicaId,
    map: () => layout.map,
    pairs: () => antiEntropy.pairs(),
    ownersOf: (ownerClass) =>
      layout
        .heldPartitions(ownerClass, layout.self.id)
        .map((partition) => layout.ownersOf(ownerClass, partition).coordinatingReplicas),
    storeOf: (node) => peers.link(node).peer?.replicaId,
  });
  const local = { records, trees, closing, tombstones: gc.policy, history: historyOf(layout, replica) };
  const progress = { exchanges: gc.exchanges, running: store.identity.running, storeCatchUp };
  const regions = wireRegionExchanges(foundation, replica, peers);
  const antiEntropy: AntiEntropy = new AntiEntropy(
    { ...foundation, ...wiring, ...local, ...progress, regions, throttle: background.throttle('comparison') },
    config.antiEntropy,
  );
  const operations = new Operations(env, logFailure(log, 'a long-running operation'));
  const sampledStore = sampledRecords(layout, store.records, gc.policy);
  const regionParts = wireRegions(foundation, { ...replica, ...wiring, antiEntropy });
  return { antiEntropy, operations, sampledStore, storeCatchUp, backlog: regions.backlog, ...regionParts };
}

function historyOf(layout: ClusterLayout, { store, gc, acceptor }: ReplicaParts): HistoryTransfer {
  return new HistoryTransfer({ layout, store, exchanges: gc.exchanges, acceptor });
}
