/**
 * The results of anti-entropy exchanges that watches rely on. A successful exchange establishes two facts:
 *
 * - This node has all the data that the peer held when the exchange began. A reader of the local log has seen it all by `endedAt`.
 * - The peer has every change that was in the local log when the exchange began.
 */

import type { NodeId } from '../identity.ts';
import type { LogPlace } from './resume-point.ts';

/** A successful exchange under one cluster map. `heldTo` and `endedAt` are positions in the local log. */
export interface ComparedReplica {
  readonly node: NodeId;
  /** The wall clock time at which the exchange began. Undefined if this node did not receive everything that the peer held. */
  readonly begunAtMicros: number | undefined;
  /** The position up to which all changes were on the local disk when the exchange began. Undefined if unknown. */
  readonly heldTo: number | undefined;
  /** The end of the log when the exchange finished. */
  readonly endedAt: number;
  /** The position up to which the peer's log was on its disk before the first hash was read. Undefined if the peer had no log. */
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

  /** For each node, returns the position in its log up to which a reader at the local `position` has seen all changes, if known. */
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

  /**
   * Returns a time (Unix microseconds) such that a reader at `position` has seen all the data that these nodes held then, if known.
   */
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
