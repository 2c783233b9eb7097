/** Sends a hint that a membership change waits for to the key's other old and new replicas, if a full disk blocks its replay. */

import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import type { Hint, HintStore } from '../../storage/stores/hint-store.ts';
import { afterBypass, type HintDelivery, hintReceivers, lostTargets } from '../core/hint.ts';

export interface FullDiskBypassDependencies extends Pick<NodeContext, 'env' | 'metrics' | 'layout'> {
  readonly hints: Pick<HintStore, 'get' | 'remove'>;
  readonly throttle: Throttle;
  /** Sends the hint to `replicas`, and returns the result for each. */
  readonly deliver: (
    target: NodeId,
    hint: Hint,
    replicas: readonly NodeId[],
  ) => Promise<readonly HintDelivery[]>;
}

/** How long a node counts as full after it had no space for a hint. */
const fullMs = 10_000;

export class FullDiskBypass {
  readonly #deps: FullDiskBypassDependencies;
  readonly #fullUntilMs = new Map<NodeId, number>();

  constructor(dependencies: FullDiskBypassDependencies) {
    this.#deps = dependencies;
  }

  /** Records that the node had no space for a hint. */
  foundFull(node: NodeId): void {
    this.#fullUntilMs.set(node, this.#deps.env.clock.monotonicMs() + fullMs);
  }

  /** Returns true if the membership change no longer has to wait for the hint. See `afterBypass`. Rejects with EngineError. */
  async send(target: NodeId, recordKey: Uint8Array, mayStay: boolean): Promise<boolean> {
    const { hints, layout, throttle, metrics, deliver } = this.#deps;
    if (!this.#isBlocked(target, recordKey)) return false;
    await throttle.take(1, hints.get(target, recordKey)?.record.length ?? 0);
    // The hint or its bucket may have been removed during the wait.
    const [hint, owners] = [hints.get(target, recordKey), layout.ownersOfKey(recordKey)];
    if (hint === undefined || owners === undefined) return true;
    const skipped = [target, ...lostTargets(layout.map, layout.self.id)];
    const sentTo = [...owners.replicas, ...owners.learners].filter((node) => !skipped.includes(node));
    const deliveries = await deliver(target, { ...hint, recordKey }, sentTo);
    const confirmed = sentTo.filter((_, index) => deliveries[index] === 'confirmed');
    const next = afterBypass({ target, owners, confirmed, mayStay });
    if (next !== 'remove') return next === 'keep';
    // The hint isn't removed if a newer write was merged into it.
    if (!(await hints.remove(target, recordKey, hint.record))) return false;
    metrics.hintsReplayed(target).add();
    return true;
  }

  /** A full target also blocks the hints whose keys have moved to other nodes, because its replay ends at the first rejection. */
  #isBlocked(target: NodeId, recordKey: Uint8Array): boolean {
    const { env, layout } = this.#deps;
    const isFull = (node: NodeId): boolean => env.clock.monotonicMs() < (this.#fullUntilMs.get(node) ?? 0);
    if (isFull(target)) return true;
    const owners = layout.ownersOfKey(recordKey);
    const receivers =
      owners === undefined ? [] : hintReceivers(owners, lostTargets(layout.map, layout.self.id));
    return !receivers.includes(target) && receivers.some(isFull);
  }
}
