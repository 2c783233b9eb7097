/** Wires together the components that adopt cluster maps, vote on them and drive membership changes. */

import type { NodeContext } from '../context/node-context.ts';
import { type ClusterMap, storedSteps } from '../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../core/identity.ts';
import { yieldToEventLoop } from '../env/async.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { ChangeProgress, Hello, ReadChange } from '../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../membership/peers.ts';
import type { Logger } from '../observe/log.ts';
import { logFailure } from '../storage/log-failure.ts';
import { type AdministrationDependencies, ClusterAdministration } from './admin/cluster-administration.ts';
import { type ConfirmMap, confirmMap } from './admin/confirm-map.ts';
import { PlannedChanges } from './admin/planned-changes.ts';
import { MapFetcher } from './cluster-map/map-fetcher.ts';
import { MapFreshness, type MapFreshnessDependencies } from './cluster-map/map-freshness.ts';
import { MapKeeper } from './cluster-map/map-keeper.ts';
import { NextMap } from './cluster-map/next-map.ts';
import { type MapCallHandlers, memberRequests } from './member-calls.ts';
import { ChangeDriver } from './rebalance/change-driver.ts';
import type { ChangePart } from './rebalance/change-part.ts';

export interface ReconfigurationDependencies
  extends Pick<AdministrationDependencies, 'waitingNodes' | 'lastStoreOf' | 'disks'>,
    Pick<NodeContext, 'env' | 'clusterTime' | 'log' | 'layout' | 'store'> {
  readonly config: MapFreshnessDependencies['config'] & AdministrationDependencies['config'];
  readonly peers: Peers;
  readonly changePart: Pick<ChangePart, 'progress' | 'dropObsolete'>;
  readonly storeSync: { respond(call: ReadChange, caller: NodeId): Promise<Partial<ChangeProgress>> };
}

export class Reconfiguration implements BackgroundService {
  readonly fetcher: MapFetcher;
  readonly administration: ClusterAdministration;
  readonly plans: PlannedChanges;
  readonly confirmMap: ConfirmMap;
  readonly freshness: MapFreshness;
  /** The handlers for peer requests. */
  readonly calls: MapCallHandlers;
  readonly #driver: ChangeDriver;

  constructor(dependencies: ReconfigurationDependencies) {
    const { env, log, layout, peers, changePart, storeSync } = dependencies;
    const { identity, promises } = dependencies.store;
    const self = layout.self.id;
    const handshakeOf = (node: NodeId): Hello | undefined =>
      peers.isUp(node) ? peers.link(node).peer : undefined;
    const storeOf = (node: NodeId): number | undefined =>
      node === self ? identity.replicaId : handshakeOf(node)?.replicaId;
    const onError = logFailure(log, 'a membership change');
    const shared = { ...dependencies, identity, promises, handshakeOf, storeOf, onError };
    const keeper = new MapKeeper({
      ...shared,
      prepare: (map) => layout.prepare(map, () => yieldToEventLoop(env.timers)),
      dropObsolete: (map) => changePart.dropObsolete(map),
    });
    this.fetcher = new MapFetcher({ ...shared, keeper });
    this.calls = {
      ...keeper.calls(),
      readChange: async (call, { node }) => ({
        $case: 'changeProgress',
        value: {
          ...(await storeSync.respond(call, node as NodeId)),
          ...changePart.progress,
          hasAcceptedMap: keeper.voter.accepted !== undefined,
        },
      }),
    };
    const ask = memberRequests({ clock: env.clock, peers }, self, this.calls);
    const next = new NextMap({ ...shared, ask, keeper });
    const plans = new PlannedChanges(layout, peers.gossip.state);
    this.plans = plans;
    const { fetcher } = this;
    this.confirmMap = (isLocal) => confirmMap({ env, layout, ask, fetcher }, isLocal);
    const freshness = new MapFreshness({ ...shared, fetcher, confirmMap: this.confirmMap });
    this.freshness = freshness;
    this.administration = new ClusterAdministration({ ...shared, ask, next, plans, fetcher, freshness });
    this.#driver = new ChangeDriver({ ...shared, ask, next });
    layout.onChange((map, before) => logMap(log, map, before));
  }

  /** Starts the change driver, which is active whenever this node is a voter. */
  start(): void {
    this.#driver.start();
  }

  stop(): void {
    this.#driver.stop();
  }
}

const stepTexts = {
  copy: 'copy phase; the new replicas are copying their partitions, and quorums use only the old replicas',
  joint: 'joint phase; quorums need both the old and the new replicas',
  cleanup: 'cleanup phase; the former replicas are transferring their remaining data',
} as const;

function logMap(log: Logger, { number, change, present }: ClusterMap, before: ClusterMap): void {
  const members = present.members.map(({ id }) => id);
  const text = change === undefined ? 'no change is in progress' : stepTexts[change.step];
  log.info(
    { map: number, before: before.number, step: change && storedSteps[change.step], members },
    `cluster map ${number}: ${text}`,
  );
}
