/** Interprets InspectKey responses, and remembers the versions that the replicas have since dropped. */

import type { InspectKeyResponse, ReplicaView } from '../../gen/kindred/v1/diagnostic_pb.ts';
import type { Version } from '../../gen/kindred/v1/types_pb.ts';
import { microsOf, previewOf } from '../../text/versions.ts';
import { covers, type Dot, dotId, type NodeNames, storeOf } from './clocks.ts';

export interface SeenWrite {
  readonly dot: Dot;
  readonly clock: readonly Dot[];
  readonly preview: string;
  readonly writtenAt: number;
}

export interface Inspection {
  readonly response: InspectKeyResponse;
  /** False if the response omits the data of the values. */
  readonly hasData: boolean;
  readonly names: NodeNames;
  /** The versions in this response, and the latest versions of earlier responses, from oldest to newest. */
  readonly writes: readonly SeenWrite[];
}

const rememberedMax = 10;

export function idOf({ dot }: Version): string {
  return dot === undefined ? 'crdt' : dotId(dot);
}

export function inspectionOf(
  response: InspectKeyResponse,
  hasData: boolean,
  earlier?: Inspection,
): Inspection {
  const names = new Map(earlier?.names);
  const dropped = new Map(earlier?.writes.map((write) => [dotId(write.dot), write]));
  const stored = new Map<string, SeenWrite>();
  for (const { nodeId, replicaId, versions } of response.replicas) {
    if (replicaId !== undefined) names.set(storeOf(replicaId), nodeId);
    for (const version of versions) {
      const id = idOf(version);
      if (version.dot === undefined || stored.has(id)) continue;
      stored.set(id, {
        dot: version.dot,
        // Compaction removes entries from a version's clock, so the first copy is the most complete.
        clock: dropped.get(id)?.clock ?? version.clock?.entries ?? [],
        preview: previewOf(version, hasData),
        writtenAt: microsOf(version.writtenAt),
      });
      dropped.delete(id);
    }
  }
  const writes = [...[...dropped.values()].slice(-rememberedMax), ...stored.values()];
  return { response, hasData, names, writes: writes.sort((a, b) => a.writtenAt - b.writtenAt) };
}

/** Changes whenever the response does, whether or not it includes data. A dot identifies its value. */
export function fingerprintOf({ explanation, replicas }: InspectKeyResponse): string {
  const views = replicas.map(({ nodeId, state, error, damaged, contextText, versions, replicaId }) => [
    [nodeId, state, error?.code, damaged, contextText, String(replicaId)],
    versions.map((version) => [idOf(version), version.body.case, microsOf(version.writtenAt)]),
  ]);
  return JSON.stringify([explanation, views]);
}

/** Returns a clock that covers every write that a responding replica has seen. It can have several entries for an epoch. */
export function seenByAny({ replicas }: InspectKeyResponse): Dot[] {
  return replicas.flatMap(({ clock }) => clock?.entries ?? []);
}

export type ReplicaStatus = 'current' | 'stale' | 'missing' | 'empty' | 'corrupt' | 'unreachable';

export function statusOf(view: ReplicaView, response: InspectKeyResponse): ReplicaStatus {
  if (view.error !== undefined) return 'unreachable';
  if (view.damaged) return 'corrupt';
  const { clock, versions } = view;
  if (clock === undefined) return response.replicas.some((other) => other.clock) ? 'missing' : 'empty';
  const hasSeenAll = seenByAny(response).every((entry) => covers(clock.entries, entry));
  return hasSeenAll && versions.map(idOf).join() === response.merged.map(idOf).join() ? 'current' : 'stale';
}
