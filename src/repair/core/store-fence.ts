/**
 * Fences keep rolled-back stores out of the cluster. A replica removes a tombstone only after an anti-entropy exchange with every
 * other replica. It first records each peer's watermark from that exchange as a fence. A store that later connects with a lower
 * watermark may still hold the deleted value, so the store is rejected and must rejoin empty.
 *
 * There are no false positives: a store reports a watermark only once it's durable, and the watermark never decreases.
 */

import type { NodeId } from '../../core/identity.ts';
import { type HandshakeStore, isSameProcess } from '../../core/store-process.ts';
import type { Fence } from '../../storage/core/stored-exchanges.ts';

/** A fence, and the node that the fenced store belongs to or once belonged to. */
export interface FencedStore extends Fence {
  readonly node: NodeId;
}

export function stricterFence(one: Fence | undefined, other: Fence): Fence {
  return one === undefined || other.mark > one.mark ? other : one;
}

const completeMark = Number.MAX_SAFE_INTEGER;

/**
 * Returns a fence that no watermark can pass. It permanently rejects a replaced store, and is set as soon as tombstone collection
 * relies on an exchange with the replacement.
 */
export function completeFence(replicaId: number): Fence {
  return { process: { replicaId, generation: 0, openedAtMark: 0 }, mark: completeMark };
}

/** Returns the strictest of the fences, ignoring those created by `completeFence`. */
export function newestOpenFence(fences: Iterable<Fence | undefined>): Fence | undefined {
  let newest: Fence | undefined;
  for (const fence of fences) {
    if (fence !== undefined && fence.mark < completeMark) newest = stricterFence(newest, fence);
  }
  return newest;
}

/**
 * Returns true if the connecting store has been rolled back to a point before an exchange that tombstone collection relied on.
 *
 * `ofNode` is the newest fence for any of the connecting node's stores. It detects an old disk that was replaced and later
 * reinstalled, even if that disk has no fence of its own. This works because watermarks are based on the node's wall clock, so the
 * old disk has a lower watermark than its replacement. A store with no watermark is new and empty.
 */
export function isOutdated(
  store: HandshakeStore,
  fenceOf: (replicaId: number) => Fence | undefined,
  ofNode: Fence | undefined,
): boolean {
  if (ofNode !== undefined && store.replicaId !== ofNode.process.replicaId) {
    const hasFormer = store.formerReplicaId !== 0;
    const mark = hasFormer ? store.formerMark : store.openedAtMark;
    if ((hasFormer || mark !== 0) && mark < ofNode.mark) return true;
  }
  const own = fenceOf(store.replicaId);
  if (own !== undefined && !isSameProcess(own.process, store) && store.openedAtMark < own.mark) return true;
  // If the store's current ID has a fence, skip its former ID, which was checked before that fence was set.
  if (store.formerReplicaId === 0 || own !== undefined) return false;
  const former = fenceOf(store.formerReplicaId);
  return former !== undefined && store.formerMark < former.mark;
}
