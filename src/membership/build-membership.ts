/** Builds this node's connections to its peers, and the state that it learns from them. */

import type { NodeContext } from '../context/node-context.ts';
import { HybridClock } from '../core/causality/clocks.ts';
import { resumedMicros } from '../core/causality/watermark.ts';
import { type NodeId, nodeId } from '../core/identity.ts';
import { wanTrafficOf } from '../peer-link/wan-traffic.ts';
import { ClockLog } from './clock-log.ts';
import { ClusterVersion } from './cluster-version.ts';
import { approversOf } from './core/store-validity.ts';
import { roundedFact } from './gossip/node-gossip.ts';
import { LowDisks } from './low-disks.ts';
import { followMissedMap, type LearnFrom } from './missed-map.ts';
import { ownHello } from './own-hello.ts';
import { Peers } from './peers.ts';
import type { PeersDependencies } from './peers-dependencies.ts';
import { guardStore, type StoreGuardDependencies } from './store-guard.ts';
import { StreamGuard } from './stream-guard.ts';

/** What the replica needs to know about the cluster. It is built before the peer connections, which then keep it current. */
export interface ClusterState {
  readonly clock: HybridClock;
  readonly version: ClusterVersion;
}

export interface Membership extends Pick<PeersDependencies, 'network'> {
  /** The wall-clock time at which this process created the node. */
  readonly startedAtMicros: number;
  /** The same moment on the monotonic clock. */
  readonly startedAtMs: number;
  readonly peers: Peers;
  readonly disks: LowDisks;
  readonly streamGuard: StreamGuard;
}

/** What membership needs from the repair feature. */
interface Tracking {
  readonly exchanges: StoreGuardDependencies['exchangeLog'] & {
    knownMarks(): PeersDependencies['knownMarks'];
    lastStoreOf(node: NodeId): number | undefined;
    readonly returnedStores: ReadonlyMap<NodeId, number>;
  };
  readonly storeState: { returned(replicaId: number): void };
}

interface MembershipOptions extends Pick<PeersDependencies, 'network' | 'onJoining'> {
  readonly onNewerMap: LearnFrom;
  /** Members divide the rate quotas through gossip. */
  readonly quotas: {
    rebalance(
      others: readonly { readonly isUp: boolean; readonly entry: string | undefined }[],
      nowMs: number,
    ): string;
  };
}

export function buildClusterState(
  { config, env, log, layout, clusterTime, store: { identity } }: NodeContext,
  reads: number | undefined,
): ClusterState {
  const nowMicros = (): number => clusterTime.nowMicros();
  return {
    clock: new HybridClock(
      nowMicros,
      resumedMicros(identity.highWaterMicros, nowMicros()),
      config.clock.aheadMsMax * 1_000,
    ),
    version: new ClusterVersion({ env, log, layout, identity, reads }),
  };
}

export function buildMembership(
  node: NodeContext & ClusterState & Tracking,
  { quotas, ...connections }: MembershipOptions,
): Membership {
  const { config, env, log, layout, store, admission, background, clock, exchanges } = node;
  const { identity } = store;
  const generation = env.clock.wallMicros();
  const startedAtMs = env.clock.monotonicMs();
  const { reads } = node.version;
  const base = { env, log, layout, identity };
  const own = ownHello(layout, identity, { clusterId: config.cluster.id, generation, reads });
  const peers: Peers = new Peers(
    {
      ...base,
      ...connections,
      ...own,
      hello: () => {
        const replicaIds = [...exchanges.returnedStores.values()];
        return replicaIds.length === 0 ? own.hello() : { ...own.hello(), returnedStores: { replicaIds } };
      },
      ...guardStore({
        ...base,
        exchangeLog: exchanges,
        learnFrom: connections.onNewerMap,
        onValidStore: (peer) => {
          node.version.checkHandshake(peer);
          for (const replicaId of peer.returnedStores?.replicaIds ?? []) node.storeState.returned(replicaId);
        },
      }),
      ...approversOf(identity, layout),
      clock,
      clusterTime: node.clusterTime,
      wanTrafficOf: wanTrafficOf(layout, node.metrics.wan),
      disk: store.load,
      arrivedMs: () => background.arrivedMs,
      storedMark: () => identity.storedMark,
      running: {
        reading: () => ({ storedMs: identity.storedRunningMs, nowMs: identity.running.now() }),
        stopped: (unstopped) => identity.noteDowntime(unstopped),
      },
      onMismatch: (caller) => void followMissedMap(node, caller, connections.onNewerMap),
      knownMarks: exchanges.knownMarks(),
      lastStoreOf: (peer) => exchanges.lastStoreOf(nodeId(peer)),
      facts: () => ({
        load: roundedFact(admission.requests),
        hints: roundedFact(store.hints.bytes),
        quotas: quotas.rebalance(
          layout.others.map(({ id }) => ({ isUp: peers.isUp(id), entry: gossip.state.get(id, 'quotas') })),
          env.clock.monotonicMs(),
        ),
      }),
    },
    config,
  );
  const { gossip } = peers;
  node.version.follow(peers, generation);
  background.onMeasurement((nowMs) => peers.slow.sample(nowMs));
  const clockLog = new ClockLog(node, config.clock.aheadMsMax);
  background.onMeasurement(() => clockLog.check());
  return {
    startedAtMicros: generation,
    startedAtMs,
    network: connections.network,
    peers,
    disks: new LowDisks(node.self, node.diskGuard, node.store.records.readFailures, gossip),
    streamGuard: new StreamGuard({ env, layout, peers }),
  };
}
