/**
 * What a home knows of the other homes of its partitions from comparisons with them, as far as watches need it. A comparison that ended well
 * says two things:
 *
 * - This node has received all that the other one held when the comparison began. Whoever has read this log up to where it stood at the end
 *   knows all of that.
 * - The other node holds all that this log had up to where it stood at the beginning.
 */

import type { NodeId } from '../identity.ts';
import type { LogPlace } from './resume-point.ts';

/** A comparison that ended well, under one cluster map. Positions are of this node's log. */
export interface ComparedReplica {
  readonly node: NodeId;
  /** The wall clock before the first question. `undefined`: this node has not received all that the other one held. */
  readonly begunAtMicros: number | undefined;
  /** All changes up to here were on this node's disk before the first question. `undefined`: not known. */
  readonly heldTo: number | undefined;
  /** The end of the log when the comparison had ended. */
  readonly endedAt: number;
  /** How far the other home's log had come on its disk before the first hash was read. `undefined`: it kept none. */
  readonly place: Pick<LogPlace, 'log' | 'position'> | undefined;
}

/** Comparisons that are remembered of each node, for readers that are behind. */
const keptMax = 8;

export class ComparedReplicas {
  /** By node, the oldest first. */
  readonly #ended = new Map<NodeId, ComparedReplica[]>();

  add(ended: ComparedReplica): void {
    const kept = this.#ended.get(ended.node) ?? [];
    kept.push(ended);
    if (kept.length > keptMax) kept.shift();
    this.#ended.set(ended.node, kept);
  }

  /** Whether the node holds all changes up to this position. */
  holds(node: NodeId, position: number): boolean {
    return this.#ended.get(node)?.some(({ heldTo = -1 }) => heldTo >= position) === true;
  }

  /** A reader at `position` knows all that these nodes held up to there in their own logs. Those of which nothing is known are left out. */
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

  /** A reader at `position` knows all that any of these nodes held at this time, in microseconds since 1970. `undefined`: not known. */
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
