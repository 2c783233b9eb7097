/**
 * Consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam 2016), extended to N replicas and zones. Each partition
 * walks the ring clockwise and takes the first N nodes with spare capacity, in distinct zones if possible. A node's capacity is its
 * fair share multiplied by (1 + e).
 *
 * In the paper, each item has a single copy, which always fits somewhere. With N replicas, the only spare capacity may be on nodes
 * or in zones that the partition already uses. The partition then overloads a node, and a final pass moves the surplus along a
 * chain of exchanges (x gives a partition to y, and y gives another to z, which has room).
 *
 * Such a chain always exists, and the shortest one preserves the placement rules, so no node ends up over capacity. The proof
 * relies on two facts: a partition's valid replica sets are the bases of a matroid, and the fair shares are a fractional solution.
 */

import { assert } from '../assert.ts';
import { fairShares } from './fair-share.ts';
import type { LayoutMember } from './layout.ts';
import { firstAtOrAfter, type Ring } from './ring.ts';

/**
 * The parameter e, which is the fraction by which a node's load may exceed its fair share. A smaller value gives a better balance,
 * but moves more partitions on membership changes (see docs/internals/placement.md). It must not change during a cluster's
 * lifetime.
 */
export const loadSlack = 0.05;

/**
 * Absorbs floating-point error, which depends on member order: 1.05 x 1,024 / 4.2 may yield 256.00000000000006, which must not
 * round up to 257. The tolerance is far larger than that error and far smaller than `loadSlack`, so no bound falls below the fair
 * share.
 */
const roundingTolerance = 1e-9;

/** Returns the maximum number of partitions for each member, in the order of `members`. */
export function loadBounds(
  members: readonly LayoutMember[],
  partitions: number,
  copies: number,
): Uint32Array {
  const shares = fairShares(members, partitions, copies);
  const factor = (1 + loadSlack) * (1 - roundingTolerance);
  return Uint32Array.from(shares, (share) => Math.min(partitions, Math.ceil(factor * share)));
}

/**
 * Returns `copies` replicas per partition, as indexes into `members`. `members` must be the list that the ring was built from, in
 * the same order.
 */
export function assignReplicas(
  members: readonly LayoutMember[],
  ring: Ring,
  partitions: number,
  copies: number,
): Uint16Array {
  const assignment = new Assignment(members, ring, partitions, copies);
  // By the time the last partitions are placed, their nearest nodes are full. Placing partitions in bit-reversed order spreads
  // those last partitions evenly over the ring, instead of clustering them at its end.
  const bits = 31 - Math.clz32(partitions);
  for (let turn = 0; turn < partitions; turn++) assignment.place(reverseBits(turn, bits));
  assignment.passSurplusOn();
  return assignment.replicas;
}

/** Returns the high 32 bits of the partition's first token. The low bits are 0. */
export function partitionStart(partition: number, partitionCount: number): number {
  return partition * (2 ** 32 / partitionCount);
}

class Assignment {
  readonly replicas: Uint16Array;
  readonly #ring: Ring;
  /** Skip pointers: for each ring position, a later position such that all nodes in between are full. */
  readonly #next: Uint32Array;
  readonly #copies: number;
  readonly #partitions: number;
  readonly #shares: Float64Array;
  readonly #bounds: Uint32Array;
  readonly #loads: Uint32Array;
  readonly #zoneOf: Uint16Array;
  /** The number of zones that each partition must span. */
  readonly #zonesNeeded: number;

