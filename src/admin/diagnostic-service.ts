/** DiagnosticService: read-only views of a key's replicas, replica divergence and the health of the members. */

import { status } from '@grpc/grpc-js';
import type { NodeContext } from '../context/node-context.ts';
import type { Coordination, ReplicaView } from '../coordinator/operation.ts';
import type { Alarm } from '../core/alarm.ts';
import { dotText, type VectorClock } from '../core/causality/clocks.ts';
import { distinctVersions, hasLiveState, isLive, type VersionedRecord } from '../core/causality/record.ts';
import { stateAt } from '../core/crdt/typed-state.ts';
import { grouped, invalid, OperationError } from '../core/failure.ts';
import { withoutPurged } from '../core/history/purged-values.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import { splitRecordKey } from '../core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import { keyTarget, onBucketOrAll, onCluster, onKey } from '../core/permission.ts';
import type { HotName, HotSpots } from '../core/traffic/hot-spots.ts';
import {
  DiagnosticServiceDefinition,
  type GetClusterHealthRequest,
  type GetHotSpotsRequest,
  type GetHotSpotsResponse,
  type HotKey,
  type InspectKeyRequest,
  type InspectKeyResponse,
  type MeasureDivergenceRequest,
  type MeasureDivergenceResponse,
  type ReplicaView as WireView,
} from '../gen/kindred/v1/diagnostic.ts';
import type { RegionStatus } from '../gen/kindred/v1/topology.ts';
import { type ItemStatus, Value, type Version as WireVersion } from '../gen/kindred/v1/types.ts';
import { durationOfMs } from '../grpc-server/protobuf-time.ts';
import { type Call, type Service, service } from '../grpc-server/service.ts';
import { mergedVersion } from '../key-value/merged-value.ts';
import { type KeyLimits, namedBucket, namedKey } from '../key-value/named-key.ts';
import { versionMessage } from '../key-value/read-response.ts';
import { clusterHealth, type HealthSource } from './cluster-health.ts';
import { measureSample, mergeViews, type SampledStore } from './divergence.ts';
import { readableHotSpots } from './readable-keys.ts';
import { nodeMessage, nodeStateMessage, type TopologyDependencies } from './topology-service.ts';

/** A node's health. Gauge names end with their unit. */
export interface NodeSnapshot {
  readonly gauges: Readonly<Record<string, number>>;
  readonly alarms: readonly Alarm[];
  /** Set only in a cluster with regions. */
  readonly regionStatus?: RegionStatus | undefined;
}

export interface DiagnosticDependencies extends Pick<NodeContext, 'self' | 'env' | 'clusterTime'> {
  readonly coordination: Coordination;
  readonly topology: TopologyDependencies;
  readonly snapshot: () => NodeSnapshot;
  readonly health: HealthSource;
  readonly sampledStore: SampledStore;
  readonly hotSpots: HotSpots;
  /** Returns undefined if this node doesn't know the member's replica ID. */
  readonly replicaIdOf: (node: NodeId) => number | undefined;
}

const sampleKeysDefault = 1_000;
const sampleKeysMax = 10_000;

