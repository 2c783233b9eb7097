/** Half of the `upgrade` plans start from a cluster that runs the previous release, but has never needed that release's storage format. */

import type { Release } from '../../../tools/releases.ts';
import type { SeedPlan } from './seed-plan.ts';

export interface OldStart {
  /** The release that founds the cluster. Its nodes move to the previous release before the clients start. */
  readonly founder: Release;
  /** The storage format that the cluster has afterward. */
  readonly format: number;
}

const starts: readonly (OldStart | undefined)[] = [
  undefined,
  { founder: '0.1.0', format: 1 },
  undefined,
  { founder: '0.6.0', format: 13 },
];

/** Returns `undefined` if the previous release or this one founds the cluster. */
export function oldStartOf({ profile, seed }: SeedPlan): OldStart | undefined {
  return profile === 'upgrade' ? starts[seed % starts.length] : undefined;
}

export function startsInOldFormat(plan: SeedPlan): boolean {
  return oldStartOf(plan) !== undefined;
}

/**
 * In an old format, the previous release handles a touch by adopting its newest format, or by copying the value if a member is down.
 * The first would end the old format before any node is upgraded, and the checkers reject the second, so such a plan has no touches.
 */
export function withStartingFormat(plan: SeedPlan): SeedPlan {
  if (!startsInOldFormat(plan)) return plan;
  return { ...plan, clients: plan.clients.map((client) => ({ ...client, avoidsTouches: true })) };
}
