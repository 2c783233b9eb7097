/**
 * Asks leaders to rewrite keys whose newest record is missing or corrupt on an acceptor. Acceptors can't always copy such records
 * from each other, because they may have since promised a higher ballot. Repairs are best effort: if one fails, the next
 * anti-entropy exchange or read detects the problem again.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { type OwnerClass, stableClassOf } from '../core/layout/owner-class.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { nameOf } from '../env/key-name.ts';
import type { LeadKey } from '../gen/kindred/peer/v1/peer.ts';
import { logFailure } from '../storage/log-failure.ts';
import type { ReportedCorruption } from './core/key-agreement.ts';
import { repairRecord, rewriteRecord } from './core/key-maintenance.ts';
import type { KnownLeader } from './core/leadership.ts';
import type { KeyCoordinator } from './key-coordinator.ts';

export interface KeyMaintenanceDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout'> {
  readonly keyCoordinator: Pick<KeyCoordinator, 'tend' | 'repairHere'>;
  readonly throttle: Throttle;
}

interface Waiting {
  readonly recordKey: Uint8Array;
  readonly ownerClass: OwnerClass;
  readonly corruption: ReportedCorruption | undefined;
}

const keysMax = 10_000;
const workersMax = 16;
const repairTimeoutMs = 5_000;
const repairMsMin = 1_000;

export class KeyMaintenance {
  readonly #deps: KeyMaintenanceDependencies;
  readonly #waiting = new Map<string, Waiting>();
  /** Recently repaired keys, oldest first. `isReported` is true if an acceptor had reported corruption. */
  readonly #repaired = new Map<string, { readonly atMs: number; readonly isReported: boolean }>();
  #workers = 0;

  constructor(dependencies: KeyMaintenanceDependencies) {
    this.#deps = dependencies;
  }

  /** Handles a corrupt record in the local store. Records in non-linearizable buckets are ignored. */
  foundCorrupt(recordKey: Uint8Array): void {
    const bucket = this.#deps.layout.bucketOf(recordKey);
    if (bucket?.conflictPolicy === 'linearizable') this.scheduleRepair(recordKey, stableClassOf(bucket));
  }

  /**
   * Schedules the repair of a corrupt record. `corruption` is set if this node is the leader and an acceptor reported the record.
   * Repeated reports within a second of a repair are ignored. This prevents a loop when too few acceptors have a readable record,
   * because each repair reads the key and so reports the corruption again.
   */
  scheduleRepair(recordKey: Uint8Array, ownerClass: OwnerClass, corruption?: ReportedCorruption): void {
    const repaired = this.#repaired.get(nameOf(recordKey));
    const isNews = corruption !== undefined && repaired?.isReported === false;
    if (repaired === undefined || isNews || this.#nowMs - repaired.atMs >= repairMsMin)
      this.later(recordKey, ownerClass, corruption);
  }

  later(recordKey: Uint8Array, ownerClass: OwnerClass, corruption?: ReportedCorruption): void {
    const name = nameOf(recordKey);
    if (this.#waiting.size >= keysMax && !this.#waiting.has(name)) return;
    const known = this.#waiting.get(name);
    // Copy the key, which may alias a received message.
    this.#waiting.set(name, {
      recordKey: recordKey.slice(),
      ownerClass,
      corruption: corruption ?? known?.corruption,
    });
    if (this.#workers < workersMax) void this.#worker();
  }

  /**
   * Repairs a key at a peer's request. If this node can't become the leader, the call resolves with the known
   * leader instead.
   */
  lead(
    key: AskedKey,
    { replaces, damagedStore: acceptor, damage: corruptionId }: LeadKey,
  ): Promise<KnownLeader | undefined> {
    const begin = this.#begin(acceptor === 0 ? undefined : { acceptor, corruptionId });
    return this.#deps.keyCoordinator.repairHere(key, replaces, begin, this.#deadlineMs);
  }

  #begin(corruption: ReportedCorruption | undefined): typeof repairRecord {
    // In the copy phase the leader doesn't query the new replicas yet, so it can't tell whether they have the record.
    if (corruption === undefined && this.#deps.layout.step !== 'copy') return repairRecord;
    return (lead, key) => rewriteRecord(lead, key, corruption);
  }

  get #nowMs(): number {
    return this.#deps.env.clock.monotonicMs();
  }

  get #deadlineMs(): number {
    return this.#nowMs + repairTimeoutMs;
  }

  #remember(name: string, isReported: boolean): void {
    const nowMs = this.#nowMs;
    for (const [old, { atMs }] of this.#repaired) {
      if (nowMs - atMs < repairMsMin) break;
      this.#repaired.delete(old);
    }
    this.#repaired.delete(name);
    this.#repaired.set(name, { atMs: nowMs, isReported });
  }

  async #worker(): Promise<void> {
    this.#workers++;
    const { keyCoordinator, throttle, layout, log } = this.#deps;
    try {
      for (const [name, { recordKey, ownerClass, corruption }] of this.#waiting) {
        this.#waiting.delete(name);
        await throttle.take(1, 0);
        // Skip keys of deleted buckets. The local store may have already dropped them, and a repair would bring them back.
        if (layout.bucketOf(recordKey)?.conflictPolicy !== 'linearizable') continue;
        this.#remember(name, corruption !== undefined);
        await keyCoordinator.tend(
          recordKey,
          ownerClass,
          this.#begin(corruption),
          corruption,
          this.#deadlineMs,
        );
      }
    } catch (error) {
      logFailure(log, 'repair of a linearizable key')(error);
    } finally {
      this.#workers--;
    }
  }
}
