/** Tracks the state and duration of the latest membership change that this node has seen. */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import type { Arrangement, ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { hasSameOwners } from '../../core/layout/same-owners.ts';
import type { Clock } from '../../env/env.ts';
import type { ObservedChange } from './administration.ts';

export class ChangeObserver {
  readonly #layout: Pick<ClusterLayout, 'map'>;
  readonly #clock: Clock;
  /** The change in progress, if any. `before` is the cluster's arrangement before the change began. */
  #running: { readonly begunMs: number; readonly before: Arrangement } | undefined;
  #ended: ObservedChange | undefined;

  constructor(layout: Pick<ClusterLayout, 'map' | 'onChange'>, clock: Clock) {
    this.#layout = layout;
    this.#clock = clock;
    this.#follow(layout.map, layout.map);
    layout.onChange((map, previous) => this.#follow(map, previous));
  }

  get last(): ObservedChange | undefined {
    return this.#running === undefined ? this.#ended : this.#observed('running', this.#running.begunMs);
  }

  #follow(map: ClusterMap, { present, change }: ClusterMap): void {
    if (map.change !== undefined) {
      const before = change?.step === 'cleanup' ? change.other : present;
      this.#running ??= { begunMs: this.#clock.monotonicMs(), before };
    } else if (this.#running !== undefined) {
      const wasAborted = hasSameOwners({ present: this.#running.before, change: undefined }, map);
      this.#ended = this.#observed(wasAborted ? 'aborted' : 'done', this.#running.begunMs);
      this.#running = undefined;
    }
  }

  #observed(state: ObservedChange['state'], begunMs: number): ObservedChange {
    return { state, mapVersion: this.#layout.map.number, durationMs: this.#clock.monotonicMs() - begunMs };
  }
}
