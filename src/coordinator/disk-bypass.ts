/** Decides when a coordinator works around its own slow disk, and tracks whether that disk lacks writes that it has acknowledged. */

import type { Strength } from '../core/consistency-level.ts';
import type { DiskLevels } from '../core/disk-reserve.ts';
import type { NodeId } from '../core/identity.ts';
import type { DiskLoad } from '../core/slowness.ts';
import { type CoordinatorParts, coordinatorsOf, type Placed } from './replica-client.ts';

export interface DiskBypassDependencies extends Pick<CoordinatorParts, 'self' | 'env' | 'lists' | 'slow'> {
  readonly disk: DiskLoad;
  readonly disks: DiskLevels;
  /** Called for each write that finishes without the local disk. */
  readonly onBypass: () => void;
}

/** The time allowed for the record of a forwarded write to come back to this replica. */
const returnMs = 100;
const none: readonly NodeId[] = [];

export class DiskBypass {
  readonly #deps: DiskBypassDependencies;
  #lastUsedMs: number | undefined;

  constructor(dependencies: DiskBypassDependencies) {
    this.#deps = dependencies;
  }

  /** Returns the replicas in this region that would coordinate a write much faster than this node, best first. */
  fasterReplicas(placed: Placed, strength: Strength): readonly NodeId[] {
    const { self, slow, lists } = this.#deps;
    const ownMs = slow.penaltyMs(self);
    if (ownMs === 0) return none;
    // Leave the usual latency out of the comparison. Only reads measure it, so it may date from the node's start.
    const isFaster = (node: NodeId): boolean =>
      node !== self && slow.penaltyMs(node) < ownMs && !slow.isStalled(node);
    return lists
      .up(coordinatorsOf(placed, strength))
      .filter((node) => placed.regionOf?.(node) === placed.region && isFaster(node));
  }

  /** Records that a write has finished without the local disk. */
  used(): void {
    this.#lastUsedMs = this.#deps.env.clock.monotonicMs();
    this.#deps.onBypass();
  }

  /** True until the disk has caught up with the last write that bypassed it, and while it is too full to take writes. */
  get isBehind(): boolean {
    const { disks, self } = this.#deps;
    if (disks.isAnyLow && disks.of(self) === 'full') return true;
    if (this.#lastUsedMs === undefined) return false;
    const { env, disk } = this.#deps;
    if (env.clock.monotonicMs() - disk.pendingMs > this.#lastUsedMs + returnMs) this.#lastUsedMs = undefined;
    return this.#lastUsedMs !== undefined;
  }
}
