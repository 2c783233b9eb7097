/**
 * Drops this node's records and hints for deleted buckets. The cluster releases a bucket's name once all
 * members report that they have dropped its data (reconfiguration/core/deleted-buckets.ts).
 */

import type { NodeContext } from '../../context/node-context.ts';
import type { ClusterMap, DeletedBucket } from '../../core/cluster-map/cluster-map.ts';
import { bucketsToForget } from '../../core/cluster-map/released-buckets.ts';
import { type PartitionId, partitionId } from '../../core/identity.ts';
import { bucketNameOf, recordKeysOf } from '../../core/layout/record-key.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { ReplicaTrees } from '../../repair/anti-entropy/replica-trees.ts';
import type { Replica } from '../../replica/replica.ts';
import { logFailure } from '../../storage/log-failure.ts';
import type { SpaceReclaimer } from '../../storage/space-reclaimer.ts';
import { hasNamesInUse } from '../core/deleted-buckets.ts';

export interface DroppedBucketsDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout' | 'store'> {
  readonly replica: Pick<Replica, 'discard'>;
  readonly trees: Pick<ReplicaTrees, 'mayHave'>;
  readonly reclaimer: Pick<SpaceReclaimer, 'keepUp'>;
  readonly throttle: Throttle;
  /** How long in-flight writes can keep creating hints for a bucket after it has been deleted. */
  readonly writesEndMs: number;
}

const retryMs = 500;
const keysPerSlice = 256;
const partitionsPerSearch = 256;

export class DroppedBuckets implements BackgroundService {
  readonly #deps: DroppedBucketsDependencies;
  readonly #tasks: TaskGroup;
  #droppedUpTo = 0;
  /** The monotonic time at which this node first worked on each pending deletion, by map version. */
  readonly #begunMs = new Map<number, number>();
  #isWorking = false;

  constructor(dependencies: DroppedBucketsDependencies) {
    this.#deps = dependencies;
    const { env, log, layout } = dependencies;
    this.#tasks = new TaskGroup(env.timers, logFailure(log, 'dropping deleted buckets'));
    layout.onChange(({ deleted = [] }, before) => {
      if (deleted.some(({ by }) => by > before.number)) this.#workSoon(0);
    });
  }

  start(): void {
    this.#workSoon(0);
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** The map version up to which this node has finished dropping deleted buckets. */
  get upTo(): number {
    const { map } = this.#deps.layout;
    return hasNamesInUse(map) ? this.#droppedUpTo : map.number;
  }

  /**
   * Drops the data of any bucket whose deletion this node missed, because a new bucket may have the same
   * name. Call this before adopting `map`, while writes are paused.
   */
  async prepare(map: ClusterMap): Promise<void> {
    const { layout } = this.#deps;
    const isDropped = (name: string): boolean =>
      map.deleted?.some((bucket) => bucket.name === name && bucket.by <= this.#droppedUpTo) === true;
    const names = bucketsToForget(map, layout.map).filter((name) => !isDropped(name));
    // Don't abort this on shutdown. Once the newer map is on disk, no later cleanup would find these records.
    if (names.length > 0) await this.#drop(names);
  }

  #workSoon(afterMs: number): void {
    if (this.#isWorking) return;
    this.#isWorking = true;
    this.#tasks.after(afterMs, async (signal) => {
      try {
        await this.#dropDue(signal);
      } finally {
        this.#isWorking = false;
        if (this.#due.length > 0) this.#workSoon(retryMs);
      }
    });
  }

  get #due(): readonly DeletedBucket[] {
    return this.#deps.layout.map.deleted?.filter(({ by, isGone }) => !isGone && by > this.#droppedUpTo) ?? [];
  }

  async #dropDue(signal: AbortSignal): Promise<void> {
    const { env, writesEndMs } = this.#deps;
    const due = this.#due;
    const nowMs = env.clock.monotonicMs();
    const fresh = due.filter(({ by }) => !this.#begunMs.has(by));
    const ended = due.filter(({ by }) => nowMs - (this.#begunMs.get(by) ?? nowMs) >= writesEndMs);
    for (const { by } of fresh) this.#begunMs.set(by, nowMs);
    // Deletions begin in the order of their map versions, so no earlier one is left when these are done.
    if (ended.length > 0 && (await this.#drop(namesOf(ended), signal)) === 0 && !signal.aborted) {
      for (const { by } of ended) this.#droppedUpTo = Math.max(this.#droppedUpTo, by);
      for (const by of this.#begunMs.keys()) if (by <= this.#droppedUpTo) this.#begunMs.delete(by);
    }
    // Free the disk space right away, although late writes may still arrive.
    if (fresh.length > 0) await this.#drop(namesOf(fresh), signal);
  }

  /** Durably drops these buckets' records and hints, and returns how many there were. Rejects with EngineError. */
  async #drop(names: readonly string[], signal?: AbortSignal): Promise<number> {
    const { store } = this.#deps;
    store.journal.forgetBuckets(names);
    // Wait for pending records and hints to reach the disk.
    await store.flush();
    const dropped = (await this.#dropRecords(names, signal)) + (await this.#dropHints(names));
    for (const name of names) await store.requests.forgetBucket(name, signal);
    await store.flush();
    return dropped;
  }

  /** Deletes records one by one, so that each removal updates the Merkle trees and no partition has to be reread. */
  async #dropRecords(names: readonly string[], signal: AbortSignal | undefined): Promise<number> {
    const { store, replica, throttle, reclaimer } = this.#deps;
    let dropped = 0;
    for (const name of names) {
      for await (const partition of this.#partitionsWith(name)) {
        // Without a signal, requests are paused, so this must not wait for room.
        if (signal !== undefined) await reclaimer.keepUp(signal);
        for await (const [recordKey] of store.records.bucketEntries(partition, name)) {
          if (signal?.aborted) return dropped;
          replica.discard({ recordKey: recordKey.slice(), partition });
          if (++dropped % keysPerSlice === 0) await throttle.take(keysPerSlice, 0);
        }
      }
    }
    return dropped;
  }

  /**
   * Yields the partitions that may have records of the bucket. The trees can't tell for a partition that this node doesn't hold. Those
   * are nearly always empty, so they are searched in batches.
   */
  async *#partitionsWith(name: string): AsyncIterable<PartitionId> {
    const { layout, store, trees } = this.#deps;
    const all = Array.from({ length: layout.partitions }, (_, id) => partitionId(id));
    const candidates = all.filter((partition) => trees.mayHave(partition, name));
    while (candidates.length > 0) {
      const batch = candidates.splice(0, partitionsPerSearch);
      let isEmpty = true;
      for await (const _ of store.records.blocksWithin(batch, recordKeysOf(name), 1)) {
        isEmpty = false;
        break;
      }
      if (!isEmpty) yield* batch;
    }
  }

  async #dropHints(names: readonly string[]): Promise<number> {
    const { hints } = this.#deps.store;
    let dropped = 0;
    for (const target of [...hints.targets().keys()]) {
      for await (const place of hints.places(target)) {
        if (!names.includes(bucketNameOf(place.recordKey))) continue;
        const hint = await hints.at(target, place);
        if (hint === undefined) continue;
        await hints.remove(target, hint.recordKey, hint.record);
        dropped++;
      }
    }
    return dropped;
  }
}

function namesOf(buckets: readonly DeletedBucket[]): readonly string[] {
  return buckets.map(({ name }) => name);
}
