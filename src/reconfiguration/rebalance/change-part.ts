/**
 * What this node has to do in a change of owners, step by step. The other members ask about it (`readChange`), and the cluster
 * goes on to the next step when all have done their part.
 *
 * - `copy`: a next owner copies its partitions, and compares itself with the present owners once. Every member delivers the hints
 *   that it keeps for keys whose owners change.
 * - `both`: every next owner compares itself with every present one. Only comparisons that began under this same map count. Hints
 *   that arrived meanwhile are delivered, too.
 * - `tidy`: a former owner makes sure that every new owner has everything that it holds (late-writes.ts), and drops what it no
 *   longer owns. The change does not end before that. Otherwise an old value could stay behind and come back when the node owns
 *   the key again, after the others have forgotten that it was deleted.
 */

import type { ChangedPartition, ChangeStep } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { copiesMax } from '../../core/layout/owner-class.ts';
import type { Env, Timer } from '../../env/env.ts';
import type { ChangeProgress } from '../../gen/kindred/peer/v1/peer.ts';
import type { CopyCounts } from './partition-copy.ts';

/** The result of comparing everything that is shared with a peer under one N. */
export type ExchangeEnd = { readonly kind: 'equal' } | { readonly kind: 'not-yet'; readonly why: string };

export interface ChangePartDependencies {
  readonly env: Env;
  readonly self: NodeId;
  readonly layout: {
    readonly version: number;
    readonly step: ChangeStep | undefined;
    onChange(listener: () => void): void;
  };
  readonly store: () => number;
  /** The different N of the buckets, or their classes: see core/layout/owner-class.ts. */
  readonly replications: () => readonly number[];
  readonly changedPartitions: (replication: number) => readonly ChangedPartition[];
  /** Members that were declared lost in this change. Nobody can compare with them. */
  readonly lost: () => readonly NodeId[];
  /** Copies the partitions in `missing`, and removes those that are done. Resolves with whether all are done. */
  readonly copy: (
    missing: Set<PartitionId>,
    counts: CopyCounts,
    isStopped: () => boolean,
  ) => Promise<boolean>;
  readonly compare: (peer: NodeId, replication: number, isStopped: () => boolean) => Promise<ExchangeEnd>;
  /** A member for which this node keeps hints that must be delivered before the next step. */
  readonly hintsLeft: (isStopped: () => boolean) => Promise<NodeId | undefined>;
  /** Brings everything that was merged to stable storage. */
  readonly flush: () => Promise<void>;
  /** Drops all records that this node does not own. */
  readonly drop: (isStopped: () => boolean) => Promise<void>;
  /** The epoch up to which this node's hints contain no write: see `SettledStore`. */
  readonly settledEpoch: () => Promise<number>;
  readonly diskFree: () => number;
  /** See `DroppedBuckets`. */
  readonly droppedUpTo: () => number;
  /** Whether this node's store may take the place of a lost one on linearizable keys. */
  readonly isLevel: () => boolean;
  readonly onError: (error: unknown) => void;
}

/** What fails is tried again after this. */
const retryMs = 250;

type Ended = 'done' | 'again';

export class ChangePart {
  readonly #deps: ChangePartDependencies;
  readonly #counts: CopyCounts = { partitionsDone: 0, records: 0, bytes: 0 };
  /** What earlier changes copied. */
  #before = { records: 0, bytes: 0 };
  /** Partitions that the change brings to this node. */
  #coming = new Set<PartitionId>();
  /** Those of them that have not been copied yet. */
  #missing: Set<PartitionId> | undefined;
  /** Whether the map asks for copies while `#coming` still belongs to another map. */
  #isPlanDue = false;
  /** The comparisons that have ended well under the present map, as `replication peer`. */
  #compared = new Set<string>();
  #waitsFor = '';
  #doneUnder = 0;
  #settledEpoch = 0;
  #timer: Timer | undefined;
  #working: Promise<void> | undefined;
  #stopped = false;

