/** Runs one exchange: descends both trees (repair/core/exchange.ts), repairs the differing keys, and makes the peer flush. */

import type { NodeContext } from '../../context/node-context.ts';
import { MalformedError } from '../../core/binary.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { leavesPerPartition, partitionsPerGroup, skippingUnbuilt } from '../../core/merkle-tree.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import { isSameProcess, type StoreProcess } from '../../core/store-process.ts';
import { forEachConcurrently, sleep } from '../../env/async.ts';
import type { Peers } from '../../membership/peers.ts';
import { NoSpaceError } from '../../storage/disk-guard.ts';
import type { ReportedStore } from '../core/complete-history.ts';
import type { RequiredCopies } from '../core/exchange.ts';
import { closestHashes, Exchange, parentsMax } from '../core/exchange.ts';
import { ListingDifference } from '../core/listing-difference.ts';
import { type ExchangeFailure, ExchangePeer, type ExchangeTraffic, type PeerPlace } from './exchange-peer.ts';
import type { ComparedScope } from './held-partitions.ts';
import type { HistoryTransfer } from './history-transfer.ts';
import {
  checkKey,
  holdsRecord,
  type KeyRepair,
  type KeyRepairDependencies,
  repairKey,
  transferKey,
} from './key-repair.ts';
import { KeyWindow } from './key-window.ts';
import type { ReplicaTrees } from './replica-trees.ts';

export interface ExchangeRunDependencies
  extends Omit<KeyRepairDependencies, 'peer' | 'onPulled'>,
    Pick<NodeContext, 'env' | 'layout'> {
  readonly trees: Pick<ReplicaTrees, 'ready' | 'sharedPartitions' | 'hashes' | 'leafEntries'>;
  readonly peers: Peers;
  readonly history: Pick<HistoryTransfer, 'take' | 'awaitJournal'>;
  /** Repairs a key from all its replicas, because one intact copy is not enough to restore a corrupt record. */
  readonly coordinator: { repairLater(bucket: Bucket, recordKey: Uint8Array): void };
  /** Sends this node's record to the key's other replicas in this region, so that they don't fetch it across the WAN too. */
  readonly passOn: (recordKey: Uint8Array) => void;
}

/** This node or the peer. */
type Side = 'here' | 'there';

export interface ExchangeRequest {
  readonly peer: NodeId;
  readonly ownerClass: OwnerClass;
  /** Defaults to `owned`. */
  readonly scope?: ComparedScope;
  /** If set, only this bucket's keys are repaired. */
  readonly bucket?: string | undefined;
  /** If true, counts the differences without repairing them. */
  readonly dryRun?: boolean;
  /** If set, only these keys are compared, because the rest are known to be in sync. */
  readonly keys?: readonly Uint8Array[] | undefined;
  /** If true, the sync is one-way: the peer gets this node's data, but not the reverse. */
  readonly isTransfer?: boolean;
  /**
   * Called if this node or the peer has no space for a record. Returns the copies that other nodes must hold for the exchange to
   * succeed anyway, or `undefined` if it must fail.
   */
  readonly copiesToLack?: (where: Side, recordKey: Uint8Array) => readonly RequiredCopies[] | undefined;
  /** If true, the partitions that have trees are repaired while other trees are being built. The outcome is still `not-ready`. */
  readonly allowsPartial?: boolean;
  /** True if the peer is in another region. The exchange then keeps more requests in flight. */
  readonly isRemote?: boolean;
  /** If true, the exchange is postponed while the peer is replaying a backlog of hints to this region, or either node receives one. */
  readonly yieldsToHints?: boolean;
  readonly isReceivingHints?: () => boolean;
  readonly throttle: Throttle;
  /** Aborting this signal stops the exchange before its next step. */
  readonly signal: AbortSignal;
}

export interface ExchangeCounts extends ExchangeTraffic {
  /** The fraction of the exchange that is complete, from 0 to 1. */
  progress: number;
  partitionsCompared: number;
  keysCompared: number;
  keysDiffering: number;
  keysRepaired: number;
  /** The number of keys that the two nodes couldn't repair on their own. */
  keysLeft: number;
}

