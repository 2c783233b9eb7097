/**
 * An in-memory engine that simulates crashes. A kill keeps every applied write. A power failure keeps an arbitrary subset of the
 * unsynced writes, regardless of their order. This covers everything that a real engine can do, and more.
 */

import type { EngineOperation, KeyRange, StorageEngine } from '../../../src/storage/engine.ts';
import { openMemoryEngine } from '../../../src/storage/engines/memory.ts';

interface Batch {
  readonly operations: readonly EngineOperation[];
  durable: boolean;
}

export class LossyEngine implements StorageEngine {
  readonly kind = 'memory';
  readonly tailDropped = false;
  readonly #engine: StorageEngine = openMemoryEngine();
  readonly #applied: Batch[] = [];
  readonly #underWay = new Set<Batch>();
  #dead = false;

  /** Kills this engine and returns one with the surviving data. `survives` decides the fate of each write that may be lost. */
  async crash(kind: 'kill' | 'power', survives: () => boolean): Promise<LossyEngine> {
    this.#dead = true;
    const after = new LossyEngine();
    const left = this.#applied.filter(({ durable }) => kind === 'kill' || durable || survives());
    left.push(...[...this.#underWay].filter(survives));
    for (const { operations, durable } of left) {
      await after.#engine.write(operations, { sync: true });
      after.#applied.push({ operations, durable });
    }
    return after;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.#engine.get(key);
  }

  async write(operations: readonly EngineOperation[], options: { readonly sync: boolean }): Promise<void> {
    const batch = { operations, durable: options.sync };
    this.#underWay.add(batch);
    await tick();
    await this.#orNever();
    this.#underWay.delete(batch);
    this.#applied.push(batch);
    await this.#engine.write(operations, options);
    await tick();
    await this.#orNever();
  }

  async *entries(range: KeyRange): AsyncIterable<readonly [Uint8Array, Uint8Array]> {
    for await (const entry of this.#engine.entries(range)) {
      // Yield, so that writes can interleave with the scan.
      await tick();
      await this.#orNever();
      yield entry;
    }
  }

  sizeBytes(): Promise<number> {
    return this.#engine.sizeBytes();
  }

  async flush(): Promise<void> {
    const before = [...this.#applied];
    await tick();
    await this.#orNever();
    for (const batch of before) batch.durable = true;
  }

  close(): Promise<void> {
    return this.#engine.close();
  }

  async #orNever(): Promise<void> {
    if (this.#dead) await new Promise<never>(() => undefined);
  }
}

function tick(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
