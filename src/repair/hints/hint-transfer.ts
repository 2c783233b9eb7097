/**
 * Decides which hints must be delivered before a membership change can finish. These are the hints that counted toward an
 * acknowledged write, because such a hint may be the write's only copy. After the change, the new replicas might reject a hint that
 * was meant for a former replica, and a departing node's hints would be lost. `HintReplay` does the actual delivery.
 *
 * If this node's region loses its copies of a bucket, none of that bucket's hints may remain. The cleanup
 * phase waits for the hints that counted toward a write, and drops the rest.
 */

import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId } from '../../core/identity.ts';
import type { HintOrder } from '../../storage/stores/hint-format.ts';
import type { Hint, HintStore } from '../../storage/stores/hint-store.ts';
import { blocksChange, isLeaving, isResident } from '../core/hint.ts';
import type { HintReplay } from './hint-replay.ts';

export interface HintTransferDependencies extends Pick<NodeContext, 'env' | 'log' | 'metrics' | 'layout'> {
  readonly hints: Pick<HintStore, 'targets' | 'oldest' | 'places' | 'at' | 'remove' | 'onCounted'>;
  readonly replay: Pick<HintReplay, 'rejectedMs' | 'bypassFullDisks'>;
}

/**
 * How long a membership change waits for hints that keep being rejected. The usual cause, a corrupt record, is fixed in seconds.
 */
const rejectedMsMax = 60_000;
const pageSize = 128;
/** The number of hints that are checked concurrently. Those that bypass a full disk share an fsync on each replica. */
const batchSize = 16;

export class HintTransfer {
  readonly #deps: HintTransferDependencies;
  /** For each target, how far the age index has been scanned without finding a hint that blocks the change. */
  readonly #passed = new Map<NodeId, HintOrder>();
  /** For each target, the creation time of the oldest hint that has been counted toward a write quorum since the last check. */
  readonly #counted = new Map<NodeId, number>();
  /** The time at which the membership change started waiting for hints. Each new cluster map resets it. */
  #sinceMicros: number | undefined;
  readonly #givenUp = new Set<NodeId>();

  constructor(dependencies: HintTransferDependencies) {
    this.#deps = dependencies;
    dependencies.layout.onChange(() => this.#layoutChanged());
    dependencies.hints.onCounted((target, keptAtMicros) => {
      this.#counted.set(target, Math.min(keptAtMicros, this.#counted.get(target) ?? keptAtMicros));
    });
  }

  #layoutChanged(): void {
    this.#passed.clear();
    this.#givenUp.clear();
    this.#sinceMicros = undefined;
  }

  /** Returns a target whose undelivered hints block the membership change, if any. Rejects with EngineError. */
  async waitsFor(signal: AbortSignal): Promise<NodeId | undefined> {
    const { hints, replay, log, layout } = this.#deps;
    const { number } = layout.map;
    const sinceMicros = this.#sinceMicros ?? (await this.#latestMicros());
    if (layout.map.number === number) this.#sinceMicros = sinceMicros;
    // Client writes may keep creating hints, so ignore hints that were stored after the wait began. They are replayed after the
    // membership change. The exception is a node that is leaving, which must wait for all of its hints.
    const untilMicros = isLeaving(layout.map, layout.self.id) ? Number.POSITIVE_INFINITY : sinceMicros;
    for (const target of [...hints.targets().keys()]) {
      if (this.#givenUp.has(target) || !(await this.#hasDue(target, untilMicros, signal))) continue;
      if (replay.rejectedMs(target) < rejectedMsMax) return target;
      this.#givenUp.add(target);
      log.warn(
        { peer: target },
        `${target} keeps rejecting hints for acknowledged writes, so the membership change continues without them: if no other node has these writes, they are lost`,
      );
    }
    return undefined;
  }

  /**
   * Returns the current time or the time of the newest hint, whichever is later. A hint can be later if the
   * wall clock has stepped back.
   */
  async #latestMicros(): Promise<number> {
    const { hints, env } = this.#deps;
    let latest: HintOrder = { keptAtMicros: env.clock.wallMicros(), recordKey: new Uint8Array(0) };
    for (const target of [...hints.targets().keys()]) {
      for await (const place of hints.places(target, latest)) latest = place;
    }
    return latest.keptAtMicros;
  }

  async #hasDue(target: NodeId, untilMicros: number, signal: AbortSignal): Promise<boolean> {
    const { hints } = this.#deps;
    while (!signal.aborted) {
      this.#goBack(target);
      const places = await hints.oldest(target, this.#passed.get(target), pageSize);
      const older = places.filter(({ keptAtMicros }) => keptAtMicros <= untilMicros);
      for (let from = 0; from < older.length; from += batchSize) {
        const batch = older.slice(from, from + batchSize);
        const blocking = await Promise.all(batch.map((place) => this.#blocks(target, place)));
        // A new map restarts the scan.
        if (signal.aborted) return false;
        for (const [index, place] of batch.entries()) {
          if (blocking[index] === true) return true;
          this.#passed.set(target, place);
        }
      }
      if (older.length < places.length) return false;
      if (places.length < pageSize && !this.#counted.has(target)) break;
    }
    return false;
  }

  /** Returns true if the change must wait for the hint. First tries to expel the hint, or to send it past a full disk. */
  async #blocks(target: NodeId, place: HintOrder): Promise<boolean> {
    const { hints, replay, layout } = this.#deps;
    const hint = await hints.at(target, place);
    if (hint === undefined) return false;
    const isExpelled = this.#isExpelled(hint);
    if (!hint.counted) return isExpelled && !(await this.#expel(target, hint));
    if (!isExpelled && !this.#isDue(place.recordKey)) return false;
    const mayStay = !isExpelled && !isLeaving(layout.map, layout.self.id);
    return !(await replay.bypassFullDisks(target, place.recordKey, mayStay));
  }

  #isDue(recordKey: Uint8Array): boolean {
    const { layout } = this.#deps;
    const owners = layout.ownersOfKey(recordKey);
    return owners !== undefined && blocksChange(layout.map, layout.self.id, owners);
  }

  /** Whether the hint's bucket has no copies in this region. No such hint is stored once the cleanup phase has begun. */
  #isExpelled({ recordKey }: Hint): boolean {
    const { layout } = this.#deps;
    return layout.ownersOfKey(recordKey) !== undefined && !isResident(layout, recordKey);
  }

  /** Drops the hint. Returns false if it may still exist. */
  async #expel(target: NodeId, { recordKey, record }: Hint): Promise<boolean> {
    const { hints, metrics } = this.#deps;
    if (!(await hints.remove(target, recordKey, record))) return false;
    metrics.hintsDropped(target, 'no-copies').add();
    return true;
  }

  /** Rewinds the scan, because hints that it skipped may have been counted toward an acknowledged write since then. */
  #goBack(target: NodeId): void {
    const keptAtMicros = this.#counted.get(target);
    this.#counted.delete(target);
    const passed = this.#passed.get(target);
    if (keptAtMicros === undefined || passed === undefined || passed.keptAtMicros < keptAtMicros) return;
    this.#passed.set(target, { keptAtMicros: keptAtMicros - 1, recordKey: passed.recordKey });
  }
}
