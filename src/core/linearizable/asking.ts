/**
 * A leader's work is written as generators. They yield what to ask the owners, and go on with the answers. They wait for nothing
 * else, so the code between two `yield`s runs without interruption. The store runs them, and so does the model
 * (`test/model/consensus`).
 */

import type { LinearizableRecord } from './linearizable-record.ts';
import { allOwners, isMajority, meetsMajorities, type OwnerGroups } from './owner-groups.ts';
import type { ShownState } from './shown-state.ts';

/** Told to all owners at once, this node's own store first. */
export type OwnersCall =
  /** What do you hold of the key? */
  | { readonly kind: 'read' }
  /** Have you promised a greater round? */
  | { readonly kind: 'confirm' }
  /** What do all of you hold? */
  | { readonly kind: 'compare' }
  | {
      readonly kind: 'write';
      readonly record: LinearizableRecord;
      /** The damage that an owner had told before the record was written. */
      readonly mends: ReportedCorruption | undefined;
    }
  /** Forget this deletion. */
  | { readonly kind: 'remove'; readonly record: LinearizableRecord }
  | { readonly kind: 'raise-floor'; readonly floor: number }
  /** Asks nobody, and waits until a write of the key with this stamp or a greater one has ended. */
  | { readonly kind: 'wait'; readonly stamp: number };

/** See `HeldRecord`. */
export interface ReportedCorruption {
  readonly owner: number;
  readonly damage: number;
}

/**
 * Goes on with what the owners have shown as soon as `hasEnough` says so; that is nothing unless they were asked for it. Goes on
 * with `undefined` if that takes too long, or if the leader's round has ended meanwhile.
 */
export type Asking<Result> = Generator<OwnersCall, Result, readonly ShownState[] | undefined>;

/**
 * Whether there are enough answers. `has`: whether an owner has done what it was asked. For `confirm`, an owner with a damaged
 * record counts as well.
 */
export function hasEnough(
  kind: Exclude<OwnersCall['kind'], 'wait'>,
  groups: OwnerGroups,
  has: (owner: number) => boolean,
): boolean {
  switch (kind) {
    case 'read':
    case 'confirm':
      return meetsMajorities(groups, has);
    case 'write':
    case 'raise-floor':
      return isMajority(groups, has);
    case 'compare':
    case 'remove':
      return allOwners(groups).every(has);
  }
}
