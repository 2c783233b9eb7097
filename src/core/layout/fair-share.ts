/**
 * Divides partitions among members by weight, within the placement rules. A node holds at most one copy of each partition. If there
 * are at least as many zones as copies, each zone holds at most one copy. Otherwise each zone holds at least one.
 */

import type { LayoutMember } from './layout.ts';

/** Returns each member's ideal number of partitions, in the order of `members`. The sum is `partitions` x `copies`. */
export function fairShares(
  members: readonly LayoutMember[],
  partitions: number,
  copies: number,
): Float64Array {
  const shares = new Float64Array(members.length);
  const zones = new Map<string, number[]>();
  for (const [index, member] of members.entries()) {
    const zone = zones.get(member.zone);
    if (zone === undefined) zones.set(member.zone, [index]);
    else zone.push(index);
  }

  // If a zone's weighted share would violate the placement rules, give that zone exactly one copy of each partition and divide the
  // rest among the other zones. Every iteration but the last assigns at least one zone its final share, so the loop terminates.
  let open = [...zones.values()];
  let left = partitions * copies;
  while (open.length > 0) {
    fill(open.flat(), left, partitions, members, shares);
    const sum = (zone: readonly number[]): number =>
      zone.reduce((total, index) => total + (shares[index] as number), 0);
    const enoughZones = zones.size >= copies;
    const unfit = open.filter((zone) => (enoughZones ? sum(zone) > partitions : sum(zone) < partitions));
    if (unfit.length === 0) break;
    for (const zone of unfit) {
      fill(zone, partitions, partitions, members, shares);
      left -= partitions;
    }
    open = open.filter((zone) => !unfit.includes(zone));
  }
  return shares;
}

/** Divides `total` by weight among the members at `indexes`, capping each share at `most`. */
function fill(
  indexes: readonly number[],
  total: number,
  most: number,
  members: readonly LayoutMember[],
  shares: Float64Array,
): void {
  let open = indexes;
  let left = total;
  while (open.length > 0) {
    const weight = open.reduce((sum, index) => sum + (members[index] as LayoutMember).weight, 0);
    const full: number[] = [];
    for (const index of open) {
      const share = (left * (members[index] as LayoutMember).weight) / weight;
      shares[index] = Math.min(share, most);
      if (share >= most) full.push(index);
    }
    if (full.length === 0) return;
    left -= most * full.length;
    open = open.filter((index) => !full.includes(index));
  }
}
