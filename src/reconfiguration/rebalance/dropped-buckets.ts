/**
 * Drops what this node holds of deleted buckets: records, and hints for other members. The cluster frees the name of a bucket
 * when all members have reported that they hold nothing of it (core/layout/deleted-buckets.ts).
 */

import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { bucketsToForget, hasNamesInUse } from '../../core/cluster-map/deleted-buckets.ts';
import type { Env, Timer } from '../../env/env.ts';

export interface DroppedBucketsDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly layout: {
    readonly map: ClusterMap;
    onChange(listener: (map: ClusterMap, before: ClusterMap) => void): void;
  };
  /** Drops all records and hints of these buckets. Resolves with their number. Rejects with EngineError. */
  readonly drop: (buckets: readonly string[], isStopped: () => boolean) => Promise<number>;
  /** Brings all removals to stable storage. */
  readonly flush: () => Promise<void>;
  /** Writes that began before a bucket was deleted may still leave hints for this long. */
  readonly writesEndMs: number;
  readonly onError: (error: unknown) => void;
}

/** If something failed or is left, the next attempt begins after this. */
const retryMs = 500;

export class DroppedBuckets {
  readonly #deps: DroppedBucketsDependencies;
  #droppedUpTo = 0;
  /** Monotonic milliseconds when this node learned of the newest deletion. */
  #deletedMs: number;
  #timer: Timer | undefined;
  #working: Promise<void> | undefined;
  #stopped = false;

  constructor(dependencies: DroppedBucketsDependencies) {
    this.#deps = dependencies;
    const { env, layout } = dependencies;
    this.#deletedMs = env.clock.monotonicMs();
    layout.onChange(({ deleted = [] }, before) => {
      if (!deleted.some(({ by }) => by > before.number)) return;
      this.#deletedMs = env.clock.monotonicMs();
      this.#workSoon(0);
    });
  }

  start(): void {
    this.#workSoon(0);
  }

  /** Begins nothing more. Resolves when the present work has ended. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await this.#working;
  }

  /** This node holds nothing of buckets that were deleted by maps up to this number. */
  get upTo(): number {
    const { map } = this.#deps.layout;
    return hasNamesInUse(map) ? this.#droppedUpTo : map.number;
  }

  /**
   * Called before this node follows a newer map. Drops the buckets whose deletion it has missed, because there may be new buckets
   * with the same names. Nothing may be written meanwhile.
   */
  async prepare(map: ClusterMap): Promise<void> {
    const { layout, drop, flush } = this.#deps;
    const isDropped = (name: string): boolean =>
      map.deleted?.some((bucket) => bucket.name === name && bucket.by <= this.#droppedUpTo) === true;
    const names = bucketsToForget(map, layout.map).filter((name) => !isDropped(name));
    if (names.length === 0) return;
    // Hints may be on their way to the disk.
    await flush();
    // This is completed even if the node is told to stop. Once the newer map is on the disk, nobody would look for these records
    // again.
    await drop(names, () => false);
    await flush();
  }

  #workSoon(afterMs: number): void {
    if (this.#stopped || this.#working !== undefined) return;
    this.#timer?.cancel();
    this.#timer = this.#deps.env.timers.after(afterMs, () => {
      this.#working = this.#work()
        .catch((error: unknown) => {
          this.#deps.onError(error);
          return false;
        })
        .then((isDone) => {
          this.#working = undefined;
          if (!isDone) this.#workSoon(retryMs);
        });
    });
  }

  /** Resolves with whether nothing is left to do. */
  async #work(): Promise<boolean> {
    const { env, layout, drop, flush, writesEndMs } = this.#deps;
    const due = layout.map.deleted?.filter(({ by, isGone }) => !isGone && by > this.#droppedUpTo) ?? [];
    if (due.length === 0) return true;
    const names = due.map(({ name }) => name);
    const haveWritesEnded = env.clock.monotonicMs() - this.#deletedMs >= writesEndMs;
    // The last records may still be on their way to the disk.
    await flush();
    const dropped = await drop(names, () => this.#stopped);
    await flush();
    if (this.#stopped || dropped > 0 || !haveWritesEnded) return false;
    this.#droppedUpTo = Math.max(...due.map(({ by }) => by));
    return false;
  }
}
