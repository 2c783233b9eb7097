/**
 * Tracks whether this store may lack writes that an earlier store of the node has acknowledged, such as after a disk was replaced or
 * restored. Backups don't let such a store vouch for a replica that is down. The rebuild ends once every other member
 * has reported its cluster map, and either none of them has met an earlier store, as in a new cluster, or this store has completed
 * an exchange with every other replica. It starts over if the node comes back to this store after running on another one.
 *
 * Reads use the narrower `mayLackWrites`, so that a member that is down affects neither a new cluster nor the partitions of others.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { hasSameOwners } from '../core/layout/same-owners.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import { type BackgroundService, TaskGroup } from '../env/background-service.ts';
import { ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../membership/peers.ts';
import { request } from '../peer-link/peer-request.ts';
import { logFailure } from '../storage/log-failure.ts';
import type { ReplicaTrees } from './anti-entropy/replica-trees.ts';

export interface NewStoreDependencies
  extends Pick<NodeContext, 'config' | 'env' | 'log' | 'layout' | 'store'> {
  readonly peers: Pick<Peers, 'isUp' | 'background' | 'onViewChange'>;
  readonly trees: Pick<ReplicaTrees, 'sharedPartitions'>;
}

const timeoutMs = 3_000;
const retryMs = 100;
/** The background link may connect just after the peer is up, and quorum reads can't rely on this store until a peer has responded. */
const connectMs = 2;
/** Saved instead of a replica ID while a returned store is rebuilding, because the only peer that knows may be down at a restart. */
const returnedMarker = 1;

export class NewStore implements BackgroundService {
  readonly #deps: NewStoreDependencies;
  readonly #tasks: TaskGroup;
  #state: 'rebuilding' | 'flushing' | 'complete';
  #mayHavePredecessor = false;
  /** Whether a member has reported an earlier store of this node. It is `undefined` until one has responded. */
  #hasPredecessor: boolean | undefined;
  readonly #asked = new Set<NodeId>();
  /** The map version that each member has reported. */
  readonly #reported = new Map<NodeId, number>();
  /** The successful exchanges under the current placement, by owner class and peer. */
  readonly #exchanges = new Set<string>();
  /** Those of the exchanges whose records have reached the disk. */
  #flushed = new Set<string>();

  /** Throws EngineError. */
  constructor(dependencies: NewStoreDependencies) {
    const { env, log, store } = dependencies;
    const { replicaId, formerReplicaId, openedAtMark } = store.identity;
    const onError = logFailure(log, 'tracking the rebuild of this store');
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(env.timers, onError);
    const saved = store.comparisons.completeStore();
    // Release 0.5.0 and earlier saved nothing, and their stores count as complete.
    const isUpgraded = saved === undefined && openedAtMark > 0 && formerReplicaId === undefined;
    this.#state = isUpgraded || saved === replicaId ? 'complete' : 'rebuilding';
    if (saved === returnedMarker) this.#notePredecessor();
    // Writes reach the disk in order, so this one is stored before the first watermark.
    if (saved === undefined) store.comparisons.putCompleteStore(isUpgraded ? replicaId : 0).catch(onError);
  }

  get isRebuilding(): boolean {
    return this.#state !== 'complete';
  }

  /** The replicas that this store must sync with before quorum reads rely on it. Empty unless it is known to replace another store. */
  get awaitedPeers(): readonly NodeId[] {
    if (this.#hasPredecessor !== true || !this.#isInDoubt) return [];
    const { layout, trees } = this.#deps;
    const isAwaited = (peer: NodeId, ownerClass: OwnerClass): boolean =>
      !this.#flushed.has(`${ownerClass} ${peer}`) &&
      trees
        .sharedPartitions(peer, ownerClass, 'owned')
        .some((partition) => this.mayLackWrites(ownerClass, partition));
    return layout.others
      .map(({ id }) => id)
      .filter((peer) => layout.classNumbers.some((each) => isAwaited(peer, each)));
  }

  get #isInDoubt(): boolean {
    return (
      this.#state !== 'complete' &&
      this.#hasPredecessor !== false &&
      this.#deps.config.antiEntropy.syncEmptyStore
    );
  }

