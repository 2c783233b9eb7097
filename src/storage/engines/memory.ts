/** An in-memory engine for tests and the simulator. It is also the reference model for the other two engines. */

import { mapKeyOf } from '../../core/bytes.ts';
import { type EngineOperation, type KeyRange, positionOf, type StorageEngine } from '../engine.ts';
import { FailStop } from './engine-failure.ts';

export function openMemoryEngine(): StorageEngine {
  return new MemoryEngine();
}

class MemoryEngine implements StorageEngine {
  readonly kind = 'memory';
  readonly tailDropped = false;
  /** Sorted by key. Entries are replaced instead of modified, so iterators can hold on to them. */
  readonly #sorted: (readonly [Uint8Array, Uint8Array])[] = [];
  readonly #byKey = new Map<string, Uint8Array>();
  readonly #state = new FailStop('memory');
  #bytes = 0;

  get(key: Uint8Array): Uint8Array | undefined {
    this.#state.check();
    return this.#byKey.get(mapKeyOf(key))?.slice();
  }

  async write(operations: readonly EngineOperation[]): Promise<void> {
    this.#state.check();
    for (const operation of operations) this.#apply(operation);
  }

  async *entries(range: KeyRange): AsyncIterable<readonly [Uint8Array, Uint8Array]> {
    this.#state.check();
    const { limit = Number.POSITIVE_INFINITY, reverse = false } = range;
    const from = positionOf(this.#sorted, range.from);
    const to = positionOf(this.#sorted, range.to);
    const entries = reverse
      ? this.#sorted.slice(Math.max(from, to - limit), to).reverse()
      : this.#sorted.slice(from, Math.min(to, from + limit));
    for (const [key, value] of entries) {
      yield [key.slice(), value.slice()];
      this.#state.check();
    }
  }

  async sizeBytes(): Promise<number> {
    this.#state.check();
    return this.#bytes;
  }

  async flush(): Promise<void> {
    this.#state.check();
  }

  async close(): Promise<void> {
    if (!this.#state.close()) return;
    this.#sorted.length = 0;
    this.#byKey.clear();
  }

  #apply(operation: EngineOperation): void {
    const mapKey = mapKeyOf(operation.key);
    const old = this.#byKey.get(mapKey);
    const position = positionOf(this.#sorted, operation.key);
    if (old !== undefined) this.#bytes -= operation.key.length + old.length;
    if (operation.kind === 'delete') {
      if (old === undefined) return;
      this.#byKey.delete(mapKey);
      this.#sorted.splice(position, 1);
      return;
    }
    const value = operation.value.slice();
    this.#byKey.set(mapKey, value);
    this.#sorted.splice(position, old === undefined ? 0 : 1, [operation.key.slice(), value]);
    this.#bytes += operation.key.length + value.length;
  }
}
