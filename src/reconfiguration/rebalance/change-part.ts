/**
 * Performs this node's work in each phase of a membership change. The change advances when all members report that they are done.
 * - Copy: a new replica copies its partitions and runs one anti-entropy exchange with the old replicas. Every member replays its
 *   hints for the keys that are moving.
 * - Joint: every new replica runs an exchange with every old replica. Only exchanges that started under the current map count. New
 *   hints are replayed too, and new replicas copy the request histories.
 * - Cleanup: a former replica transfers any remaining writes (late-writes.ts) and drops the data that it no longer owns. The change
 *   waits for this, because a leftover value could reappear if the node regains the key after its tombstone is collected.
 */

import type { NodeContext } from '../../context/node-context.ts';
import type { ChangeStep, ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import type { DiskLevels } from '../../core/disk-reserve.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { CopyCounts } from '../../core/layout/copy-sources.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import { unthrottled } from '../../core/rate-limit/throttle.ts';
import { Semaphore } from '../../env/async.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { ChangeProgress } from '../../gen/kindred/peer/v1/peer.ts';
import type { AntiEntropy, WantedExchange } from '../../repair/anti-entropy/anti-entropy.ts';
import type { ExchangeOutcome } from '../../repair/anti-entropy/exchange-run.ts';
import type { RequiredCopies } from '../../repair/core/exchange.ts';
import type { HintTransfer } from '../../repair/hints/hint-transfer.ts';
import { logFailure } from '../../storage/log-failure.ts';
import { type CopyPlan, mustCompare, mustRaiseEpochFloor, planCopy } from '../core/change-duties.ts';
import { copiesToStayBehind, diskSpaceAdvice, mayCopyIntoReserve } from '../core/full-replicas.ts';
import type { DroppedBuckets } from './dropped-buckets.ts';
import type { LateWrites } from './late-writes.ts';
import type { CopyPartitions } from './partition-copy.ts';
import type { UnownedRecords } from './unowned-records.ts';

export interface ChangePartDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout' | 'store'> {
  readonly lateWrites: Pick<LateWrites, 'keysFor' | 'forget'>;
  readonly unownedRecords: Pick<UnownedRecords, 'drop' | 'dropMissed'>;
  readonly droppedBuckets: Pick<DroppedBuckets, 'upTo' | 'prepare'>;
  readonly hints: Pick<HintTransfer, 'waitsFor'>;
  readonly copyPartitions: CopyPartitions;
  /** See `HistoryCopy` and `copyAttempts`. */
  readonly copyHistories: (scope: 'incoming', signal: AbortSignal) => Promise<boolean>;
  readonly antiEntropy: Pick<AntiEntropy, 'compare'>;
  /**
   * Returns the newest settled epoch. No hint holds a write that this store coordinated in that epoch or an
   * earlier one. See `SettledStore`.
   */
  readonly settledEpoch: () => Promise<number>;
  readonly diskFree: () => number;
  readonly disks: Pick<DiskLevels, 'of'>;
  /** Returns true if this store is in sync, so that it can vote on linearizable keys in place of a lost store. */
  readonly isLevel: () => boolean;
}

const retryMs = 250;
const retryMsMax = 4_000;

const incompleteReasons = {
  looked: 'some keys must first be repaired from other replicas',
  'not-ready': 'Merkle trees are being rebuilt from disk',
  stopped: 'it was interrupted',
} as const;

export class ChangePart implements BackgroundService {
  readonly #deps: ChangePartDependencies;
  readonly #tasks: TaskGroup;
  /** Ensures that the work for a new map doesn't start until the work for the previous map has ended. */
  readonly #exclusive = new Semaphore(1);
  /** Aborted when this node adopts a new map, or when `stop` is called. */
  #underMap = new AbortController();
  #plan: CopyPlan | undefined;
  #counts: CopyCounts = { partitionsDone: 0, records: 0, bytes: 0 };
  /** The number of records and bytes copied in earlier membership changes. */
  #before = { records: 0, bytes: 0 };
  /** The exchanges that have succeeded under the current map. Each entry is an owner class and a peer ID, joined by a space. */
  #compared = new Set<string>();
  #waitsFor = '';
  /**
   * The retry delay. It doubles after each incomplete copy of the request histories, because every attempt
   * scans the keys again.
   */
  #retryMs = retryMs;
  #doneUnder = 0;
  #settledEpoch = 0;

  constructor(dependencies: ChangePartDependencies) {
    const { env, log, layout } = dependencies;
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(env.timers, logFailure(log, 'a membership change'));
    layout.onChange(() => this.start());
  }

  /** Starts the work that the current map requires. */
  start(): void {
    const { step } = this.#deps.layout;
    this.#underMap.abort();
    this.#underMap = new AbortController();
    this.#compared = new Set();
    this.#retryMs = retryMs;
    this.#waitsFor = '';
    if (step === undefined) this.#plan = undefined;
    // Defer the work, because client requests are paused until all map listeners return.
    else this.#attemptAfter(0, step, this.#underMap.signal);
  }

