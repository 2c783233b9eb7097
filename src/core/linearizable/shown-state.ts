/** What several owners show of a key, taken together. */

import { absentSince, type LinearizableRecord } from './linearizable-record.ts';
import { isMajority, type OwnerGroups } from './owner-groups.ts';

/** What one owner shows. */
export interface ShownState {
  readonly owner: number;
  /** Of its record. 0: it has none. */
  readonly stamp: number;
  /** Of the partition: see `absentSince`. */
  readonly floor: number;
  /** `undefined`: there is none, or only its stamp was asked for. */
  readonly record: LinearizableRecord | undefined;
}

export interface NewestState {
  /** The greatest stamp that was shown. */
  readonly stamp: number;
  readonly floor: number;
  /** Whether a majority holds the record with that stamp. Then it is the key's state, and any node may answer with it. */
  readonly isLinearizable: boolean;
}

export function newestOf(groups: OwnerGroups, shown: readonly ShownState[]): NewestState {
  let stamp = 0;
  for (const state of shown) if (state.stamp > stamp) stamp = state.stamp;
  const holds = (owner: number): boolean =>
    shown.some((state) => state.owner === owner && state.stamp === stamp);
  return { stamp, floor: floorOf(shown), isLinearizable: isMajority(groups, holds) };
}

/** The state with this stamp. `undefined`: nobody has shown more than its stamp. */
export function stateOf(
  { stamp, floor }: Pick<NewestState, 'stamp' | 'floor'>,
  shown: readonly ShownState[],
): LinearizableRecord | undefined {
  if (stamp === 0) return absentSince(floor);
  return shown.find((state) => state.stamp === stamp && state.record !== undefined)?.record;
}

/** The greatest floor that was shown. */
export function floorOf(shown: readonly ShownState[]): number {
  let greatest = 0;
  for (const { floor } of shown) if (floor > greatest) greatest = floor;
  return greatest;
}
