/** A node's view of itself and the cluster, as reported in the topology, the status output and the metrics. */

import type { NodeSnapshot } from '../admin/diagnostic-service.ts';
import type { NodeAddresses, NodeView } from '../admin/topology-service.ts';
import type { ClusterLayout } from '../config/cluster-layout.ts';
import type { Config } from '../config/config.ts';
import { softwareVersion } from '../config/software-version.ts';
import { machineEntryOf } from '../core/cluster-map/shards.ts';
import type { NodeId } from '../core/identity.ts';
import { warningGauges } from '../core/warning.ts';
import type { ClientServer } from '../grpc-server/server.ts';
import { linkProblemOf } from '../membership/member-link.ts';
import type { Metrics } from '../observe/metrics.ts';
import { DiskSpace } from '../storage/data-directory/disk-space.ts';
import { readCluster } from './cluster-readings.ts';
import { alarmsOf } from './node-alarms.ts';
import { warningsOf } from './node-warnings.ts';
import { regionStatusOf } from './region-status.ts';
import type { NodeParts } from './wiring.ts';

const stateNumber = { failed: 0, suspect: 1, up: 2 } as const;

export function viewOfNode(parts: NodeParts, node: NodeId): NodeView {
  const { peers, version, clusterTime } = parts;
  if (node === parts.self) {
    return {
      state: 'up',
      reason: '',
      phi: 0,
      lastHeartbeatAgoMs: undefined,
      incarnation: peers.liveness.incarnation,
      clockAheadMs: 0,
      slowCause: peers.slow.causeOf(node),
      softwareVersion,
      upSinceMicros: startTimeOf(parts),
    };
  }
  const seen = peers.liveness.viewOf(node);
  const state = seen?.state ?? 'failed';
  // Heartbeats arrive, but the data connection is broken, so requests treat the peer as down.
  const mute = state === 'up' && !peers.isUp(node);
  const reason = mute
    ? 'it responds to heartbeats, but its data connection is broken'
    : (seen?.reason ?? 'it is not a member');
  const problem = linkProblemOf(peers.link(node), seen);
  return {
    state: mute ? 'suspect' : state,
    reason: problem === undefined || reason.includes(problem) ? reason : `${reason}; ${problem}`,
    phi: shownPhi(seen?.phi ?? 0),
    lastHeartbeatAgoMs: seen?.lastHeartbeatAgoMs,
    incarnation: seen?.incarnation ?? 0,
    clockAheadMs: seen?.clockOffsetMicros === undefined ? undefined : seen.clockOffsetMicros / 1000,
    slowCause: peers.slow.causeOf(node),
    softwareVersion: version.releaseOf(node),
    upSinceMicros:
      state === 'up' && seen !== undefined ? clusterTime.nowMicros() - seen.sinceMs * 1000 : undefined,
  };
}

/** The start time stays the same between calls, unless the cluster's time shows that the clock was wrong at the start. */
function startTimeOf({ env, clusterTime, startedAtMicros, startedAtMs }: NodeParts): number {
  const micros = clusterTime.nowMicros() - Math.round((env.clock.monotonicMs() - startedAtMs) * 1_000);
  return Math.abs(micros - startedAtMicros) < 1_000_000 ? startedAtMicros : micros;
}

/** Rounds tiny values to 0. Phi never quite reaches 0, and a value such as `1.3e-15` would only confuse operators. */
export function shownPhi(phi: number): number {
  return phi < 1e-6 ? 0 : phi;
}

export function addressesOfNode(layout: ClusterLayout, { http, tls }: Config, node: NodeId): NodeAddresses {
  const member = layout.member(node);
  const { host, clientPort, peerPort } = member;
  const { httpPort } = machineEntryOf(member);
  const name = host.includes(':') ? `[${host}]` : host;
  const scheme = tls.clients === 'off' ? 'http' : 'https';
  const consoleUrl = http.console ? `${scheme}://${name}:${httpPort}/console/` : undefined;
  const machine = member.machine && `${name}:${machineEntryOf(member).clientPort}`;
  return { client: `${name}:${clientPort}`, machine, peer: `${name}:${peerPort}`, consoleUrl };
}

/**
 * Returns the time since the least recently synced peer last completed an anti-entropy exchange with this node. Ignores peers that
 * have had no successful exchange since this node started.
 */
function oldestExchangeMs({ antiEntropy, env }: NodeParts): number | undefined {
  const ages = antiEntropy
    .rounds()
    .flatMap(({ equalAtMs }) => (equalAtMs === undefined ? [] : [env.clock.monotonicMs() - equalAtMs]));
  return ages.length === 0 ? undefined : Math.max(...ages);
}

