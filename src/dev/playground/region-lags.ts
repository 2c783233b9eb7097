/**
 * Aggregates the nodes' replication lag by region, and reports when the regions have caught up after a cut.
 */

import type { RegionStatus } from '../../gen/kindred/v1/topology.ts';
import { durationMsOf } from '../../toolkit/output/duration-text.ts';
import type { SessionContext } from '../session-context.ts';
import type { RegionsState } from './playground-state.ts';

export class RegionLags {
  readonly #parts: SessionContext;
  /**
   * For each node, the time up to which the node has received the other regions' writes. The time is infinite
   * if the node shares no keys with other regions.
   */
  readonly #provenMs = new Map<string, number>();
  /** The time of the last heal for which the timeline has reported that the regions caught up. */
  #reportedMs: number | undefined;

  constructor(parts: SessionContext) {
    this.#parts = parts;
  }

  get state(): RegionsState | undefined {
    const { cuts, regions } = this.#parts;
    const ids = cuts.sides().flat();
    const names = regions.names.filter((name) => ids.some((id) => regions.of(id) === name));
    if (names.length < 2) return undefined;
    const list = names.sort().map((name) => {
      const lagMs = performance.now() - this.#provenFor((id) => regions.of(id) === name);
      return { name, lagMs: Number.isFinite(lagMs) ? Math.round(lagMs) : undefined };
    });
    return { list, delayMs: regions.delayMs, cuts: cuts.descriptions };
  }

  /**
   * Records a node's lag. `askedMs` is the time at which the poll was sent. The node measured its lag after
   * that time, so the resulting bound is conservative.
   */
  record(node: string, { region, lags }: RegionStatus, askedMs: number): void {
    const remote = lags.filter(({ fromRegion }) => fromRegion !== region);
    this.#provenMs.set(node, askedMs - Math.max(...remote.map(({ lag }) => durationMsOf(lag) ?? Infinity)));
    const { cuts, regions, timeline } = this.#parts;
    const { healedMs } = cuts;
    if (regions.names.length < 2 || healedMs === undefined || healedMs === this.#reportedMs) return;
    if (cuts.sides().length > 1 || this.#provenFor(() => true) < healedMs) return;
    this.#reportedMs = healedMs;
    timeline.add('caught-up', 'The regions have caught up with each other');
  }

  #provenFor(matches: (id: string) => boolean): number {
    const ids = this.#parts.cuts.servingSides.flat().filter(matches);
    return Math.min(...ids.map((id) => this.#provenMs.get(id) ?? -Infinity));
  }
}
