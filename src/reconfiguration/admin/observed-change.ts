/** Remembers the last change that this node has seen, and how long it took. */

import type { Arrangement, ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { hasSameOwners } from '../../core/layout/same-owners.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { ObservedChange } from './administration.ts';

export class ChangeObserver {
  readonly #monotonicMs: () => number;
  #change:
    | { begunMs: number; endedMs: number | undefined; mapNumber: number; wasAborted: boolean }
    | undefined;
  /** Who owned the keys before the change. */
  #before: Arrangement | undefined;

  constructor(layout: Pick<ClusterLayout, 'map' | 'onChange'>, monotonicMs: () => number) {
    this.#monotonicMs = monotonicMs;
    if (layout.map.change !== undefined) this.#begin(layout.map);
    layout.onChange((map, before) => this.#changed(map, before));
  }

  get last(): ObservedChange | undefined {
    const change = this.#change;
    if (change === undefined) return undefined;
    const { begunMs, endedMs, mapNumber, wasAborted } = change;
    const ended = wasAborted ? 'aborted' : 'done';
    return {
      state: endedMs === undefined ? 'running' : ended,
      mapNumber,
      durationMs: (endedMs ?? this.#monotonicMs()) - begunMs,
    };
  }

  #changed(map: ClusterMap, before: ClusterMap): void {
    if (before.change === undefined && map.change !== undefined) this.#begin(before);
    if (this.#change === undefined || this.#change.endedMs !== undefined) return;
    this.#change.mapNumber = map.number;
    if (map.change !== undefined) return;
    this.#change.endedMs = this.#monotonicMs();
    this.#change.wasAborted =
      this.#before !== undefined &&
      hasSameOwners(
        { present: this.#before, change: undefined },
        { present: map.present, change: undefined },
      );
  }

  #begin(before: ClusterMap): void {
    this.#before = ownersIn(before);
    const begunMs = this.#monotonicMs();
    this.#change = { begunMs, endedMs: undefined, mapNumber: before.number, wasAborted: false };
  }
}

/** Who owned the keys before the change. Without a change: who owns them now. */
function ownersIn({ present, change }: ClusterMap): Arrangement {
  return change?.step === 'tidy' ? change.other : present;
}