export function snapshotOf(
  parts: NodeParts,
  server: Pick<ClientServer, 'requestsInFlight' | 'bytesInFlight' | 'connections'> | undefined,
  unreadyReason: string | undefined,
): NodeSnapshot {
  const { store, coordinator, peers, antiEntropy, trees, layout, recordCache } = parts;
  const comparedMs = oldestExchangeMs(parts);
  const chainDaysLeft = parts.security?.certificates.daysLeft.map(([, days]) => days);
  let hints = 0;
  for (const { count } of store.hints.targets().values()) hints += count;
  return {
    gauges: {
      requests_in_flight: server?.requestsInFlight ?? 0,
      request_bytes_in_flight: server?.bytesInFlight ?? 0,
      client_connections: server?.connections ?? 0,
      peer_calls_in_flight: peers.callsInFlight,
      repairs_pending: coordinator.repairsPending,
      hints_pending: hints,
      hint_bytes: store.hints.bytes,
      hints_delivered: parts.replay.delivered,
      damaged_reads: store.records.corruptReads,
      record_cache_bytes: recordCache.bytes,
      record_cache_limit_bytes: recordCache.sizes.recordBytes,
      record_cache_hits: recordCache.counts.hits,
      record_cache_misses: recordCache.counts.misses,
      epochs_left: store.identity.epochs.epochsLeft,
      comparisons: antiEntropy.counters.exchangesEqual,
      keys_compared: antiEntropy.counters.keysCompared,
      keys_repaired: antiEntropy.counters.keysRepaired,
      trees_repaired: trees.progress.repaired,
      // 0 means that anti-entropy is disabled.
      comparison_interval_ms: parts.config.antiEntropy.enabled ? parts.config.antiEntropy.intervalMs : 0,
      ...(comparedMs !== undefined && { comparison_oldest_ms: comparedMs }),
      ...(chainDaysLeft !== undefined && { certificate_days_left: Math.min(...chainDaysLeft) }),
      tree_partitions_unbuilt: trees.progress.unbuilt,
      event_loop_delay_ms: parts.background.eventLoopDelayMs,
      local_health: peers.liveness.healthScore,
      cluster_map: layout.version,
      partitions_led: parts.leaders.count,
      // Tombstones accumulate while another region is unreachable.
      ...(layout.region !== undefined && { tombstones: parts.collection.counters.indexed }),
      ...warningGauges(warningsOf(parts)),
    },
    alarms: alarmsOf(parts, unreadyReason, (node) => viewOfNode(parts, node)),
    regionStatus: regionStatusOf(parts, () => unreadyReason === undefined),
  };
}

/** Connects the gauges to their sources. The values are computed only when the metrics are scraped. */
export function readGauges(
  metrics: Metrics,
  parts: NodeParts,
  server: Pick<ClientServer, 'requestsInFlight'>,
): void {
  const { store, peers, coordinator, recordCache } = parts;
  readCluster(metrics.cluster, parts);
  metrics.cluster.warning.readWith(() => warningsOf(parts).map(({ kind, subject }) => [[kind, subject], 1]));
  metrics.linearizable.partitionsLed.readWith(() => parts.leaders.count);
  metrics.recordReads.readWith(() => {
    const { lookups, hits, bypasses } = recordCache.counts;
    return [
      ['memory', hits],
      ['disk', lookups - hits + bypasses],
    ];
  });
  metrics.hottestKeyShare.readWith(() => {
    const { perSecond, reads, writes } = parts.hotSpots.report(1, parts.env.clock.monotonicMs());
    const hottest = Math.max(reads[0]?.perSecond ?? 0, writes[0]?.perSecond ?? 0);
    return perSecond === 0 ? 0 : hottest / perSecond;
  });
  metrics.recordCacheBytes.readWith(() => recordCache.bytes);
  metrics.recordCacheLimitBytes.readWith(() => recordCache.sizes.recordBytes);
  metrics.recordCacheMisses.readWith(() => recordCache.counts.misses);
  metrics.digestTableBytes.readWith(() => recordCache.digestBytes);
  metrics.tableIndexBytes.readWith(() => store.indexBytes());
  metrics.bucketStoredBytes.readWith(() =>
    parts.storedBytes.view().map(({ bucket, bytes }) => [bucket, bytes]),
  );
  metrics.bucketStoredBytesMax.readWith(() =>
    parts.storedBytes.view().map(({ bucket, bytesMax }) => [bucket, bytesMax]),
  );
  metrics.hintsPending.readWith(() =>
    [...store.hints.targets()].map(([target, { count }]) => [target, count]),
  );
  metrics.hintsBytes.readWith(() => [...store.hints.targets()].map(([target, { bytes }]) => [target, bytes]));
  metrics.nodeState.readWith(() =>
    peers.liveness.view().map(({ node, state }) => [node, stateNumber[state]]),
  );
  metrics.clockSkewSeconds.readWith(() =>
    peers.liveness
      .view()
      .flatMap(({ node, clockOffsetMicros }) =>
        clockOffsetMicros === undefined ? [] : [[node, clockOffsetMicros / 1e6] as const],
      ),
  );
  readSlowness(metrics, parts);
  metrics.queueDepth.readWith(() => [
    ['client', server.requestsInFlight],
    ['peer', peers.callsInFlight],
    ['repair', coordinator.repairsPending],
  ]);
  metrics.clusterHealthy.readWith(() => {
    const allUp = peers.liveness.view().every(({ state }) => state === 'up');
    return allUp && store.failure === undefined ? 1 : 0;
  });
}

export function readDisk(metrics: Metrics, path: string): void {
  const space = new DiskSpace(path);
  metrics.diskFreeBytes.readWith(() => space.last?.free ?? []);
  metrics.diskSizeBytes.readWith(() => space.last?.size ?? []);
}

function readSlowness(metrics: Metrics, { env, layout, store, peers }: NodeParts): void {
  metrics.diskPendingSeconds.readWith(() => store.load.pendingMs / 1000);
  metrics.diskSlow.readWith(() => (peers.slow.causeOf(layout.self.id) === 'disk' ? 1 : 0));
  metrics.peerStalledSeconds.readWith(() =>
    layout.others.map(({ id }) => [id, peers.link(id).pace.stalledMs(env.clock.monotonicMs()) / 1000]),
  );
  metrics.peerSlow.readWith(() =>
    layout.others.map(({ id }) => [id, peers.slow.causeOf(id) === 'unresponsive' ? 1 : 0]),
  );
}
