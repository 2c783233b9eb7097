/**
 * Makes the leaders of linearizable keys write them again if an owner lacks the newest record or has a damaged one. Owners cannot
 * always copy such records from each other, because they may have promised a later round since.
 *
 * Nobody waits for this. What fails is found again by the next comparison or the next read.
 */

import type { ReportedCorruption } from '../core/linearizable/asking.ts';
import { repairRecord, rewriteRecord } from '../core/linearizable/key-maintenance.ts';
import type { AskedKey } from '../core/linearizable/owner-query.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import type { Env } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import type { LeadKey } from '../gen/kindred/peer/v1/peer.ts';
import type { KeyCoordinator } from './key-coordinator.ts';

export interface KeyMaintenanceDependencies {
  readonly env: Pick<Env, 'clock'>;
  readonly coordinator: Pick<KeyCoordinator, 'tend' | 'tendHere' | 'keyOf'>;
  readonly throttle: Throttle;
  /** Whether the bucket of a key still exists. */
  readonly isKept: (recordKey: Uint8Array) => boolean;
  /** Whether next owners are still copying what the present owners hold, and are not asked yet. */
  readonly isCopying: () => boolean;
  /** Either the store has failed and told its own listeners, or there is a bug. */
  readonly onError: (error: unknown) => void;
}

interface Waiting {
  readonly recordKey: Uint8Array;
  readonly replication: number;
  readonly damage: ReportedCorruption | undefined;
}

const keysMax = 10_000;
const workersMax = 16;
const tendMsMax = 5_000;
const repairMsMin = 1_000;

export class KeyMaintenance {
  readonly #deps: KeyMaintenanceDependencies;
  readonly #waiting = new Map<string, Waiting>();
  /** Keys that were tended a moment ago, the last one at the end, and whether an owner had reported damage. */
  readonly #repaired = new Map<string, { readonly atMs: number; readonly isReported: boolean }>();
  #workers = 0;

  constructor(dependencies: KeyMaintenanceDependencies) {
    this.#deps = dependencies;
  }

  /** The number of keys that wait. */
  get pending(): number {
    return this.#waiting.size;
  }

  /**
   * A record was found damaged. `damage`: its owner has reported it to this node as the leader. Every look at the key finds it again, also the one
   * that is to mend it. So where too few owners can show the key, the next attempt waits until somebody looks a second later.
   */
  damaged(recordKey: Uint8Array, replication: number, corruption?: ReportedCorruption): void {
    const repaired = this.#repaired.get(nameOf(recordKey));
    const isNews = corruption !== undefined && repaired?.isReported === false;
    if (repaired === undefined || isNews || this.#nowMs - repaired.atMs >= repairMsMin)
      this.later(recordKey, replication, corruption);
  }

  /** `damage`: see `damaged`. */
  later(recordKey: Uint8Array, replication: number, corruption?: ReportedCorruption): void {
    const name = nameOf(recordKey);
    if (this.#waiting.size >= keysMax && !this.#waiting.has(name)) return;
    const known = this.#waiting.get(name);
    // Copied, because the key may be part of a received message.
    this.#waiting.set(name, {
      recordKey: recordKey.slice(),
      replication,
      damage: corruption ?? known?.damage,
    });
    if (this.#workers < workersMax) void this.#worker();
  }

  /** Does this for another node, if this node leads the key or may lead it. Otherwise resolves with the leader. */
  async lead(
    { key: recordKey, replaces, damagedStore: owner, damage: corruption }: LeadKey,
    replication: number,
  ): ReturnType<KeyCoordinator['tendHere']> {
    const { coordinator } = this.#deps;
    const key: AskedKey = coordinator.keyOf(new Uint8Array(recordKey), replication);
    const begin = this.#begin(owner === 0 ? undefined : { owner, damage: corruption });
    return await coordinator.tendHere(key, replaces, begin, this.#deadlineMs);
  }

  #begin(corruption: ReportedCorruption | undefined): typeof repairRecord {
    if (corruption === undefined && !this.#deps.isCopying()) return repairRecord;
    return (lead, key) => rewriteRecord(lead, key, corruption);
  }

  get #nowMs(): number {
    return this.#deps.env.clock.monotonicMs();
  }

  get #deadlineMs(): number {
    return this.#nowMs + tendMsMax;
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
    const { coordinator, throttle, isKept, onError } = this.#deps;
    try {
      for (const [name, { recordKey, replication, damage: corruption }] of this.#waiting) {
        this.#waiting.delete(name);
        await throttle.take(1, 0);
        // This node's own store may have dropped the deleted bucket already, and would take the key back.
        if (!isKept(recordKey)) continue;
        this.#remember(name, corruption !== undefined);
        const told = { damagedStore: corruption?.owner ?? 0, damage: corruption?.damage ?? 0 };
        await coordinator.tend(recordKey, replication, this.#begin(corruption), told, this.#deadlineMs);
      }
    } catch (error) {
      onError(error);
    } finally {
      this.#workers--;
    }
  }
}
