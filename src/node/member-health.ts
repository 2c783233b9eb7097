/**
 * Both sides of the `readHealth` peer call. Consoles poll every second, so a report reads only values that are already in memory.
 * The call is small and uses the data channel, where it doesn't queue behind anti-entropy or partition transfers.
 */

import { status } from '@grpc/grpc-js';
import { abridged, type HealthSource, healthError } from '../admin/cluster-health.ts';
import { hotSpotsResponse, type NodeSnapshot, wholeGauges } from '../admin/diagnostic-service.ts';
import { nodeStateMessage } from '../admin/topology-service.ts';
import type { NodeId } from '../core/identity.ts';
import {
  type GetClusterHealthRequest,
  type MemberCounters,
  MemberHealth,
  type PeerView,
  type TrafficSample,
} from '../gen/kindred/v1/diagnostic.ts';
import { durationOfMs, timestampOf } from '../grpc-server/protobuf-time.ts';
import { TrafficHistory } from '../observe/traffic-history.ts';
import { type RequestFailure, request } from '../peer-link/peer-request.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';
import { BucketSampler } from '../scan/bucket-sampler.ts';
import { DiskUsage } from './disk-usage.ts';
import { viewOfNode } from './node-view.ts';
import type { NodeParts } from './wiring.ts';

export class MemberHealthSource implements HealthSource {
  readonly calls: Required<Pick<PeerCallHandlers, 'readHealth'>> = {
    readHealth: async (asked) => ({
      $case: 'memberHealth',
      value: MemberHealth.encode(await this.#own(asked)).finish(),
    }),
  };
  readonly #parts: NodeParts;
  readonly #snapshot: () => NodeSnapshot;
  readonly #disk: DiskUsage;
  readonly #history: TrafficHistory;
  readonly #buckets: BucketSampler;
  readonly #startedMs: number;

  constructor(parts: NodeParts, snapshot: () => NodeSnapshot) {
    this.#parts = parts;
    const { storage } = parts.config;
    this.#snapshot = snapshot;
    this.#disk = new DiskUsage(parts, storage.engine === 'memory' ? undefined : storage.path);
    this.#startedMs = parts.env.clock.monotonicMs();
    this.#history = new TrafficHistory(parts.metrics.clientOperations);
    parts.background.onMeasurement((nowMs) => this.#history.observe(Math.floor(nowMs - this.#startedMs)));
    this.#buckets = new BucketSampler({
      ...parts,
      records: parts.store.records,
      throttle: parts.background.throttle('scan'),
    });
  }

  /** Resolves when no report is reading the store. */
  stop(): Promise<void> {
    return this.#buckets.stop();
  }

  memberIds(): readonly NodeId[] {
    return this.#parts.layout.members.map(({ id }) => id);
  }

  async of(member: NodeId, asked: GetClusterHealthRequest, timeoutMs: number): Promise<MemberHealth> {
    if (member === this.#parts.self) return await this.#own(asked);
    const { peers } = this.#parts;
    if (!peers.isUp(member)) {
      const { reason } = viewOfNode(this.#parts, member);
      return healthError(member, status.UNAVAILABLE, `${member} is down or unreachable: ${reason}`);
    }
    const outcome = await request(peers.link(member), 'readHealth', asked, { timeoutMs });
    return outcome.kind === 'reply'
      ? MemberHealth.decode(outcome.value)
      : failedHealth(member, outcome, timeoutMs);
  }

  async #own(asked: GetClusterHealthRequest): Promise<MemberHealth> {
    const disk = await this.#disk.read();
    const { env, metrics, hotSpots, startedAtMicros } = this.#parts;
    const { gauges, alarms, regionStatus } = this.#snapshot();
    const nowMs = env.clock.monotonicMs();
    return abridged({
      nodeId: this.#parts.self,
      error: undefined,
      startTime: timestampOf(startedAtMicros),
      uptime: durationOfMs(Math.floor(nowMs - this.#startedMs)),
      gauges: wholeGauges(gauges),
      alarms: alarms.map(({ problem, remedy, peer = '' }) => ({ problem, remedy, peerId: peer })),
      peers: this.#peerViews(asked.nodeIds, nowMs),
      counters: countersOf(this.#parts),
      latency: metrics.clientOperations.latency.buckets().map(({ bound, count }) => ({
        upperBound: bound === undefined ? undefined : durationOfMs(bound * 1000),
        count,
      })),
      hotSpots: hotSpotsResponse(hotSpots, { limit: 0 }, nowMs),
      regionStatus,
      history: asked.includeHistory ? { samples: this.#trafficSamples() } : undefined,
      bucketUsage: asked.includeBucketUsage ? this.#buckets.read() : undefined,
      ...disk,
    });
  }

  #trafficSamples(): TrafficSample[] {
    return this.#history.samples.map(({ uptimeMs, ...totals }) => ({
      ...totals,
      uptime: durationOfMs(uptimeMs),
    }));
  }

  #peerViews(asked: readonly string[], nowMs: number): PeerView[] {
    const { layout, store, replay, antiEntropy } = this.#parts;
    const syncedAtMs = new Map(antiEntropy.rounds().map(({ peer, equalAtMs }) => [peer, equalAtMs]));
    const others = asked.filter((id) => id !== this.#parts.self && layout.isMember(id)) as NodeId[];
    return others.map((nodeId) => {
      const { state, phi } = viewOfNode(this.#parts, nodeId);
      const atMs = syncedAtMs.get(nodeId);
      return {
        nodeId,
        state: nodeStateMessage(state),
        phi,
        hints: store.hints.targets().get(nodeId)?.count ?? 0,
        lastSyncAgo: atMs === undefined ? undefined : durationOfMs(Math.floor(nowMs - atMs)),
        hintsStored: store.hints.kept.get(nodeId) ?? 0,
        hintsReplayed: replay.deliveredTo.get(nodeId) ?? 0,
      };
    });
  }
}

function countersOf({ metrics, store, replay, antiEntropy }: NodeParts): MemberCounters {
  const { reads, writes, errors, readsWithSiblings } = metrics.clientOperations;
  return {
    reads,
    writes,
    errors,
    readsWithSiblings,
    hintsStored: sumOf(store.hints.kept),
    hintsReplayed: sumOf(replay.deliveredTo),
    readRepairs: metrics.readRepairs.total,
    antiEntropyRepairs: antiEntropy.counters.keysRepaired,
  };
}

function sumOf(counts: ReadonlyMap<NodeId, number>): number {
  return [...counts.values()].reduce((sum, count) => sum + count, 0);
}

function failedHealth(member: NodeId, failure: RequestFailure, timeoutMs: number): MemberHealth {
  if (failure.kind === 'timed-out')
    return healthError(
      member,
      status.DEADLINE_EXCEEDED,
      `${member} did not respond within ${Math.round(timeoutMs)} ms`,
    );
  if (failure.kind !== 'error')
    return healthError(member, status.UNAVAILABLE, `the request to ${member} failed (${failure.reason})`);
  return healthError(
    member,
    status.UNAVAILABLE,
    `${member} could not report its health: ${failure.error.message}`,
  );
}
