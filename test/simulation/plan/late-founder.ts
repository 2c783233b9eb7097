/** In a quarter of the plans, the cluster is founded without one of its members, which starts late or never. */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { isForgetful } from './check-plan.ts';
import type { SeedPlan } from './seed-plan.ts';

const lateStream = 0x1_0000_0000 * 0x6c66;
/** A founder that is down this long starts only after the clients have finished, or never if its machine is lost. */
const wholeRunMs = 1_000_000;

export function withLateFounder(plan: SeedPlan): SeedPlan {
  const { seed, nodes, faults, regions, reconfiguration, users } = plan;
  const random = new SeededRandom(seed + lateStream);
  if (!random.percent(25) || regions !== undefined) return plan;
  const founders = nodes.filter((node) => reconfiguration?.joining.includes(node) !== true);
  // A late founder has an empty disk, and a plan may lose only one disk. If it already loses one, that node is the late founder.
  const victim = faults.find(isForgetful);
  const isLost = victim?.kind === 'loss';
  const absent = users?.reclaiming && founders.find((node) => !users.reclaiming?.includes(node));
  const node = victim?.node ?? absent ?? random.pick(founders);
  if (!founders.includes(node)) return plan;
  // Membership changes wait for the late founder, and so does the cleanup of expired values on that node.
  const mayStayAway = reconfiguration === undefined && users?.reclaiming?.includes(node) !== true;
  const downMs = isLost || (mayStayAway && random.percent(50)) ? wholeRunMs : random.between(0, 5_000);
  const id = Math.max(0, ...faults.map((fault) => fault.id)) + 1;
  return { ...plan, faults: [{ id, atMs: 0, kind: 'late-founder', node, downMs }, ...faults] };
}
