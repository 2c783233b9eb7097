/**
 * Targets that have refused hints and taken none since. They are left alone for longer and longer, and a change of members stops
 * waiting for their hints after a while.
 */

import type { NodeId } from '../../core/identity.ts';
import { Backoff } from '../../env/backoff.ts';
import type { Env } from '../../env/env.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';
import type { HintTargets } from './hint-keeper.ts';

export interface RejectingTargetsDependencies {
  readonly hints: Pick<HintStore, 'targets'>;
  readonly env: Pick<Env, 'clock' | 'random'>;
  readonly peers: Pick<HintTargets, 'isUp'>;
}

/** How many hints of a target were confirmed and refused in one run. */
export interface RunResult {
  readonly confirmed: number;
  readonly refused: number;
  /** Whether the target was up. Otherwise only other nodes were asked, for keys that they own now. */
  readonly isUp: boolean;
}

/** The pauses between attempts grow up to this. */
const pauseMsMax = 30_000;

export class RejectingTargets {
  readonly #deps: RejectingTargetsDependencies;
  readonly #firstPauseMs: number;
  readonly #pauses = new Map<NodeId, { readonly backoff: Backoff; readonly untilMs: number }>();
  /** Since when all hints of a target have been refused, and whether it was up the last time. */
  readonly #rejected = new Map<NodeId, { readonly sinceMs: number; readonly wasUp: boolean }>();

  /** The first pause is twice `intervalMs`. */
  constructor(dependencies: RejectingTargetsDependencies, intervalMs: number) {
    this.#deps = dependencies;
    this.#firstPauseMs = 2 * intervalMs;
  }

  /** Whether a target has to be left alone for now. */
  isPaused(target: NodeId): boolean {
    const pause = this.#pauses.get(target);
    return pause !== undefined && this.#deps.env.clock.monotonicMs() < pause.untilMs;
  }

  /** How long none of a target's hints was taken while some were refused, in milliseconds. */
  rejectedMs(target: NodeId): number {
    const rejected = this.#rejected.get(target);
    return rejected === undefined ? 0 : this.#deps.env.clock.monotonicMs() - rejected.sinceMs;
  }

  /** Called from time to time. */
  forgetAbsent(): void {
    const { hints, peers } = this.#deps;
    for (const target of this.#pauses.keys()) {
      // A target that comes back may have been repaired meanwhile, and may have missed more writes.
      if (!hints.targets().has(target) || !peers.isUp(target)) this.#pauses.delete(target);
    }
    for (const [target, { wasUp }] of this.#rejected) {
      // A target that is away refuses nothing. Nodes that own its keys now still may.
      if (!hints.targets().has(target) || (wasUp && !peers.isUp(target))) this.#rejected.delete(target);
    }
  }

  ended(target: NodeId, { confirmed, refused: rejected, isUp }: RunResult): void {
    if (confirmed > 0) {
      this.#pauses.delete(target);
      this.#rejected.delete(target);
    } else if (rejected > 0) {
      const nowMs = this.#deps.env.clock.monotonicMs();
      this.#rejected.set(target, { sinceMs: this.#rejected.get(target)?.sinceMs ?? nowMs, wasUp: isUp });
      // No jitter: the replay interval already spreads the attempts of different nodes.
      const random = { ...this.#deps.env.random, fraction: () => 1 };
      const backoff =
        this.#pauses.get(target)?.backoff ??
        new Backoff({ random }, { msMin: this.#firstPauseMs, msMax: pauseMsMax });
      this.#pauses.set(target, { backoff, untilMs: nowMs + backoff.next() });
    }
  }
}