  /** Whether another replica of the partition may have the only copy of a write that an earlier store of this node acknowledged. */
  mayLackWrites(ownerClass: OwnerClass, partition: PartitionId): boolean {
    if (!this.#isInDoubt) return false;
    const { layout } = this.#deps;
    const others = layout.ownersOf(ownerClass, partition).replicas.filter((node) => node !== layout.self.id);
    // Buckets that span regions follow the rules of regions/empty-store.ts, which don't wait for every replica.
    if (others.some((node) => layout.regionOf(node) !== layout.region)) return false;
    return others.some((node) => !this.#flushed.has(`${ownerClass} ${node}`));
  }

  mayLackWritesOf(recordKey: Uint8Array): boolean {
    if (!this.#isInDoubt) return false;
    const { layout } = this.#deps;
    const ownerClass = layout.ownerClassOf(bucketNameOf(recordKey));
    const partition = partitionOf(tokenOf(layout.hash64, recordKey), layout.partitions);
    return ownerClass !== undefined && this.mayLackWrites(ownerClass, partition);
  }

  start(): void {
    const { layout, peers } = this.#deps;
    layout.onChange((map, before) => {
      if (hasSameOwners(map, before)) return;
      this.#exchanges.clear();
      this.#flushed = new Set();
    });
    // The view also changes after each new map.
    peers.onViewChange(() => this.#advance());
    this.#advance();
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Starts the rebuild over, because a peer has seen this node use another store since it last used the store `replicaId`. */
  returned(replicaId: number): void {
    const { store } = this.#deps;
    const hasRebuilt = this.#hasPredecessor === true && this.#state !== 'rebuilding';
    if (replicaId !== store.identity.replicaId || hasRebuilt) return;
    this.#state = 'rebuilding';
    this.#notePredecessor();
    void this.#tasks.run(() => store.comparisons.putCompleteStore(returnedMarker));
    this.#advance();
  }

  /** Records a successful exchange of all shared partitions under the current map. */
  compared(peer: NodeId, ownerClass: OwnerClass): void {
    if (this.#state !== 'rebuilding') return;
    const name = `${ownerClass} ${peer}`;
    this.#exchanges.add(name);
    const flushed = this.#flushed;
    if (this.#hasPredecessor !== false && !flushed.has(name))
      void this.#tasks.run(async () => {
        await this.#deps.store.flush();
        flushed.add(name);
      });
    this.#advance();
  }

  #notePredecessor(): void {
    this.#mayHavePredecessor = true;
    this.#hasPredecessor = true;
  }

  #advance(): void {
    if (this.#state !== 'rebuilding') return;
    const { layout, peers, store } = this.#deps;
    for (const { id } of layout.others)
      if (!this.#asked.has(id) && peers.isUp(id)) void this.#tasks.run(() => this.#ask(id));
    if (!layout.others.every(({ id }) => this.#hasCaughtUpWith(id))) return;
    this.#state = 'flushing';
    void this.#tasks.run(async () => {
      // Scans read the disk, and the repaired records may still be queued.
      if (this.#mayHavePredecessor) await store.flush();
      this.#state = 'complete';
      await store.comparisons.putCompleteStore(store.identity.replicaId);
    });
  }

  #hasCaughtUpWith(peer: NodeId): boolean {
    const { layout, trees } = this.#deps;
    // An empty store starts with the map of its configuration file, under which it may have nothing to sync.
    if ((this.#reported.get(peer) ?? Number.POSITIVE_INFINITY) > layout.version) return false;
    const isInSync = (ownerClass: OwnerClass): boolean =>
      this.#exchanges.has(`${ownerClass} ${peer}`) ||
      trees.sharedPartitions(peer, ownerClass, 'owned').length === 0;
    return !this.#mayHavePredecessor || layout.classNumbers.every(isInSync);
  }

  async #ask(peer: NodeId): Promise<void> {
    const { peers, store } = this.#deps;
    this.#asked.add(peer);
    // A slow response from a starting peer would distort the latency by which the data link detects a stall.
    const outcome = await request(
      peers.background(peer),
      'readChange',
      { store: store.identity.replicaId },
      { timeoutMs },
    );
    if (outcome.kind === 'reply') {
      const { number, knowsOtherStore } = outcome.value;
      this.#reported.set(peer, number);
      // An earlier release can't tell. Backups then assume the worst, while reads stay as available as they were in that release.
      this.#mayHavePredecessor ||= knowsOtherStore ?? true;
      this.#hasPredecessor ||= knowsOtherStore ?? false;
      this.#advance();
      return;
    }
    if (outcome.kind === 'error' && outcome.error.kind === ReplicaError_Kind.KIND_INVALID)
      this.#hasPredecessor ??= false;
    const isConnecting = outcome.kind === 'not-sent' && this.#hasPredecessor === undefined;
    this.#tasks.after(isConnecting ? connectMs : retryMs, () => {
      this.#asked.delete(peer);
      this.#advance();
    });
  }
}
