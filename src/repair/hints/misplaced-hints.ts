/**
 * Decides when the hints for a target that is away are searched for strays: those whose keys other nodes own now.
 *
 * The homes of a key change only with the cluster map. So the hints of a member are searched until none is left for others, and
 * no write that began under an earlier map can leave another one. Those of a lost member are searched again and again, because a
 * change of members waits for hints that arrive meanwhile.
 */

import type { NodeId } from '../../core/identity.ts';
import { lostTargets } from '../../core/repair/hint.ts';
import type { Env } from '../../env/env.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';

export interface MisplacedHintsDependencies {
  readonly env: Pick<Env, 'clock'>;
  readonly layout: Pick<ClusterLayout, 'self' | 'map' | 'isMember' | 'onChange'>;
}

/** How often to search if there may be more strays. */
const misplacedMs = 30_000;
/** The same for a target that was declared lost. */
const lostMs = 2_000;

export class MisplacedHints {
  readonly #deps: MisplacedHintsDependencies;
  readonly #writesEndMs: number;
  /** When the hints of each target were last searched. */
  readonly #searchedMs = new Map<NodeId, number>();
  /** Targets with strays that could not be delivered to a home. */
  readonly #left = new Set<NodeId>();
  /** When the last write has ended that began under an earlier map. */
  #settledMs = Number.NEGATIVE_INFINITY;

  /** `writesEndMs`: how long after a new map a write that began before it may still leave a hint. */
  constructor(dependencies: MisplacedHintsDependencies, writesEndMs: number) {
    this.#deps = dependencies;
    this.#writesEndMs = writesEndMs;
    dependencies.layout.onChange(() => this.#layoutChanged());
  }

  /** Keys may have other homes now, so all hints are searched again. */
  #layoutChanged(): void {
    this.#searchedMs.clear();
    this.#left.clear();
    this.#settledMs = this.#deps.env.clock.monotonicMs() + this.#writesEndMs;
  }

  /** A stray of this target stays for now. */
  leave(target: NodeId): void {
    this.#left.add(target);
  }

  /** Whether to search now. If so, the caller does. */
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
