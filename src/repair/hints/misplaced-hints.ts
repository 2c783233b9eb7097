/**
 * Decides when to scan an unavailable target's hints for misplaced hints. A hint is misplaced if its key has moved to other nodes.
 *
 * Keys move only when the cluster map changes. The scans can therefore stop once two conditions are met: no
 * misplaced hint remains, and all writes that started under earlier maps have ended. Scans for a lost member
 * never stop, because the membership change also waits for new hints to be delivered.
 */

import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId } from '../../core/identity.ts';
import { lostTargets } from '../core/hint.ts';

export type MisplacedHintsDependencies = Pick<NodeContext, 'env' | 'layout'>;

/** The scan interval while more misplaced hints may exist. */
const misplacedMs = 30_000;
/** The scan interval for a target that was declared lost. */
const lostMs = 2_000;

export class MisplacedHints {
  readonly #deps: MisplacedHintsDependencies;
  readonly #writesEndMs: number;
  readonly #searchedMs = new Map<NodeId, number>();
  /** Targets with misplaced hints that couldn't be delivered. */
  readonly #left = new Set<NodeId>();
  /** The time by which all writes that started under an earlier map have ended. */
  #settledMs = Number.NEGATIVE_INFINITY;

  /** `writesEndMs` is how long writes that started under the old map can keep creating hints after the map changes. */
  constructor(dependencies: MisplacedHintsDependencies, writesEndMs: number) {
    this.#deps = dependencies;
    this.#writesEndMs = writesEndMs;
    dependencies.layout.onChange(() => this.#layoutChanged());
  }

  /** Forces a rescan of all hints, because keys may have moved. */
  #layoutChanged(): void {
    this.#searchedMs.clear();
    this.#left.clear();
    this.#settledMs = this.#deps.env.clock.monotonicMs() + this.#writesEndMs;
  }

  /** Records that one of the target's misplaced hints is still undelivered. */
  leave(target: NodeId): void {
    this.#left.add(target);
  }

  /** Whether to scan the target's hints now. If this returns true, the caller must scan them. */
  begin(target: NodeId): boolean {
    const { env, layout } = this.#deps;
    const nowMs = env.clock.monotonicMs();
    const lastMs = this.#searchedMs.get(target);
    if (lastMs !== undefined) {
      const foundAll = layout.isMember(target) && !this.#left.has(target) && lastMs >= this.#settledMs;
      const isLost = lostTargets(layout.map, layout.self.id).includes(target);
      const pauseMs = isLost ? lostMs : foundAll ? Number.POSITIVE_INFINITY : misplacedMs;
      if (nowMs < lastMs + pauseMs) return false;
    }
    this.#left.delete(target);
    this.#searchedMs.set(target, nowMs);
    return true;
  }
}
