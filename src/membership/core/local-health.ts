/**
 * Local health awareness (Lifeguard: Dadgar, Phillips, Currey, arXiv 1707.00788, section IV). A slow node mistakes healthy peers
 * for failed ones. Signs of local trouble therefore raise a score, which lengthens this node's timeouts and decays over time.
 */

/** The maximum score, which is one less than the corresponding limit in HashiCorp's memberlist. */
const scoreMax = 7;
/** The timeout multiplier at the maximum score. */
const factorMax = 2.5;
/** The score drops by one after this much time without a sign of local trouble. */
const recoverMs = 1_000;
/** Signs of trouble within this interval count only once, because a single stall delays all timers. */
const togetherMs = 100;

/** A score from 0 (healthy) to 7. */
export class LocalHealth {
  #score = 0;
  #changedMs: number;

  constructor(nowMs: number) {
    this.#changedMs = nowMs - togetherMs;
  }

  /** Records a sign of local trouble: a late timer, no response from a prober, or a suspicion raised against this node. */
  badSign(nowMs: number): void {
    if (nowMs - this.#changedMs < togetherMs && this.#score > 0) return;
    this.#score = Math.min(scoreMax, this.score(nowMs) + 1);
    this.#changedMs = nowMs;
  }

  score(nowMs: number): number {
    const recovered = Math.floor(Math.max(0, nowMs - this.#changedMs) / recoverMs);
    return Math.max(0, this.#score - recovered);
  }

  /** Returns the timeout multiplier, from 1 to 2.5. */
  factor(nowMs: number): number {
    return 1 + ((factorMax - 1) * this.score(nowMs)) / scoreMax;
  }
}
