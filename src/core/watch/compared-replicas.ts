/**
 * The results of anti-entropy exchanges that watches rely on. A successful exchange establishes two facts:
 *
 * - This node has everything that the peer held at the start, so a reader of the local log has seen all of it by `endedAt`.
 * - The peer has every change that was in the local log at the start.
 */

import type { NodeId } from '../identity.ts';
import type { LogPlace } from './resume-point.ts';

/** A successful exchange under one cluster map. `heldTo` and `endedAt` are positions in the local log. */
export interface ComparedReplica {
  readonly node: NodeId;
  /** The wall clock time before the first request. Undefined if this node did not receive everything that the peer held. */
  readonly begunAtMicros: number | undefined;
  /** All changes up to this position were on the local disk before the first request. Undefined if unknown. */
  readonly heldTo: number | undefined;
  /** The end of the log when the exchange finished. */
  readonly endedAt: number;
  /** The last log position on the peer's disk before the first hash was read. Undefined if the peer kept no log. */
  readonly place: Pick<LogPlace, 'log' | 'position'> | undefined;
}

/** The number of exchanges remembered per node, for readers that lag behind. */
const keptMax = 8;

export class ComparedReplicas {
  /** Oldest first. */
  readonly #ended = new Map<NodeId, ComparedReplica[]>();

  add(ended: ComparedReplica): void {
    const kept = this.#ended.get(ended.node) ?? [];
    kept.push(ended);
    if (kept.length > keptMax) kept.shift();
    this.#ended.set(ended.node, kept);
  }

  /** Returns true if the node holds all changes up to this position. */
  holds(node: NodeId, position: number): boolean {
    return this.#ended.get(node)?.some(({ heldTo = -1 }) => heldTo >= position) === true;
  }

  /** Returns each node's log position, where known, up to which a reader at local `position` has seen everything. */
  placesAt(nodes: Iterable<NodeId>, position: number): readonly LogPlace[] {
    const places: LogPlace[] = [];
    for (const node of nodes) {
      const ended = this.#ended
        .get(node)
        ?.findLast(({ endedAt, place }) => endedAt <= position && place !== undefined);
      if (ended?.place !== undefined) places.push({ node, ...ended.place });
    }
    return places;
  }

  /** Returns the time (Unix microseconds), if known, up to which a reader at `position` has all of these nodes' data. */
  knownUntil(nodes: Iterable<NodeId>, position: number): number | undefined {
    let until: number | undefined;
    for (const node of nodes) {
      const begunAtMicros = this.#ended
        .get(node)
        ?.findLast((ended) => ended.endedAt <= position && ended.begunAtMicros !== undefined)?.begunAtMicros;
      if (begunAtMicros === undefined) return undefined;
      if (until === undefined || begunAtMicros < until) until = begunAtMicros;
    }
    return until;
  }
}
