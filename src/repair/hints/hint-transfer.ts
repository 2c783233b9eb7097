/**
 * Decides which hints a change of owners has to wait for: those that a client was told count, because they may be the only copy
 * of a write. If such a hint was kept for a former owner, the next owners may refuse it later, and a node that leaves the cluster
 * would take it along. `HintReplay` delivers them.
 */

import type { NodeId } from '../../core/identity.ts';
import type { HintOrder } from '../../storage/stores/hint-format.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';
import type { HintReplay } from './hint-replay.ts';

export interface HintTransferDependencies {
  readonly hints: Pick<HintStore, 'targets' | 'oldest' | 'at' | 'onCounted'>;
  readonly replay: Pick<HintReplay, 'rejectedMs'>;
  /** Whether a hint for this key has to be delivered under the present map. */
  readonly isDue: (recordKey: Uint8Array) => boolean;
  /**
   * Whether to wait also for hints that are kept after the waiting began. While clients write, there may always be some. The new
   * owners get these after the change.
   */
  readonly isDueLater: () => boolean;
  readonly wallMicros: () => number;
  /** Called once under each map for a target whose hints are no longer waited for. */
  readonly onGivenUp: (target: NodeId) => void;
}

/**
 * Hints that are refused for this long are no longer waited for. The usual reason is a damaged record, which is repaired within
 * seconds.
 */
const rejectedMsMax = 60_000;
const pageSize = 128;

export class HintTransfer {
  readonly #deps: HintTransferDependencies;
  /** For each target, the place in the order of age up to which no hint is due. */
  readonly #passed = new Map<NodeId, HintOrder>();
  /** For each target, the age of the oldest hint that has begun to count since its hints were last checked. */
  readonly #counted = new Map<NodeId, number>();
  /** When the waiting began under the present map. */
  #sinceMicros: number | undefined;
  readonly #givenUp = new Set<NodeId>();

  constructor(dependencies: HintTransferDependencies) {
    this.#deps = dependencies;
    dependencies.hints.onCounted((target, keptAtMicros) => {
      this.#counted.set(target, Math.min(keptAtMicros, this.#counted.get(target) ?? keptAtMicros));
    });
  }

  /** Under another map, other hints are due. */
  layoutChanged(): void {
    this.#passed.clear();
    this.#givenUp.clear();
    this.#sinceMicros = undefined;
  }

  /** Returns a target with hints that are due. Rejects with EngineError. */
  async waitsFor(isStopped: () => boolean): Promise<NodeId | undefined> {
    const { hints, replay, onGivenUp, isDueLater, wallMicros } = this.#deps;
    this.#sinceMicros ??= wallMicros();
    const untilMicros = isDueLater() ? Number.POSITIVE_INFINITY : this.#sinceMicros;
    for (const target of [...hints.targets().keys()]) {
      if (this.#givenUp.has(target) || !(await this.#hasDue(target, untilMicros, isStopped))) continue;
      if (replay.rejectedMs(target) < rejectedMsMax) return target;
      this.#givenUp.add(target);
      onGivenUp(target);
    }
    return undefined;
  }

  async #hasDue(target: NodeId, untilMicros: number, isStopped: () => boolean): Promise<boolean> {
    const { hints, isDue } = this.#deps;
    while (!isStopped()) {
      this.#goBack(target);
      const places = await hints.oldest(target, this.#passed.get(target), pageSize);
      for (const place of places) {
        if (place.keptAtMicros > untilMicros) return false;
        const hint = await hints.at(target, place);
        if (hint?.counted === true && isDue(place.recordKey)) return true;
        this.#passed.set(target, place);
      }
      if (places.length < pageSize && !this.#counted.has(target)) break;
    }
    return false;
  }

  /** Hints that were skipped may count now. */
  #goBack(target: NodeId): void {
    const keptAtMicros = this.#counted.get(target);
    this.#counted.delete(target);
    const passed = this.#passed.get(target);
    if (keptAtMicros === undefined || passed === undefined || passed.keptAtMicros < keptAtMicros) return;
    this.#passed.set(target, { keptAtMicros: keptAtMicros - 1, recordKey: passed.recordKey });
  }
}