export function diagnosticService(dependencies: DiagnosticDependencies, limits: KeyLimits): Service {
  const { self, env, coordination, topology, snapshot, hotSpots } = dependencies;
  const { layout } = topology;
  return service(
    DiagnosticServiceDefinition,
    {
      async inspectKey(request: InspectKeyRequest, call: Call): Promise<InspectKeyResponse> {
        // Permission to inspect a key does not imply permission to read its values.
        const target = keyTarget(request.key);
        const rejection = request.includeData ? call.rights?.rejection('read', target) : undefined;
        if (rejection !== undefined) throw new OperationError(rejection);
        const mayRead = call.rights?.allows('read', target) !== false;
        const shown = request.includeData ? 'all' : mayRead ? 'metadata' : 'nothing';
        const { bucket, recordKey } = namedKey(request.key, layout.buckets, limits);
        const views = await coordination.inspect(recordKey, bucket, call.deadlineMs);
        const nowMicros = dependencies.clusterTime.nowMicros();
        const placement = layout.placementFor(stableClassOf(bucket));
        const partition = partitionOf(tokenOf(layout.hash64, recordKey), placement.layout.partitions);
        const merged = mergeViews(views, bucket);
        const records = views.flatMap(({ response }) => (response.kind === 'found' ? response.record : []));
        return {
          replicas: views.map((view) => ({
            nodeId: view.node,
            home: placement.isReplica(partition, view.node),
            state: nodeStateMessage(topology.viewOf(view.node).state),
            replicaId: dependencies.replicaIdOf(view.node),
            ...viewMessage(view.response, (record) =>
              versionsOf(withoutPurged(record, records), nowMicros, shown),
            ),
          })),
          merged: merged === undefined ? [] : versionsOf(withoutPurged(merged, records), nowMicros, shown),
          explanation: explain(views, merged, nowMicros, bucket),
        };
      },
      async measureDivergence(
        request: MeasureDivergenceRequest,
        call: Call,
      ): Promise<MeasureDivergenceResponse> {
        const count = sampleSize(request);
        const bucket =
          request.bucket === '' ? undefined : namedBucket(request.bucket, layout.buckets, 'bucket');
        const divergence = await measureSample(dependencies, bucket, count, call.deadlineMs);
        const { sampled, divergent, unknown, unansweredBy, oldestMs } = divergence;
        const oldestDivergence = oldestMs === undefined ? undefined : durationOfMs(oldestMs);
        return { sampled, divergent, unknown, oldestDivergence, unansweredBy: [...unansweredBy] };
      },
      async getHotSpots(request: GetHotSpotsRequest) {
        return hotSpotsResponse(hotSpots, request, env.clock.monotonicMs());
      },
      async getNodeStatus() {
        const { gauges, alarms, regionStatus } = snapshot();
        const summaries = alarms.map(({ summary }) => summary);
        return {
          node: nodeMessage(self, topology, false),
          gauges: wholeGauges(gauges),
          alarms: summaries,
          regionStatus,
        };
      },
      async getClusterHealth(request: GetClusterHealthRequest, call: Call) {
        const leftMs = call.deadlineMs - env.clock.monotonicMs();
        const health = await clusterHealth(self, dependencies.health, request, leftMs);
        const members = health.members.map((member) =>
          member.hotSpots ? { ...member, hotSpots: readableHotSpots(member.hotSpots, call) } : member,
        );
        return { ...health, members };
      },
    },
    {
      inspectKey: onKey('inspect'),
      getNodeStatus: onCluster('inspect'),
      getClusterHealth: onCluster('inspect'),
      getHotSpots: onCluster('inspect'),
      measureDivergence: onBucketOrAll('inspect'),
    },
  );
}

/** Throws OperationError if the request exceeds the limit. */
export function sampleSize({ sampleKeys }: MeasureDivergenceRequest): number {
  if (sampleKeys > sampleKeysMax)
    throw invalid('sample_keys', `must be at most ${grouped(sampleKeysMax)}, got ${grouped(sampleKeys)}`);
  return sampleKeys === 0 ? sampleKeysDefault : sampleKeys;
}

/** Rounds and clamps the gauges, because the proto field holds only unsigned integers. */
export function wholeGauges(gauges: NodeSnapshot['gauges']): Record<string, number> {
  return Object.fromEntries(
    Object.entries(gauges).map(([name, value]) => [name, Math.max(0, Math.round(value))]),
  );
}

/** How much of each value the caller sees. `metadata` includes the content type but not the data. */
type ShownParts = 'all' | 'metadata' | 'nothing';

function viewMessage(
  response: ReplicaView['response'],
  versionsIn: (record: VersionedRecord) => WireVersion[],
): Pick<WireView, 'versions' | 'clock' | 'contextText' | 'storedBytes' | 'error' | 'damaged'> {
  const empty = { versions: [], contextText: '', storedBytes: 0, error: undefined, damaged: false };
  switch (response.kind) {
    case 'found':
      return {
        ...empty,
        versions: versionsIn(response.record),
        clock: { entries: response.record.clock.slice() },
        contextText: clockText(response.record.clock),
        storedBytes: response.bytes,
      };
    case 'absent':
      return empty;
    case 'corrupt':
      return { ...empty, damaged: true };
    case 'unreachable':
      return { ...empty, error: unreachable(response.why) };
  }
}

/** Returns all versions of a record. A CRDT value is omitted if it is deleted or expired. */
function versionsOf(record: VersionedRecord, nowMicros: number, shown: ShownParts): WireVersion[] {
  const omitData = shown !== 'all';
  const versions = record.versions.map((version) => {
    const message = versionMessage(version, nowMicros, omitData);
    if (shown === 'nothing' && message.body?.$case === 'value') message.body.value = Value.create();
    return message;
  });
  const state = stateAt(record.state, nowMicros);
  if (state !== undefined) versions.push(mergedVersion(state, omitData));
  return versions;
}

function unreachable(why: string): ItemStatus {
  return { code: status.UNAVAILABLE, message: why, detail: undefined };
}

function clockText(clock: VectorClock): string {
  return `{${clock.map(dotText).join(', ')}}`;
}

