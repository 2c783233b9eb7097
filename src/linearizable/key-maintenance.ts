/**
 * Makes the leaders of linearizable keys write them again if an owner lacks the newest record or has a damaged one. Owners cannot
 * always copy such records from each other, because they may have promised a later round since.
 *
 * Nobody waits for this. What fails is found again by the next comparison or the next read.
 */

import type { ReportedDamage } from '../core/linearizable/asking.ts';
import { repairRecord, rewriteRecord } from '../core/linearizable/key-maintenance.ts';
import type { AskedKey } from '../core/linearizable/owner-query.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import type { Env } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import type { LeadKey } from '../gen/kindred/peer/v1/peer.ts';
import type { KeyCoordinator } from './key-coordinator.ts';

export interface KeyUpkeepDependencies {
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
  readonly damage: ReportedDamage | undefined;
}

const keysMax = 10_000;
const lanesMax = 16;
const tendMsMax = 5_000;
const mendMsMin = 1_000;

export class KeyUpkeep {
  readonly #deps: KeyUpkeepDependencies;
  readonly #waiting = new Map<string, Waiting>();
  /** Keys that were tended a moment ago, the last one at the end, and whether an owner had reported damage. */
  readonly #mended = new Map<string, { readonly atMs: number; readonly isReported: boolean }>();
  #lanes = 0;

  constructor(dependencies: KeyUpkeepDependencies) {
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
  damaged(recordKey: Uint8Array, replication: number, damage?: ReportedDamage): void {
    const mended = this.#mended.get(nameOf(recordKey));
    const isNews = damage !== undefined && mended?.isReported === false;
    if (mended === undefined || isNews || this.#nowMs - mended.atMs >= mendMsMin)
      this.later(recordKey, replication, damage);
  }

  /** `damage`: see `damaged`. */
  later(recordKey: Uint8Array, replication: number, damage?: ReportedDamage): void {
    const name = nameOf(recordKey);
    if (this.#waiting.size >= keysMax && !this.#waiting.has(name)) return;
    const known = this.#waiting.get(name);
    // Copied, because the key may be part of a received message.
    this.#waiting.set(name, { recordKey: recordKey.slice(), replication, damage: damage ?? known?.damage });
    if (this.#lanes < lanesMax) void this.#lane();
  }

  /** Does this for another node, if this node leads the key or may lead it. Otherwise resolves with the leader. */
  async lead(
    { key: recordKey, replaces, damagedStore: owner, damage }: LeadKey,
    replication: number,
  ): ReturnType<KeyCoordinator['tendHere']> {
    const { coordinator } = this.#deps;
    const key: AskedKey = coordinator.keyOf(new Uint8Array(recordKey), replication);
    const begin = this.#begin(owner === 0 ? undefined : { owner, damage });
    return await coordinator.tendHere(key, replaces, begin, this.#deadlineMs);
  }

  #begin(damage: ReportedDamage | undefined): typeof repairRecord {
    if (damage === undefined && !this.#deps.isCopying()) return repairRecord;
    return (lead, key) => rewriteRecord(lead, key, damage);
  }

  get #nowMs(): number {
    return this.#deps.env.clock.monotonicMs();
  }

  get #deadlineMs(): number {
    return this.#nowMs + tendMsMax;
  }

  #remember(name: string, isReported: boolean): void {
    const nowMs = this.#nowMs;
    for (const [old, { atMs }] of this.#mended) {
      if (nowMs - atMs < mendMsMin) break;
      this.#mended.delete(old);
    }
    this.#mended.delete(name);
    this.#mended.set(name, { atMs: nowMs, isReported });
  }

  async #lane(): Promise<void> {
    this.#lanes++;
    const { coordinator, throttle, isKept, onError } = this.#deps;
    try {
      for (const [name, { recordKey, replication, damage }] of this.#waiting) {
        this.#waiting.delete(name);
        await throttle.take(1, 0);
        // This node's own store may have dropped the deleted bucket already, and would take the key back.
        if (!isKept(recordKey)) continue;
        this.#remember(name, damage !== undefined);
        const told = { damagedStore: damage?.owner ?? 0, damage: damage?.damage ?? 0 };
        await coordinator.tend(recordKey, replication, this.#begin(damage), told, this.#deadlineMs);
      }
    } catch (error) {
      onError(error);
    } finally {
      this.#lanes--;
    }
  }
}
