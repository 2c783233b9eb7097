/**
 * Decides which writes enter the change log. A transaction's write enters it when the intent is resolved. If the coordinator dies
 * after the commit, only a read resolves the intent, so this class reads any key that stays locked.
 */

import type { Timers } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import type { ChangedPlace } from './change-feed.ts';
import { hasStagedWrite, isVisibleChange } from './core/visible-change.ts';
import { KeyTimers } from './key-timers.ts';

export interface ChangeFilterDependencies {
  readonly timers: Timers;
  readonly log: (place: ChangedPlace, wasCorrupt?: boolean) => void;
  /** Reads a key through its leader. Resolves with false if the read should be retried. */
  readonly read: (recordKey: Uint8Array) => Promise<boolean>;
  readonly onError: (error: unknown) => void;
}

const lockedMsMax = 1_000;

export class ChangeFilter {
  readonly #deps: ChangeFilterDependencies;
  readonly #locked: KeyTimers;

  constructor(dependencies: ChangeFilterDependencies) {
    this.#deps = dependencies;
    this.#locked = new KeyTimers(dependencies.timers, dependencies.onError);
  }

  readonly changed = (
    place: ChangedPlace,
    before: Uint8Array | 'corrupt' | undefined,
    after: Uint8Array | undefined,
  ): void => {
    const { log, read } = this.#deps;
    if (isVisibleChange(place.recordKey, before, after)) log(place, before === 'corrupt');
    if (after === undefined) return;
    if (hasStagedWrite(after)) {
      const recordKey = new Uint8Array(place.recordKey);
      this.#locked.set(nameOf(recordKey), lockedMsMax, async () =>
        (await read(recordKey)) ? undefined : lockedMsMax,
      );
    } else if (!this.#locked.isEmpty) this.#locked.delete(nameOf(place.recordKey));
  };

  /** Call this when the change log stops. */
  clear(): void {
    this.#locked.clear();
  }
}
