/**
 * Brings the replacement for a lost store up to date, so that it can vote soon (store-catch-up.ts).
 *
 * An empty store first copies its linearizable keys in bulk, because anti-entropy would fetch them one by one. The store makes no
 * Paxos promises during the copy. A promise would force it to reject all records from lower ballots, and the leader would have to
 * rewrite each of them. Abstaining is safe, because to a leader the store just looks like an unresponsive acceptor.
 *
 * The copy may be incomplete. Correctness depends only on the anti-entropy exchanges that follow.
 */

import type { NodeContext } from '../context/node-context.ts';
import { isAwaitingVote } from '../core/cluster-map/voting-stores.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import type { CopyCounts, CopyRequest } from '../core/layout/copy-sources.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import { sleep } from '../env/async.ts';
import { type BackgroundService, TaskGroup } from '../env/background-service.ts';
import type { Timer } from '../env/env.ts';
import { logFailure } from '../storage/log-failure.ts';

export interface StoreRebuildDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout'> {
  /** Returns true if all partitions were copied. A newer map ends the copy early. */
  readonly copyPartitions: (request: CopyRequest, signal: AbortSignal) => Promise<boolean>;
  /** See `HistoryCopy`. */
  readonly copyHistories: (scope: 'owned', signal: AbortSignal) => Promise<boolean>;
  readonly storeCatchUp: { readonly uncompared: readonly NodeId[] };
  /** See `AntiEntropy.compareSoon`. */
  readonly compareSoon: (node: NodeId) => void;
}

/** How often to request the anti-entropy exchanges that are still needed. */
const compareEveryMs = 1_000;
/**
 * The maximum number of copy attempts. A new map or a lost connection ends an attempt. Without a limit, an unavailable replica
 * could keep the store from ever voting.
 */
const attemptsMax = 8;
const retryMs = 500;

export class StoreRebuild implements BackgroundService {
  readonly #deps: StoreRebuildDependencies;
  readonly #tasks: TaskGroup;
  readonly #replicaId: number;
  readonly #counts: CopyCounts = { partitionsDone: 0, records: 0, bytes: 0 };
  /** The partitions that earlier attempts didn't finish. */
  #missing: Set<PartitionId> | undefined;
  /** True if the store was empty at startup and has not finished its copy attempts. */
  #isCopyDue: boolean;
  #copying: Promise<void> | undefined;
  #wasAwaitingVote = false;
  #timer: Timer | undefined;

  constructor(
    dependencies: StoreRebuildDependencies,
    store: { readonly replicaId: number; readonly isEmpty: boolean },
  ) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(
      dependencies.env.timers,
      logFailure(dependencies.log, 'copying linearizable keys'),
    );
    this.#replicaId = store.replicaId;
    this.#isCopyDue = store.isEmpty;
  }

  /** While this is true, the store must not vote or take part in anti-entropy. */
  get isCopying(): boolean {
    return this.#isCopyDue && this.#isAwaitingVote;
  }

  start(): void {
    this.#deps.layout.onChange(() => this.#followMap());
    this.#followMap();
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** True if the current map names this store as the replacement for a lost one. */
  get #isAwaitingVote(): boolean {
    const { map, self } = this.#deps.layout;
    return isAwaitingVote(map, self.id, this.#replicaId);
  }

  #followMap(): void {
    this.#timer?.cancel();
    if (this.#wasAwaitingVote && !this.#isAwaitingVote)
      void this.#tasks.run((signal) => this.#copyHistories(signal));
    this.#wasAwaitingVote = this.#isAwaitingVote;
    if (!this.#isAwaitingVote) return;
    this.#timer = this.#tasks.every(compareEveryMs, () => this.#compareSoon());
    if (this.#isCopyDue) this.#copying ??= this.#tasks.run((signal) => this.#copy(signal));
  }

  async #copy(signal: AbortSignal): Promise<void> {
    try {
      for (let attempt = 0; attempt < attemptsMax && this.#isAwaitingVote; attempt++) {
        // Defer even the first attempt, so that the copy doesn't delay the switch to the new map, which clients are waiting for.
        await sleep(this.#deps.env.timers, attempt === 0 ? 0 : retryMs, signal);
        if (signal.aborted || !this.#isAwaitingVote || (await this.#copyMissing(signal))) return;
      }
    } finally {
      this.#isCopyDue = false;
      this.#compareSoon();
    }
  }

  /**
   * Copies the request histories. This runs only after the store has become a voter, so that the copy doesn't
   * delay restoring a quorum.
   */
  async #copyHistories(signal: AbortSignal): Promise<void> {
    const { env, copyHistories } = this.#deps;
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      if (signal.aborted || (await copyHistories('owned', signal))) return;
      await sleep(env.timers, retryMs * 2 ** attempt, signal);
    }
  }

  /** Returns true if all of this node's linearizable keys have been copied. */
  async #copyMissing(signal: AbortSignal): Promise<boolean> {
    const { log, layout, copyPartitions } = this.#deps;
    const self = layout.self.id;
    const buckets = [...layout.buckets.values()].filter(
      ({ conflictPolicy }) => conflictPolicy === 'linearizable',
    );
    const classes = new Set(buckets.map(stableClassOf));
    const placements = [...classes].map(layout.placementFor);
    const ownersOf = (partition: PartitionId): readonly (readonly NodeId[])[] =>
      placements
        .filter((placement) => placement.isReplica(partition, self))
        .map((placement) => placement.replicas(partition).filter((node) => !isAwaitingVote(layout.map, node)))
        .filter((owners) => owners.length > 0);
    const wanted = this.#missing ?? placements.flatMap((placement) => placement.ownedPartitions(self));
    const missing = new Set([...wanted].filter((partition) => ownersOf(partition).length > 0));
    this.#missing = missing;
    log.info({ partitions: missing.size }, 'this store replaces a lost one; copying its linearizable keys');
    const counts = this.#counts;
    const isDone = await copyPartitions({ missing, counts, ownersOf, isUrgent: true }, signal);
    log.info({ ...counts, partitionsLeft: missing.size }, `copied ${counts.records} linearizable keys`);
    return isDone;
  }

  #compareSoon(): void {
    if (this.#isCopyDue || !this.#isAwaitingVote) return;
    const { storeCatchUp, compareSoon } = this.#deps;
    for (const node of storeCatchUp.uncompared) compareSoon(node);
  }
}
