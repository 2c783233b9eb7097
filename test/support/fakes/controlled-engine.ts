/** An in-memory engine that lets a test block writes, inject failures and corrupt data. */

import {
  EngineError,
  type EngineOperation,
  type KeyRange,
  type StorageEngine,
} from '../../../src/storage/engine.ts';
import { openMemoryEngine } from '../../../src/storage/engines/memory.ts';

export class ControlledEngine implements StorageEngine {
  readonly kind = 'memory';
  readonly tailDropped = false;
  /** If set, every read and write fails with this error. */
  failure: EngineError | undefined;
  writes = 0;
  syncedWrites = 0;
  readonly #engine: StorageEngine = openMemoryEngine();
  #held: PromiseWithResolvers<void> | undefined;

  hold(): void {
    this.#held ??= Promise.withResolvers<void>();
  }

  release(): void {
    this.#held?.resolve();
    this.#held = undefined;
  }

  async replace(
    range: KeyRange,
    change: (value: Uint8Array, key: Uint8Array) => Uint8Array,
  ): Promise<number> {
    let count = 0;
    for await (const [key, value] of this.#engine.entries(range)) {
      await this.#engine.write([{ kind: 'put', key, value: change(value, key) }], { sync: false });
      count++;
    }
    return count;
  }

  /** Returns a copy of this engine, like a volume snapshot. */
  async copy(): Promise<ControlledEngine> {
    const copy = new ControlledEngine();
    for await (const [key, value] of this.#engine.entries({
      from: Uint8Array.of(0),
      to: Uint8Array.of(0xff),
    })) {
      await copy.write([{ kind: 'put', key, value }], { sync: true });
    }
    return copy;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    if (this.failure !== undefined) throw this.failure;
    return this.#engine.get(key);
  }

  async write(operations: readonly EngineOperation[], options: { readonly sync: boolean }): Promise<void> {
    this.writes++;
    if (options.sync) this.syncedWrites++;
    await this.#held?.promise;
    if (this.failure !== undefined) throw this.failure;
    await this.#engine.write(operations, options);
  }

  entries(range: KeyRange): AsyncIterable<readonly [Uint8Array, Uint8Array]> {
    return this.#engine.entries(range);
  }

  sizeBytes(): Promise<number> {
    return this.#engine.sizeBytes();
  }

  flush(): Promise<void> {
    return this.#engine.flush();
  }

  close(): Promise<void> {
    return this.#engine.close();
  }
}

export function brokenDisk(): EngineError {
  return new EngineError('io-error', 'the disk is broken');
}