export type ExchangeOutcome =
  /** All data that the nodes shared at the start is in sync and durable on the peer. Both nodes used map `mapVersion` throughout. */
  | {
      readonly kind: 'equal';
      readonly storedMark: number;
      readonly process: StoreProcess;
      readonly mapVersion: number;
      readonly store: ReportedStore;
      /** See `ExchangePeer.place`. */
      readonly place: PeerPlace | undefined;
      /** True if the peer's store had started empty and was still syncing when the exchange began. */
      readonly isPeerSyncing?: boolean | undefined;
      /** See `ExchangePeer.isReliable`. */
      readonly isPeerReliable: boolean;
    }
  /**
   * The trees were fully compared, but the nodes may still differ. Either some keys couldn't be repaired, or
   * the exchange was a dry run or covered only one bucket.
   */
  | { readonly kind: 'looked' }
  /**
   * The exchange was postponed or partial. Either a node is still building its trees, or the peer is replaying hints
   * (see `yieldsToHints`).
   */
  | { readonly kind: 'not-ready'; readonly where: Side }
  | { readonly kind: 'stopped' }
  | ExchangeFailure;

/** The number of partitions that are listed and repaired concurrently. */
const workersMax = 4;
/** Each partition takes at least three round trips, so a peer in another region needs more workers. */
const remoteWorkersMax = 64;
/** If large records take this long each, the link is the bottleneck. */
const narrowKeyMs = 50;
const remoteParentsMax = 256;
/** The number of keys per partition that are repaired concurrently. They share an fsync on each side. */
const keysMax = 16;
const pageKeys = 2_000;
/** An exchange ends after this many keys were rejected for lack of space, because it would send them all again in every round. */
const rejectedKeysMax = 256;
/** The delay at the fault injection point `comparison-ends-late`. */
const lateMs = 1_000;

/** Runs an exchange and updates `counts` as it goes. Rejects with EngineError if the local disk fails. */
export async function runExchange(
  dependencies: ExchangeRunDependencies,
  request: ExchangeRequest,
  counts: ExchangeCounts,
): Promise<ExchangeOutcome> {
  if (!dependencies.layout.isMember(request.peer))
    return { kind: 'failed', why: 'away', message: 'not a member' };
  return await new ExchangeRun(dependencies, request, counts).run();
}

export function noCounts(): ExchangeCounts {
  return {
    progress: 0,
    partitionsCompared: 0,
    keysCompared: 0,
    keysDiffering: 0,
    keysRepaired: 0,
    keysLeft: 0,
    bytesExchanged: 0,
    calls: 0,
  };
}

type Ending = Exclude<ExchangeOutcome, { readonly kind: 'equal' | 'looked' }>;

class ExchangeRun {
  readonly #deps: ExchangeRunDependencies;
  readonly #request: ExchangeRequest;
  readonly #counts: ExchangeCounts;
  readonly #peer: ExchangePeer;
  readonly #shared: readonly PartitionId[];
  /** Set only for a peer in another region. */
  readonly #window: KeyWindow | undefined;
  #isLinkNarrow = false;
  #isPeerSyncing: boolean | undefined;
  readonly #workers = new Set<Promise<void>>();
  /** Set if a node was still building trees, so that the exchange may have skipped partitions. */
  #unbuilt: Side | undefined;
  /** Set if a node had no space for a key that it needs. */
  #noSpace: ExchangeFailure | undefined;
  /** The reason that the exchange ended early. */
  #ending: Ending | undefined;
  /** An error thrown by a worker, which means a disk failure or a bug. */
  #thrown: { readonly error: unknown } | undefined;

