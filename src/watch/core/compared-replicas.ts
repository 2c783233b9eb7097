/**
 * Remembers the results of anti-entropy exchanges for use by watches. After a successful exchange, this node has all the data that the
 * peer held when the exchange began. The local log records that data at or before `endedAt`.
 */

import type { NodeId } from '../../core/identity.ts';
import type { LogPlace } from './resume-point.ts';

/** A successful exchange under one cluster map. */
export interface ComparedReplica {
  readonly node: NodeId;
  /** The wall clock time at which the exchange began. */
  readonly begunAtMicros: number;
  /** The local log's end position when the exchange finished. */
  readonly endedAt: number;
  /**
   * A position in the peer's log. All changes up to this position were on the peer's disk before the exchange read its first hash.
   * Undefined if the peer had no log.
   */
  readonly place: Pick<LogPlace, 'log' | 'position'> | undefined;
}

/** The number of exchanges to keep per node. Older exchanges are still useful to readers that lag behind. */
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

  /**
   * Translates a `position` in the local log into a position in each node's log, where one is known. A reader that has reached
   * `position` has also seen every change up to the returned positions.
   */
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
   * Returns a time in Unix microseconds, or `undefined` if unknown. A reader at `position` has seen all the data that `nodes` held
   * at that time.
   */
  knownUntil(nodes: Iterable<NodeId>, position: number): number | undefined {
    let until: number | undefined;
    for (const node of nodes) {
      const begunAtMicros = this.#ended
        .get(node)
        ?.findLast(({ endedAt }) => endedAt <= position)?.begunAtMicros;
      if (begunAtMicros === undefined) return undefined;
      if (until === undefined || begunAtMicros < until) until = begunAtMicros;
    }
    return until;
  }
}
