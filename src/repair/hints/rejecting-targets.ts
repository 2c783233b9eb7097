/**
 * Tracks targets that have rejected hints and accepted none since. Replay backs off from them, and a membership change eventually
 * stops waiting for their hints.
 */

import type { NodeId } from '../../core/identity.ts';
import type { Env } from '../../env/env.ts';
import type { Peers } from '../../membership/peers.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';

export interface RejectingTargetsDependencies {
  readonly hints: Pick<HintStore, 'targets'>;
  readonly env: Pick<Env, 'clock'>;
  readonly peers: Peers;
}

/** The number of hints that were confirmed and rejected in one replay. */
export interface RunResult {
  readonly confirmed: number;
  readonly rejected: number;
  /** False if the target was down. In that case, the replay only sent misplaced hints to other nodes. */
  readonly isUp: boolean;
}

const pauseMsMax = 30_000;

export class RejectingTargets {
  readonly #deps: RejectingTargetsDependencies;
  readonly #intervalMs: number;
  readonly #pauses = new Map<NodeId, { readonly pauseMs: number; readonly untilMs: number }>();
  /** When each target started rejecting all hints, and whether it was up during the last replay. */
  readonly #rejected = new Map<NodeId, { readonly sinceMs: number; readonly wasUp: boolean }>();

  /** The backoff for a target starts at twice `intervalMs`. */
  constructor(dependencies: RejectingTargetsDependencies, intervalMs: number) {
    this.#deps = dependencies;
    this.#intervalMs = intervalMs;
  }

  isPaused(target: NodeId): boolean {
    const pause = this.#pauses.get(target);
    return pause !== undefined && this.#deps.env.clock.monotonicMs() < pause.untilMs;
  }

  /** Returns how long the target has been rejecting hints without accepting any. */
  rejectedMs(target: NodeId): number {
    const rejected = this.#rejected.get(target);
    return rejected === undefined ? 0 : this.#deps.env.clock.monotonicMs() - rejected.sinceMs;
  }

  /** Clears the backoff state of targets that are down or have no hints left. Call this periodically. */
  forgetAbsent(): void {
    const { hints, peers } = this.#deps;
    for (const target of this.#pauses.keys()) {
      // Reset the backoff. By the time the target comes back, it may have been repaired, and may need new hints.
      if (!hints.targets().has(target) || !peers.isUp(target)) this.#pauses.delete(target);
    }
    for (const [target, { wasUp }] of this.#rejected) {
      // Forget a target that has gone down since its last replay. Keep a target that was already down,
      // because those rejections came from the new replicas that receive its misplaced hints.
      if (!hints.targets().has(target) || (wasUp && !peers.isUp(target))) this.#rejected.delete(target);
    }
  }

  ended(target: NodeId, { confirmed, rejected, isUp }: RunResult): void {
    if (confirmed > 0) {
      this.#pauses.delete(target);
      this.#rejected.delete(target);
    } else if (rejected > 0) {
      const nowMs = this.#deps.env.clock.monotonicMs();
      this.#rejected.set(target, { sinceMs: this.#rejected.get(target)?.sinceMs ?? nowMs, wasUp: isUp });
      // Don't add jitter. Nodes already retry at different times, because their replay timers aren't synchronized.
      const pauseMs = Math.min(pauseMsMax, 2 * (this.#pauses.get(target)?.pauseMs ?? this.#intervalMs));
      this.#pauses.set(target, { pauseMs, untilMs: nowMs + pauseMs });
    }
  }
}