  stop(): Promise<void> {
    this.#underMap.abort();
    return this.#tasks.stop();
  }

  /** Deletes data that must be gone before `map` is adopted. Requests are paused while it runs. Rejects with EngineError. */
  async dropObsolete(map: ClusterMap): Promise<void> {
    this.#underMap.abort();
    await this.#deps.droppedBuckets.prepare(map);
    // The records that were already copied are dropped too, because they may be out of date.
    if (await this.#deps.unownedRecords.dropMissed(map)) this.#plan = undefined;
  }

  /** The number of records and bytes copied since this process started. */
  get copied(): { readonly records: number; readonly bytes: number } {
    const { records, bytes } = this.#counts;
    return { records: this.#before.records + records, bytes: this.#before.bytes + bytes };
  }

  get progress(): ChangeProgress {
    const { layout, store, diskFree, droppedBuckets, isLevel } = this.#deps;
    const done = layout.step === undefined || this.#doneUnder === layout.version;
    return {
      ...this.#counts,
      number: layout.version,
      store: store.identity.replicaId,
      done,
      waitsFor: done ? '' : this.#waitsFor,
      partitions: this.#plan?.incoming.size ?? 0,
      diskFree: diskFree(),
      settledEpoch: done && layout.step === 'cleanup' ? this.#settledEpoch : 0,
      droppedUpTo: droppedBuckets.upTo,
      ...(isLevel() && { isLevel: true }),
    };
  }

  /** Members that were declared lost in this change. */
  get #lost(): readonly NodeId[] {
    return this.#deps.layout.map.change?.without ?? [];
  }

  /** Retries until the phase is done or `signal` is aborted. */
  #attemptAfter(delayMs: number, step: ChangeStep, signal: AbortSignal): void {
    const attempt = async (): Promise<void> => {
      if (signal.aborted) return;
      let isDone = false;
      try {
        isDone = (await this.#work(step, signal)) && !signal.aborted;
      } finally {
        if (isDone) this.#doneUnder = this.#deps.layout.version;
        else this.#attemptAfter(this.#retryMs, step, signal);
      }
    };
    this.#tasks.after(delayMs, () => this.#exclusive.run(attempt));
  }

  /** Returns true if this node has finished its work for the phase. */
  async #work(step: ChangeStep, signal: AbortSignal): Promise<boolean> {
    const { layout, disks, hints, unownedRecords, settledEpoch } = this.#deps;
    if (step === 'copy' && !(await this.#copy(signal))) return false;
    if (!(await this.#compareAll(step, signal))) return false;
    const target = await hints.waitsFor(signal);
    if (target !== undefined) {
      const cause =
        disks.of(target) === 'full' ? `, whose disk is almost full; ${diskSpaceAdvice(step)}` : '';
      this.#waitsFor = `replaying hints for ${target}${cause}`;
      return false;
    }
    if (step === 'joint') {
      this.#waitsFor = 'copying the request IDs of linearizable keys';
      if (!(await this.#deps.copyHistories('incoming', signal))) {
        if (!signal.aborted) this.#retryMs = Math.min(retryMsMax, this.#retryMs * 2);
        return false;
      }
    }
    await this.#flush();
    if (signal.aborted) return false;
    if (step !== 'cleanup') return true;
    this.#waitsFor = 'removing its copies of any partitions that have moved to other nodes';
    // Erasing a bucket's large values from a region needs room for the other values in their files.
    if (layout.region !== undefined && disks.of(layout.self.id) !== 'ok')
      this.#waitsFor += `, on a disk that is almost full; if this doesn't finish, ${diskSpaceAdvice(step)}`;
    await unownedRecords.drop(signal);
    // A power failure could undo an unsynced removal.
    await this.#flush();
    this.#settledEpoch = await settledEpoch();
    return true;
  }

  /** Returns true if all incoming partitions have been copied. */
  async #copy(signal: AbortSignal): Promise<boolean> {
    const { layout, store, disks, copyPartitions } = this.#deps;
    const self = layout.self.id;
    if (this.#plan === undefined) {
      this.#before = this.copied;
      this.#counts = { partitionsDone: 0, records: 0, bytes: 0 };
    }
    const changed = layout.classNumbers.flatMap((ownerClass) => layout.changedPartitions(ownerClass));
    const plan = planCopy(self, changed, this.#lost, this.#plan);
    const { incoming, missing } = plan;
    this.#plan = plan;
    this.#counts.partitionsDone = incoming.size - missing.size;
    if (missing.size === 0) return true;
    const mayUseReserve = mayCopyIntoReserve(self, changed);
    const lacksSpace = mayUseReserve ? disks.of(self) === 'full' : disks.of(self) !== 'ok';
    this.#waitsFor = lacksSpace ? `waiting for free disk space; ${diskSpaceAdvice('copy')}` : 'copying';
    if (mustRaiseEpochFloor(plan)) await store.identity.epochs.raiseFloor();
    plan.isEpochFloorRaised = true;
    // Exclude lost replicas. If they were the only nodes that stored all of a partition's owner classes, the
    // copy would wait for them forever.
    const ownersOf = (partition: PartitionId): readonly (readonly NodeId[])[] =>
      layout.classNumbers
        .filter((ownerClass) => layout.isComing(ownerClass, partition, self))
        .map((ownerClass) => layout.placementFor(ownerClass).replicas(partition))
        .map((replicas) => replicas.filter((node) => !this.#lost.includes(node)))
        .filter((replicas) => replicas.length > 0);
    const isUrgent = !layout.map.present.members.some(({ id }) => id === self);
    return await copyPartitions({ missing, counts: this.#counts, ownersOf, isUrgent, mayUseReserve }, signal);
  }

  /** Returns true if all of the phase's exchanges have succeeded. Skips those that already succeeded under this map. */
  async #compareAll(step: ChangeStep, signal: AbortSignal): Promise<boolean> {
    const { layout, antiEntropy, lateWrites } = this.#deps;
    const self = layout.self.id;
    const isTransfer = step === 'cleanup';
    const options = { scope: 'held', throttle: unthrottled, isTransfer, signal } as const;
    let problem: string | undefined;
    for (const ownerClass of layout.classNumbers) {
      const due = layout
        .changedPartitions(ownerClass)
        .filter((each) => mustCompare(self, step, ownerClass, each, layout.region !== undefined));
      const peers = new Set(due.flatMap(({ present }) => present));
      for (const node of [self, ...this.#lost]) peers.delete(node);
      for (const peer of peers) {
        const name = `${ownerClass} ${peer}`;
        if (this.#compared.has(name)) continue;
        this.#waitsFor = `running anti-entropy with ${peer}`;
        const keys = isTransfer ? this.#lateKeysFor(peer, ownerClass) : undefined;
        const copiesToLack: WantedExchange['copiesToLack'] = (where, recordKey) => {
          const [full, holder] = where === 'here' ? [self, peer] : [peer, self];
          return signal.aborted
            ? undefined
            : this.#copiesToLack({ full, holder, step }, ownerClass, recordKey);
        };
        const end = await antiEntropy.compare({
          ...options,
          peer,
          replication: ownerClass,
          keys,
          copiesToLack,
        });
        // Fall back to a full exchange. For example, a local record may be corrupt and need repair from other replicas.
        if (end.kind === 'looked') lateWrites.forget();
        if (signal.aborted) return false;
        if (end.kind === 'equal') this.#compared.add(name);
        else {
          problem = `anti-entropy with ${peer} did not complete: ${reasonOf(end, step)}`;
        }
      }
    }
    if (problem !== undefined) this.#waitsFor = problem;
    return problem === undefined;
  }

  #copiesToLack(
    missing: { readonly full: NodeId; readonly holder: NodeId; readonly step: ChangeStep },
    ownerClass: OwnerClass,
    recordKey: Uint8Array,
  ): readonly RequiredCopies[] | undefined {
    const { layout } = this.#deps;
    const id = partitionOf(tokenOf(layout.hash64, recordKey), layout.partitions);
    const changed = layout.changedPartitions(ownerClass).find(({ partition }) => partition === id);
    if (changed === undefined) return [];
    return copiesToStayBehind({ ...missing, ...changed, lost: this.#lost }, layout.regionOf);
  }

  /** Returns the keys that may still need to be transferred to a peer, or `undefined` if they're unknown. */
  #lateKeysFor(peer: NodeId, ownerClass: OwnerClass): readonly Uint8Array[] | undefined {
    const { layout, lateWrites } = this.#deps;
    return lateWrites.keysFor(peer)?.filter((recordKey) => {
      if (layout.ownerClassOf(bucketNameOf(recordKey)) !== ownerClass) return false;
      const replicas = layout.replicasOf(recordKey) ?? [];
      return replicas.includes(peer) && !replicas.includes(layout.self.id);
    });
  }

  /** Flushes all merged records to disk, and advances the durable watermark so that peers can detect a rollback past this point. */
  async #flush(): Promise<void> {
    const { store } = this.#deps;
    await store.flush();
    await store.identity.saveHighWater(store.identity.highWaterMicros + 1);
  }
}

function reasonOf(end: Exclude<ExchangeOutcome, { readonly kind: 'equal' }>, step: ChangeStep): string {
  if (end.kind !== 'failed') return incompleteReasons[end.kind];
  return end.why === 'no-space' ? `${end.message}; ${diskSpaceAdvice(step)}` : end.message;
}
