/**
 * Keeps RocksDB's manifest small. Every flush and compaction appends to it, and RocksDB replaces it only at 1 GiB or when it opens the
 * database. The binding has no option for that limit, so the engine reopens the database in a quiet moment.
 */

import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { RocksDatabase } from '@harperfast/rocksdb-js';
import type { Timer, Timers } from '../../../env/env.ts';
import { measureSpace } from '../../data-directory/disk-space.ts';

export interface ManifestRenewalDependencies {
  readonly folder: string;
  readonly database: Pick<RocksDatabase, 'getDBIntProperty'>;
  /** Empties the write buffer, and then reopens the database if `isQuiet` and nothing reads it. Resolves with true if it has. */
  readonly reopen: (isQuiet: () => boolean) => Promise<boolean>;
  readonly onError: (cause: unknown) => void;
}

const pollIntervalMs = 10_000;
/** A new manifest lists every table, so the limit grows with the store. */
const growthMax = 4;
/** Opening creates a manifest and a log, and a failure would stop the node. */
const freeBytesMin = 128 * 2 ** 20;

export class ManifestRenewal {
  readonly #deps: ManifestRenewalDependencies;
  readonly #bytesMin: number;
  #timer: Timer | undefined;
  #openedBytes: number | undefined;
  #isBusy = false;

  /** A manifest of up to `bytesMin` is never replaced. The default is enough for about 3,000 flushes. */
  constructor(dependencies: ManifestRenewalDependencies, bytesMin: number = 2 ** 20) {
    this.#deps = dependencies;
    this.#bytesMin = bytesMin;
  }

  start(timers: Pick<Timers, 'every'>): void {
    this.#timer = timers.every(pollIntervalMs, () => {
      if (this.#isBusy) return;
      this.#isBusy = true;
      void this.#poll()
        .catch((cause) => this.#timer && this.#deps.onError(cause))
        .finally(() => {
          this.#isBusy = false;
        });
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  async #poll(): Promise<void> {
    const { folder, reopen } = this.#deps;
    const bytes = await this.#manifestBytes();
    this.#openedBytes ??= bytes;
    if (bytes === undefined || bytes <= Math.max(this.#bytesMin, growthMax * (this.#openedBytes ?? 0)))
      return;
    if (((await measureSpace(folder))?.free ?? freeBytesMin) < freeBytesMin) return;
    if (this.#timer !== undefined && this.#isQuiet() && (await reopen(this.#isQuiet)))
      this.#openedBytes = await this.#manifestBytes();
  }

  /** Closing the database would wait for a compaction. */
  readonly #isQuiet = (): boolean =>
    ['num-running-compactions', 'compaction-pending', 'num-running-flushes'].every(
      (name) => this.#deps.database.getDBIntProperty(`rocksdb.${name}`) === 0,
    );

  /** Returns `undefined` if the size can't be measured now, for example for lack of descriptors. The next poll tries again. */
  async #manifestBytes(): Promise<number | undefined> {
    const { folder } = this.#deps;
    const names = await readdir(folder).catch(() => []);
    const name = names.find((each) => each.startsWith('MANIFEST-'));
    return name === undefined ? undefined : (await stat(join(folder, name)).catch(() => undefined))?.size;
  }
}
