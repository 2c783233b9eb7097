/** Adds address changes to the faults of another profile. */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { FaultPlan, OperatorPlan, SeedPlan } from './seed-plan.ts';

/** A separate random stream leaves the rest of each plan unchanged. */
const movingStream = 0x1_0000_0000 * 0x6d76;

/** In `percent` of the seeds, single nodes move, all nodes move, or both. In most, the cluster map changes first. */
export function withMoves(plan: SeedPlan, percent: number): SeedPlan {
  const random = new SeededRandom(plan.seed + movingStream);
  if (!random.percent(percent)) return plan;
  const spanMs = Math.max(8_000, ...plan.faults.map(({ atMs }) => atMs));
  const kind = random.pick(['single', 'all', 'both']);
  // With more than two, every address in a node's configuration could be out of date before the node has learned a new one.
  const singles = Array.from({ length: kind === 'all' ? 0 : random.between(1, 2) }, () =>
    random.pick(plan.nodes),
  );
  let id = Math.max(0, ...plan.faults.map((fault) => fault.id));
  const timing = (): { id: number; atMs: number; downMs: number } => ({
    id: ++id,
    atMs: random.between(1_500, spanMs),
    downMs: random.between(100, 2_000),
  });
  // The same goes for two, if the only other initial member is lost.
  const initial = plan.nodes.length - (plan.reconfiguration?.joining.length ?? 0);
  if (initial <= 3 && plan.faults.some(({ kind }) => kind === 'loss')) singles.splice(1);
  const moves = singles.map(
    (node): FaultPlan => ({ ...timing(), kind: 'move', nodes: [node], updatesAllFiles: false }),
  );
  if (kind !== 'single') moves.push({ ...timing(), kind: 'move', nodes: plan.nodes, updatesAllFiles: true });
  const operator: OperatorPlan = {
    name: 'bucket creator',
    acts: [{ kind: 'create-bucket', name: 'before-moves', atMs: 0 }],
  };
  const faults = [...plan.faults, ...moves].sort((a, b) => a.atMs - b.atMs);
  // At map 1, peers reject a node with other addresses whose new store they have never seen, so those seeds keep their disks.
  if (!faults.some(({ kind }) => kind === 'wipe' || kind === 'restore') && random.percent(25))
    return { ...plan, faults };
  const { joining = [], operators = [] } = plan.reconfiguration ?? {};
  return {
    ...plan,
    faults,
    reconfiguration: { joining, operators: [...operators, operator] },
  };
}