  constructor(dependencies: ChangePartDependencies) {
    this.#deps = dependencies;
    dependencies.layout.onChange(() => this.#mapChanged());
  }

  /** Begins or continues what the map asks for. */
  start(): void {
    this.#mapChanged();
  }

  /** Begins nothing more. Resolves when the present work has ended. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await this.#working;
  }

  /** The copied records were dropped, because they may be out of date. */
  copyAnew(): void {
    this.#missing = undefined;
    this.#coming = new Set();
  }

  /** Since the start of this process. */
  get copied(): { readonly records: number; readonly bytes: number } {
    const { records, bytes } = this.#counts;
    return { records: this.#before.records + records, bytes: this.#before.bytes + bytes };
  }

  get progress(): ChangeProgress {
    const { layout, store, diskFree, droppedUpTo, isLevel: isInSync } = this.#deps;
    const { version: number } = layout;
    const done = layout.step === undefined || this.#doneUnder === number;
    const { partitionsDone, records, bytes } = this.#counts;
    return {
      number,
      store: store(),
      done,
      waitsFor: done ? '' : this.#waitsFor,
      partitions: this.#coming.size,
      partitionsDone,
      records,
      bytes,
      diskFree: diskFree(),
      settledEpoch: done && layout.step === 'tidy' ? this.#settledEpoch : 0,
      droppedUpTo: droppedUpTo(),
      ...(isInSync() && { isLevel: true }),
    };
  }

  #mapChanged(): void {
    this.#compared = new Set();
    this.#waitsFor = '';
    const { step } = this.#deps.layout;
    if (step === undefined) {
      this.#missing = undefined;
      this.#coming = new Set();
    }
    // Done later, because clients wait until everything that follows the map has been told.
    this.#isPlanDue = step === 'copy';
    this.#workSoon(0);
  }

  /** Finds out what to copy. If this plan replaces another one, partitions that were already copied are not copied again. */
  #planCopy(): void {
    this.#isPlanDue = false;
    if (this.#missing === undefined) {
      this.#before = this.copied;
      Object.assign(this.#counts, { partitionsDone: 0, records: 0, bytes: 0 });
    }
    const missing = this.#missing ?? new Set<PartitionId>();
    const lost = this.#deps.lost();
    const coming = new Set<PartitionId>();
    for (const { partition, present, other } of this.#changed()) {
      // If all owners of a partition are lost, there is nobody to copy it from.
      if (this.#comes(present, other) && !present.every((node) => lost.includes(node))) coming.add(partition);
    }
    for (const partition of coming) if (!this.#coming.has(partition)) missing.add(partition);
    for (const partition of missing) if (!coming.has(partition)) missing.delete(partition);
    this.#missing = missing;
    this.#coming = coming;
    this.#counts.partitionsDone = coming.size - missing.size;
  }

  #workSoon(afterMs: number): void {
    if (this.#stopped) return;
    this.#timer?.cancel();
    this.#timer = this.#deps.env.timers.after(afterMs, () => {
      if (this.#working !== undefined) {
        // The copying ends at its next step, because the map has changed.
        this.#workSoon(retryMs);
        return;
      }
      const { version } = this.#deps.layout;
      if (this.#isPlanDue) this.#planCopy();
      this.#working = this.#work(version)
        .catch((error: unknown): Ended => {
          this.#deps.onError(error);
          return 'again';
        })
        .then((ended) => {
          this.#working = undefined;
          if (this.#deps.layout.version !== version) this.#workSoon(0);
          else if (ended === 'done') this.#doneUnder = version;
          else this.#workSoon(retryMs);
        });
    });
  }

  async #work(version: number): Promise<Ended> {
    const isStopped = (): boolean => this.#stopped || this.#deps.layout.version !== version;
    switch (this.#deps.layout.step) {
      case undefined:
        return 'done';
      case 'copy': {
        const missing = this.#missing ?? new Set();
        if (missing.size > 0) {
          this.#waitsFor = 'copying';
          if (!(await this.#deps.copy(missing, this.#counts, isStopped))) return 'again';
        }
        return await this.#level(({ present, other }, replication) => {
          // If the number of copies of a bucket changes, its new trees are first built from the disk. Nobody may have to wait for
          // that under `both`.
          const hasNewTrees = replication > copiesMax && other.includes(this.#deps.self);
          return hasNewTrees || this.#comes(present, other) ? present : [];
        }, isStopped);
      }
      case 'both':
        return await this.#level(
          ({ present, other }) => (other.includes(this.#deps.self) ? present : []),
          isStopped,
        );
      case 'tidy': {
        const ended = await this.#level(
          ({ present, other }) => (this.#comes(present, other) ? present : []),
          isStopped,
        );
        if (ended === 'again') return ended;
        this.#waitsFor = 'dropping what it has handed over';
        await this.#deps.drop(isStopped);
        // An unsynced removal could be undone by a loss of power.
        await this.#deps.flush();
        this.#settledEpoch = await this.#deps.settledEpoch();
        return isStopped() ? 'again' : 'done';
      }
    }
  }

  /**
   * Compares with all peers that `peersOf` names for any partition, and waits until hints are delivered. What has ended well
   * under this map is not repeated.
   */
  async #level(
    peersOf: (changed: ChangedPartition, replication: number) => readonly NodeId[],
    isStopped: () => boolean,
  ): Promise<Ended> {
    const { self, replications, changedPartitions, lost, compare, hintsLeft, flush } = this.#deps;
    let ended: Ended = 'done';
    for (const replication of replications()) {
      const peers = new Set<NodeId>();
      for (const changed of changedPartitions(replication))
        for (const peer of peersOf(changed, replication)) peers.add(peer);
      for (const node of [self, ...lost()]) peers.delete(node);
      for (const peer of peers) {
        const name = `${replication} ${peer}`;
        if (this.#compared.has(name)) continue;
        this.#waitsFor = `a comparison with ${peer}`;
        const end = await compare(peer, replication, isStopped);
        if (isStopped()) return 'again';
        if (end.kind === 'equal') this.#compared.add(name);
        else {
          this.#waitsFor = `a comparison with ${peer}: ${end.why}`;
          ended = 'again';
        }
      }
    }
    if (ended === 'again') return ended;
    const target = await hintsLeft(isStopped);
    if (target !== undefined) {
      this.#waitsFor = `handing over the hints that it keeps for ${target}`;
      return 'again';
    }
    await flush();
    return ended;
  }

  /**
   * Whether this node is among the others and not among the present owners. Then the partition comes to it, or under `tidy` it
   * goes.
   */
  #comes(present: readonly NodeId[], other: readonly NodeId[]): boolean {
    const { self } = this.#deps;
    return other.includes(self) && !present.includes(self);
  }

  #changed(): readonly ChangedPartition[] {
    const { replications, changedPartitions } = this.#deps;
    return replications().flatMap((replication) => changedPartitions(replication));
  }
}
