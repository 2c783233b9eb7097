/** A bounded, deduplicated queue of keys to repair in the background, a few at a time. */

import { mapKeyOf } from '../core/bytes.ts';
import type { Strength } from '../core/consistency-level.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { Span } from '../observe/tracing/span.ts';

export interface RepairKey {
  readonly bucket: Bucket;
  readonly recordKey: Uint8Array;
  /** If set, the repair covers only the local replicas for this consistency level. */
  readonly local?: Strength | undefined;
  /** The span of the operation that requested the repair. It is set only if that operation is sampled. */
  readonly span?: Span | undefined;
}

const runningMax = 16;

export class RepairBacklog {
  readonly #waiting = new Map<string, RepairKey>();
  readonly #running = new Set<string>();
  readonly #waitingMax: number;
  readonly #repair: (key: RepairKey) => Promise<void>;

  /** `repair` must not reject. */
  constructor(waitingMax: number, repair: (key: RepairKey) => Promise<void>) {
    this.#waitingMax = waitingMax;
    this.#repair = repair;
  }

  get pending(): number {
    return this.#waiting.size + this.#running.size;
  }

  /**
   * Queues a key for repair. The key is dropped if the backlog is full or the key is already being repaired.
   * The next read detects any remaining divergence.
   */
  add(key: RepairKey): void {
    const name = mapKeyOf(key.recordKey);
    if (this.#running.has(name) || this.#waiting.size >= this.#waitingMax) return;
    // A local repair must not replace a queued repair, which may cover all regions.
    if (key.local === undefined || !this.#waiting.has(name)) this.#waiting.set(name, key);
    if (this.#running.size < runningMax) void this.#work();
  }

  /** Repairs keys until the queue is empty. Each worker holds one entry in `#running`. */
  async #work(): Promise<void> {
    for (const [name, key] of this.#waiting) {
      this.#waiting.delete(name);
      this.#running.add(name);
      await this.#repair(key);
      this.#running.delete(name);
    }
  }
}
