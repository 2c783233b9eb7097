/**
 * Gives the disks the sizes in a plan, and checks `disk-never-fills`: a node keeps enough of its reserve that none of its own writes
 * fails for lack of space, which would stop the node.
 */

import type { Violation } from '../../checkers/history.ts';
import type { CapacityPlan } from '../plan/seed-plan.ts';
import type { DiskCapacity } from './disk-capacity.ts';
import type { SimulatedDisk } from './simulated-disk.ts';

/** Production has a write buffer of at most 64 MiB for a reserve of at least 512 MiB. */
const buffersPerReserve = 8;
/** A node counts overwrites as new data until its next measurement, and needs a margin to recover. */
const mayBeLowFactor = 1.5;
const largeBytes = 2 ** 30;

export class SpaceObserver {
  readonly violations: Violation[] = [];
  /** The smallest share of its reserve that any disk had free. */
  reserveShareMin: number = Number.POSITIVE_INFINITY;
  readonly #plan: CapacityPlan;
  readonly #nowMs: () => number;
  readonly #capacities = new Map<string, DiskCapacity>();
  /** When each node may last have considered its disk low. */
  readonly #lowMs = new Map<string, number>();

  constructor(plan: CapacityPlan, disks: ReadonlyMap<string, SimulatedDisk>, nowMs: () => number) {
    this.#plan = plan;
    this.#nowMs = nowMs;
    for (const [node, disk] of disks) {
      const writeBufferBytes = plan.reserveBytes / buffersPerReserve;
      const onOverflow = (problem: string): void => this.#overflowed(node, problem);
      this.#capacities.set(node, disk.limit({ bytes: largeBytes, writeBufferBytes, onOverflow }));
      disk.onStored(() => this.#measure(node));
    }
  }

  /** Returns the nodes that may have rejected data at any time since `sinceMs`. */
  lowSince(sinceMs: number): readonly string[] {
    for (const node of this.#capacities.keys()) this.#measure(node);
    return [...this.#lowMs].filter(([, atMs]) => atMs >= sinceMs).map(([node]) => node);
  }

  /** Leaves each disk only its planned free space. */
  shrink(): void {
    for (const [node, capacity] of this.#capacities) {
      const freeBytes = this.#plan.freeBytes[node] ?? largeBytes;
      capacity.bytes = capacity.usedBytes - capacity.reusableBytes + freeBytes;
    }
  }

  /** Enlarges every disk, as an operator would. */
  makeRoom(): void {
    for (const [node, capacity] of this.#capacities) {
      this.#measure(node);
      capacity.bytes = largeBytes;
    }
  }

  #measure(node: string): void {
    const { freeBytes, reusableBytes } = this.#capacities.get(node) as DiskCapacity;
    const share = (freeBytes + reusableBytes) / this.#plan.reserveBytes;
    this.reserveShareMin = Math.min(this.reserveShareMin, share);
    if (share < mayBeLowFactor) this.#lowMs.set(node, this.#nowMs());
  }

  #overflowed(node: string, problem: string): void {
    const name = `${node} used up its disk`;
    if (this.violations.some(({ message }) => message.startsWith(name))) return;
    const place = { bucket: '', key: '', attempts: [], atMs: this.#nowMs() };
    this.violations.push({ ...place, checker: 'disk-never-fills', message: `${name}: ${problem}` });
  }
}
