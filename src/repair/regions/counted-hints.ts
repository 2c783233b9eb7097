/**
 * Tracks the counted hints that this node held at a given moment. A counted hint is one that counts toward an
 * acknowledged write. Such a hint may be a write's only copy, so a barrier must wait until `HintReplay` has
 * delivered it.
 */

import { equalBytes } from '../../core/bytes.ts';
import type { NodeId } from '../../core/identity.ts';
import type { HintOrder } from '../../storage/stores/hint-format.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';

type Hints = Pick<HintStore, 'places' | 'get'>;

interface Remaining {
  /** No counted hint remains up to this position in the age index. */
  after: HintOrder | undefined;
  /** The position of the last counted hint. It bounds the wait without relying on the wall clock, which may jump. */
  readonly last: HintOrder;
}

export class CountedHints {
  readonly #hints: Hints;
  readonly #remaining = new Map<NodeId, Remaining>();

  private constructor(hints: Hints) {
    this.#hints = hints;
  }

  /** Starts tracking the existing counted hints for the given targets. Rejects with EngineError. */
  static async note(hints: Hints, targets: readonly NodeId[], signal: AbortSignal): Promise<CountedHints> {
    const counted = new CountedHints(hints);
    for (const target of targets) {
      for await (const place of hints.places(target, undefined, signal)) {
        if (counted.#isCounted(target, place))
          counted.#remaining.set(target, { after: undefined, last: place });
      }
    }
    return counted;
  }

  /** Returns the targets that have not received all of the tracked hints. Rejects with EngineError. */
  async undelivered(signal: AbortSignal): Promise<readonly NodeId[]> {
    for (const [target, remaining] of this.#remaining) {
      if (!(await this.#hasCounted(target, remaining, signal)) && !signal.aborted)
        this.#remaining.delete(target);
    }
    return [...this.#remaining.keys()];
  }

  async #hasCounted(target: NodeId, remaining: Remaining, signal: AbortSignal): Promise<boolean> {
    const { last } = remaining;
    for await (const place of this.#hints.places(target, remaining.after, signal)) {
      if (place.keptAtMicros > last.keptAtMicros) return false;
      if (this.#isCounted(target, place)) return true;
      if (place.keptAtMicros === last.keptAtMicros && equalBytes(place.recordKey, last.recordKey))
        return false;
      remaining.after = place;
    }
    return false;
  }

  #isCounted(target: NodeId, { recordKey, keptAtMicros }: HintOrder): boolean {
    const hint = this.#hints.get(target, recordKey);
    return hint?.counted === true && hint.keptAtMicros === keptAtMicros;
  }
}