/** Summarizes the state of the replicas in a few sentences. */
export function explain(
  views: readonly ReplicaView[],
  merged: VersionedRecord | undefined,
  nowMicros: number,
  bucket: Pick<Bucket, 'name' | 'conflictPolicy'>,
): string {
  const silent = views.filter(({ response }) => response.kind === 'unreachable').map(({ node }) => node);
  const corrupt = views.filter(({ response }) => response.kind === 'corrupt').map(({ node }) => node);
  const behind = views
    .filter(({ response }) => merged !== undefined && isBehind(response, merged))
    .map(({ node }) => node);
  const sentences = [stateSentence(merged, nowMicros, silent.length === views.length)];
  if (behind.length > 0) {
    // A weaker read may not ask the stale replica, and a linearizable read asks only the leader.
    const remedy =
      bucket.conflictPolicy === 'linearizable' || silent.length > 0
        ? `run "kindred repair ${bucket.name}"`
        : 'read it at ALL';
    sentences.push(
      `${list(behind)} ${behind.length === 1 ? 'is' : 'are'} out of date. To repair the key, ${remedy}.`,
    );
  } else if (merged !== undefined && silent.length + corrupt.length === 0) {
    sentences.push(views.length === 1 ? 'It has one replica.' : `All ${views.length} replicas agree.`);
  }
  if (corrupt.length > 0) {
    sentences.push(
      `The record on ${list(corrupt)} failed its checksum and is not served. The next read or write restores it from the other replicas.`,
    );
  }
  if (silent.length > 0) sentences.push(`${list(silent)} did not respond.`);
  return sentences.join(' ');
}

function isBehind(response: ReplicaView['response'], merged: VersionedRecord): boolean {
  if (response.kind === 'absent') return true;
  return response.kind === 'found' && clockText(response.record.clock) !== clockText(merged.clock);
}

function stateSentence(merged: VersionedRecord | undefined, nowMicros: number, allSilent: boolean): string {
  if (allSilent) return 'No replica responded, so the state of the key is unknown.';
  if (merged === undefined) return 'None of the replicas that responded has a record of the key.';
  const versions = distinctVersions(merged);
  const live = versions.filter((version) => isLive(version, nowMicros)).length;
  if (hasLiveState(merged, nowMicros)) {
    if (live === 0) return 'The key holds a CRDT value.';
    return 'A put and an update of the key were concurrent. Read the key, delete it, and write the correct value.';
  }
  if (merged.state !== undefined && live === 0) return 'The key is deleted or has expired.';
  if (versions.length === 0) return 'The key has a history but no versions.';
  if (live === 0) {
    const expired = versions.some((version) => version.value !== undefined);
    return expired ? 'The key has expired.' : 'The key is deleted.';
  }
  if (versions.length === 1) return 'The key holds one version.';
  const deletions = versions.length - live;
  const what = deletions === 0 ? '' : `, ${deletions} of them deleted or expired`;
  return `The key holds ${versions.length} concurrent versions${what}. Read them, merge them, and put the result with the context.`;
}

function list(nodes: readonly string[]): string {
  if (nodes.length < 2) return nodes.join('');
  return `${nodes.slice(0, -1).join(', ')} and ${nodes.at(-1)}`;
}

const hotSpotsDefault = 10;
export const hotSpotsMax = 100;

/** Throws OperationError if the request exceeds the limit. */
export function hotSpotsLimit({ limit }: GetHotSpotsRequest): number {
  if (limit > hotSpotsMax) throw invalid('limit', `must be at most ${hotSpotsMax}, got ${grouped(limit)}`);
  return limit === 0 ? hotSpotsDefault : limit;
}

export function hotSpotsResponse(
  hotSpots: HotSpots,
  request: GetHotSpotsRequest,
  nowMs: number,
): GetHotSpotsResponse {
  const { seconds, perSecond, reads, writes, callers, dead } = hotSpots.report(hotSpotsLimit(request), nowMs);
  return {
    period: seconds === 0 ? undefined : durationOfMs(seconds * 1000),
    operationsPerSecond: perSecond,
    read: reads.map(hotKey),
    written: writes.map(hotKey),
    deadScans: dead.map(hotKey),
    callers: callers.map(({ name, perSecond: operationsPerSecond }) => ({ name, operationsPerSecond })),
  };
}

/** Decodes a hot key. `name` is the record key as encoded by `nameOf`, with one character per byte. */
function hotKey({ name, perSecond: operationsPerSecond }: HotName): HotKey {
  return { key: splitRecordKey(Buffer.from(name, 'latin1')), operationsPerSecond };
}