  constructor(dependencies: ExchangeRunDependencies, request: ExchangeRequest, counts: ExchangeCounts) {
    this.#deps = dependencies;
    this.#request = request;
    this.#counts = counts;
    const { peer, ownerClass, scope = 'owned' } = request;
    // Reset the traffic counters, because a retry may reuse `counts` and must not report the earlier attempt's traffic again.
    Object.assign(counts, { calls: 0, bytesExchanged: 0 });
    this.#window = request.isRemote === true ? new KeyWindow() : undefined;
    this.#peer = this.#connect(peer, this.#window);
    this.#shared = dependencies.trees.sharedPartitions(peer, ownerClass, scope);
  }

  #connect(node: NodeId, window?: KeyWindow): ExchangePeer {
    const { env, layout, peers } = this.#deps;
    const { ownerClass, scope = 'owned', throttle } = this.#request;
    const link = peers.background(node);
    return new ExchangePeer({
      env,
      layout,
      link,
      throttle,
      ownerClass,
      scope,
      traffic: this.#counts,
      window,
    });
  }

  async run(): Promise<ExchangeOutcome> {
    const { trees, env } = this.#deps;
    const { ownerClass, dryRun, bucket, keys, allowsPartial = false } = this.#request;
    if (keys === undefined && !allowsPartial && !trees.ready(ownerClass))
      return { kind: 'not-ready', where: 'here' };
    const process = this.#peer.process;
    if (process === undefined) return { kind: 'failed', why: 'away', message: 'not connected' };
    try {
      await (keys === undefined ? this.#walk() : this.#repair(keys));
    } finally {
      await Promise.all(this.#workers);
    }
    if (this.#thrown !== undefined) throw this.#thrown.error;
    if (this.#ending !== undefined) return this.#ending;
    if (this.#noSpace !== undefined) return this.#noSpace;
    if (this.#unbuilt !== undefined) return { kind: 'not-ready', where: this.#unbuilt };
    this.#counts.progress = 1;
    if (dryRun || bucket !== undefined || this.#counts.keysLeft > 0) return { kind: 'looked' };
    // Fault injection. This is safe because clients may write at any point during an exchange.
    if (env.rarePath('comparison-ends-late')) await sleep(env.timers, lateMs);
    const ended = await this.#peer.end();
    if (ended.kind === 'failed') return ended;
    const now = this.#peer.process;
    if (now === undefined || !isSameProcess(now, process)) {
      // The previous process may have lost the compared data when it exited.
      return { kind: 'failed', why: 'away', message: 'the peer restarted during the exchange' };
    }
    await this.#deps.history.take(ownerClass, ended);
    const { storedMark, replica, newestEpoch, keepsHints } = ended;
    return (
      this.#peer.outdated ?? {
        kind: 'equal',
        storedMark,
        process,
        mapVersion: this.#peer.startMapVersion,
        store: { replica, newestEpoch, keepsHints },
        place: this.#peer.place,
        isPeerSyncing: this.#isPeerSyncing,
        isPeerReliable: this.#peer.isReliable,
      }
    );
  }

  get #isOver(): boolean {
    if (this.#request.signal.aborted) this.#ending ??= { kind: 'stopped' };
    this.#ending ??= this.#peer.outdated;
    return this.#ending !== undefined || this.#thrown !== undefined;
  }

  async #walk(): Promise<void> {
    const { trees, env } = this.#deps;
    const { peer, ownerClass, scope = 'owned', isRemote = false, yieldsToHints = false } = this.#request;
    const shared = this.#shared;
    if (shared.length === 0) return;
    const waiting = this.#deps.history.awaitJournal(peer, ownerClass, shared);
    if (waiting !== undefined && !(await waiting)) return this.#end({ kind: 'not-ready', where: 'here' });
    const exchange = new Exchange(
      { partitions: shared.length, groupSize: partitionsPerGroup, leaves: leavesPerPartition },
      { parentsMax: isRemote ? remoteParentsMax : parentsMax, random: () => env.random.fraction() },
    );
    while (!this.#isOver) {
      const step = exchange.next();
      if (step.kind === 'done') return;
      if (step.kind === 'differ') {
        await this.#compareLater(shared[step.partition] as PartitionId, step.leaves);
        continue;
      }
      const { level } = step;
      // The tree traversal uses indexes into the list of shared partitions, but messages use partition numbers.
      const parents = level === 3 ? step.parents.map((place) => shared[place] as number) : step.parents;
      // An incomplete tree could match the peer's by lacking the same records.
      const earlier =
        isRemote && trees.ready(ownerClass)
          ? trees.hashes(peer, ownerClass, scope, level, parents)
          : undefined;
      const theirs = await this.#peer.readTree(level, parents);
      if (theirs.kind === 'failed') return this.#end(theirs);
      if (theirs.kind === 'not-ready' || (yieldsToHints && theirs.replaying === true))
        return this.#end({ kind: 'not-ready', where: 'there' });
      this.#isPeerSyncing ??= theirs.syncing;
      // A new map may change which partitions the nodes share.
      if (this.#isOver) return;
      const own = trees.hashes(peer, ownerClass, scope, level, parents);
      if (own === undefined) return this.#end({ kind: 'not-ready', where: 'here' });
      if (!trees.ready(ownerClass)) this.#unbuilt ??= 'here';
      if (!theirs.ready) this.#unbuilt ??= 'there';
      if (this.#unbuilt !== undefined && this.#request.allowsPartial !== true) return;
      const closest = earlier === undefined ? own : closestHashes(earlier, own, theirs.hashes);
      const skips = level === 2 && this.#unbuilt !== undefined;
      if (!exchange.told(skips ? skippingUnbuilt(closest, theirs.hashes) : closest, theirs.hashes)) {
        const message = `expected ${own.length} bytes of hashes, got ${theirs.hashes.length}`;
        return this.#end({ kind: 'failed', why: 'malformed', message });
      }
      this.#counts.progress = exchange.progress;
      this.#counts.partitionsCompared = Math.round(exchange.progress * shared.length);
    }
  }

  get #workersMax(): number {
    if (this.#window !== undefined) return remoteWorkersMax;
    // More workers would only queue records, which concurrent exchanges would then find missing and send too.
    return this.#isLinkNarrow ? 1 : workersMax;
  }

  /** Waits for a free worker, then starts comparing the keys under the leaves. */
  async #compareLater(partition: PartitionId, leaves: readonly number[]): Promise<void> {
    while (this.#workers.size >= this.#workersMax) await Promise.race(this.#workers);
    const worker = this.#compareKeys(partition, leaves)
      .catch((error: unknown) => {
        this.#thrown ??= { error };
      })
      .finally(() => this.#workers.delete(worker));
    this.#workers.add(worker);
  }

  async #compareKeys(partition: PartitionId, leaves: readonly number[]): Promise<void> {
    const difference = new ListingDifference();
    let compared = 0;
    while (!this.#isOver) {
      const step = difference.next();
      this.#counts.keysCompared += difference.compared - compared;
      compared = difference.compared;
      if (step.kind === 'done') return;
      if (step.kind === 'differ') {
        const { env, peers } = this.#deps;
        const promptMs = env.clock.monotonicMs() + step.keys.length * narrowKeyMs;
        await this.#repair(step.keys);
        this.#isLinkNarrow =
          env.clock.monotonicMs() > promptMs && peers.background(this.#request.peer).isTransferring;
        continue;
      }
      const page = await this.#page(step.side, partition, leaves, step.after ?? new Uint8Array(0));
      if (page.kind === 'failed') return this.#end(page);
      const { yieldsToHints, isReceivingHints } = this.#request;
      if (yieldsToHints && (page.page.replaying || isReceivingHints?.()))
        return this.#end({ kind: 'not-ready', where: page.page.replaying ? 'there' : 'here' });
      if (!difference.give(step.side, page.page)) {
        return this.#end({ kind: 'failed', why: 'malformed', message: 'a key listing is out of order' });
      }
    }
  }

  async #page(
    side: 'own' | 'theirs',
    partition: PartitionId,
    leaves: readonly number[],
    after: Uint8Array,
  ): ReturnType<ExchangePeer['listLeaves']> {
    const { ownerClass } = this.#request;
    const { env, trees } = this.#deps;
    // Fault injection. This is safe because each page starts after the previous page's last key.
    const limit = env.rarePath('comparison-page-of-one') ? 1 : pageKeys;
    if (side === 'theirs') return await this.#peer.listLeaves(partition, leaves, after, limit);
    return { kind: 'page', page: await trees.leafEntries(ownerClass, partition, leaves, after, limit) };
  }

  async #repair(keys: readonly Uint8Array[]): Promise<void> {
    const { bucket } = this.#request;
    const chosen = bucket === undefined ? keys : keys.filter((key) => bucketNameOf(key) === bucket);
    await forEachConcurrently(
      chosen,
      Math.min(keysMax, chosen.length),
      (key) => this.#window?.run(() => this.#repairKey(key)) ?? this.#repairKey(key),
    );
  }

  async #repairKey(recordKey: Uint8Array): Promise<void> {
    if (this.#isOver) return;
    const { records, tombstones, layout, coordinator } = this.#deps;
    const counts = this.#counts;
    const { dryRun, isTransfer } = this.#request;
    const repairOne = dryRun ? checkKey : isTransfer === true ? transferKey : repairKey;
    let repair: KeyRepair;
    try {
      const onPulled = this.#request.isRemote === true ? this.#deps.passOn : undefined;
      repair = await repairOne({ records, peer: this.#peer, tombstones, onPulled }, recordKey);
    } catch (error) {
      if (error instanceof NoSpaceError) return await this.#rejected('here', recordKey, error.message);
      if (!(error instanceof MalformedError)) throw error;
      // The record can't be decoded or its bucket is unknown, so the replicas can't sync it.
      this.#leave();
      return;
    }
    switch (repair.kind) {
      case 'equal':
        return;
      case 'repaired':
        counts.keysDiffering++;
        if (!dryRun) counts.keysRepaired++;
        return;
      case 'corrupt': {
        this.#leave();
        const bucket = layout.bucketOf(recordKey);
        if (!dryRun && bucket !== undefined) coordinator.repairLater(bucket, recordKey);
        return;
      }
      case 'failed':
        if (repair.why === 'no-space') return await this.#rejected('there', recordKey, repair.message);
        if (repair.why !== 'rejected') return this.#end(repair);
        // The record is too large to send, or the peer isn't allowed to store it. Other records aren't affected, so continue.
        this.#leave();
        return;
    }
  }

  /** Handles a key that a node has no space for. The exchange continues, because that node can still apply deletes and send data. */
  async #rejected(where: Side, recordKey: Uint8Array, message: string): Promise<void> {
    if (await this.#mayLack(where, recordKey)) return;
    this.#leave();
    this.#noSpace ??= { kind: 'failed', why: 'no-space', message };
    if (this.#counts.keysLeft >= rejectedKeysMax) this.#end(this.#noSpace);
  }

  /** Returns true if enough other nodes hold the record that this node or the peer has no space for. */
  async #mayLack(where: Side, recordKey: Uint8Array): Promise<boolean> {
    const required = this.#request.copiesToLack?.(where, recordKey)?.filter(({ count }) => count > 0);
    if (required === undefined || required.length === 0) return required !== undefined;
    const held =
      where === 'here' ? await this.#peer.read(recordKey) : this.#deps.records.readStored(recordKey);
    if (held.kind !== 'found') return false;
    const holders = new Set<NodeId>();
    for (const node of new Set(required.flatMap(({ nodes }) => nodes))) {
      if (this.#isOver) break;
      if (await holdsRecord(this.#connect(node), recordKey, held.record)) holders.add(node);
      if (required.every(({ nodes, count }) => nodes.filter((each) => holders.has(each)).length >= count))
        return true;
    }
    return false;
  }

  /** Records a key that the two nodes can't repair on their own. */
  #leave(): void {
    this.#counts.keysDiffering++;
    this.#counts.keysLeft++;
  }

  #end(ending: Ending): void {
    this.#ending ??= ending;
  }
}