  constructor(members: readonly LayoutMember[], ring: Ring, partitions: number, copies: number) {
    this.replicas = new Uint16Array(partitions * copies);
    this.#ring = ring;
    this.#next = Uint32Array.from({ length: ring.size }, (_, position) => (position + 1) % ring.size);
    this.#copies = copies;
    this.#partitions = partitions;
    this.#shares = fairShares(members, partitions, copies);
    this.#bounds = loadBounds(members, partitions, copies);
    this.#loads = new Uint32Array(members.length);
    const zones = new Map<string, number>();
    this.#zoneOf = Uint16Array.from(members, ({ zone }) => {
      const index = zones.get(zone) ?? zones.size;
      zones.set(zone, index);
      return index;
    });
    this.#zonesNeeded = Math.min(copies, zones.size);
  }

  place(partition: number): void {
    const ring = this.#ring;
    const first = partition * this.#copies;
    const start = firstAtOrAfter(ring, partitionStart(partition, this.#partitions));
    let chosen = 0;
    for (const { goal, newZone } of [
      { goal: this.#zonesNeeded, newZone: true },
      { goal: this.#copies, newZone: false },
    ]) {
      const fits = (node: number): boolean => {
        for (let slot = first; slot < first + chosen; slot++) {
          const replica = this.replicas[slot] as number;
          if (replica === node || (newZone && this.#zoneOf[replica] === this.#zoneOf[node])) return false;
        }
        return true;
      };
      let position = start;
      let walked = 0;
      let rejected = 0;
      while (chosen < goal) {
        const withRoom = this.#nextWithRoom(position);
        walked += withRoom >= position ? withRoom - position : withRoom - position + ring.size;
        if (walked >= ring.size) break;
        const node = ring.memberIndex[withRoom] as number;
        if (fits(node)) this.#take(first + chosen++, node);
        // After many rejections, check once whether any suitable node exists, to avoid walking the whole ring for nothing.
        else if (++rejected === this.#loads.length && !this.#anyHasRoom(fits)) break;
        position = withRoom + 1 === ring.size ? 0 : withRoom + 1;
        walked++;
      }
      while (chosen < goal) {
        const node = this.#leastFull(fits);
        this.#take(first + chosen++, node);
      }
    }
  }

  /**
   * Returns the next position whose node has room. Full nodes stay full, so this uses path compression, as in union-find. That
   * matters near the end, when almost all nodes are full.
   */
  #nextWithRoom(from: number): number {
    const { memberIndex } = this.#ring;
    let position = from;
    // This terminates because the bounds add up to at least the total number of copies.
    while (!this.#hasRoom(memberIndex[position] as number)) {
      const next = this.#next[position] as number;
      if (!this.#hasRoom(memberIndex[next] as number)) this.#next[position] = this.#next[next] as number;
      position = this.#next[position] as number;
    }
    return position;
  }

  /** Brings every node's load within its bound. */
  passSurplusOn(): void {
    // Most excess partitions can move directly to a node with room, so try that before searching for multistep moves.
    for (let slot = 0; slot < this.replicas.length; slot++) {
      const source = this.replicas[slot] as number;
      if (!this.#hasSurplus(source)) continue;
      for (let node = 0; node < this.#loads.length; node++) {
        if (!this.#hasRoom(node) || !this.#mayReplace(slot, node)) continue;
        this.replicas[slot] = node;
        this.#moveOne(source, node);
        break;
      }
    }
    for (let node = 0; node < this.#loads.length; node++) {
      while (this.#hasSurplus(node) && this.#passOneOn(node));
    }
  }

  /** Moves one unit of load from `source` to a node with room. Breadth-first search finds the shortest chain of moves. */
  #passOneOn(source: number): boolean {
    const unseen = new Set(this.#loads.keys());
    unseen.delete(source);
    // For each node in a chain, the slot that it would take over from the previous node.
    const slotOf = new Int32Array(this.#loads.length).fill(-1);
    let frontier = new Set([source]);
    while (frontier.size > 0 && unseen.size > 0) {
      const next = new Set<number>();
      for (let slot = 0; slot < this.replicas.length && unseen.size > 0; slot++) {
        if (!frontier.has(this.replicas[slot] as number)) continue;
        for (const node of unseen) {
          if (!this.#mayReplace(slot, node)) continue;
          slotOf[node] = slot;
          if (this.#hasRoom(node)) {
            this.#exchangeAlong(slotOf, source, node);
            return true;
          }
          unseen.delete(node);
          next.add(node);
        }
      }
      frontier = next;
    }
    return false;
  }

  #exchangeAlong(slotOf: Int32Array, source: number, target: number): void {
    let node = target;
    while (node !== source) {
      const slot = slotOf[node] as number;
      const giver = this.replicas[slot] as number;
      this.replicas[slot] = node;
      node = giver;
    }
    this.#moveOne(source, target);
  }

  #moveOne(source: number, target: number): void {
    this.#loads[source] = (this.#loads[source] as number) - 1;
    this.#loads[target] = (this.#loads[target] as number) + 1;
  }

  /** Returns true if `node` can replace the replica in `slot` without violating the placement rules. */
  #mayReplace(slot: number, node: number): boolean {
    const first = slot - (slot % this.#copies);
    const end = first + this.#copies;
    const zone = this.#zoneOf[node];
    let zones = 1;
    for (let other = first; other < end; other++) {
      if (this.replicas[other] === node) return false;
      if (other === slot) continue;
      const otherZone = this.#zoneOf[this.replicas[other] as number];
      let isNew = otherZone !== zone;
      for (let earlier = first; isNew && earlier < other; earlier++) {
        if (earlier !== slot) isNew = otherZone !== this.#zoneOf[this.replicas[earlier] as number];
      }
      if (isNew) zones++;
    }
    return zones === this.#zonesNeeded;
  }

  #leastFull(fits: (node: number) => boolean): number {
    let best = -1;
    let bestFullness = Number.POSITIVE_INFINITY;
    for (let node = 0; node < this.#loads.length; node++) {
      const fullness = (this.#loads[node] as number) / (this.#shares[node] as number);
      if (fullness < bestFullness && fits(node)) {
        best = node;
        bestFullness = fullness;
      }
    }
    assert(best >= 0, 'there are enough members and zones for every replica');
    return best;
  }

  #anyHasRoom(fits: (node: number) => boolean): boolean {
    for (let node = 0; node < this.#loads.length; node++) if (this.#hasRoom(node) && fits(node)) return true;
    return false;
  }

  #hasSurplus(node: number): boolean {
    return (this.#loads[node] as number) > (this.#bounds[node] as number);
  }

  #hasRoom(node: number): boolean {
    return (this.#loads[node] as number) < (this.#bounds[node] as number);
  }

  #take(slot: number, node: number): void {
    this.replicas[slot] = node;
    this.#loads[node] = (this.#loads[node] as number) + 1;
  }
}

function reverseBits(value: number, bits: number): number {
  let reversed = 0;
  for (let bit = 0; bit < bits; bit++) reversed = (reversed << 1) | ((value >>> bit) & 1);
  return reversed;
}
