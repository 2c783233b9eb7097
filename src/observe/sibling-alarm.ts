/** Counts operations on keys with many siblings, and periodically logs a warning. */

import { loggedKey } from './log.ts';
import { LogThrottle } from './log-throttle.ts';

export interface SiblingAlarmDependencies {
  readonly monotonicMs: () => number;
  readonly count: (bucket: string) => void;
  readonly warn: (fields: Readonly<Record<string, unknown>>, message: string) => void;
}

/** Log at most once per bucket in this interval, so that a hot key can't flood the log. */
const quietMs = 10_000;

export class SiblingAlarm {
  readonly #deps: SiblingAlarmDependencies;
  readonly #throttle = new LogThrottle(quietMs);

  constructor(dependencies: SiblingAlarmDependencies) {
    this.#deps = dependencies;
  }

  /** Called when a read or write finds at least `siblings_warn` siblings. */
  noticed(bucket: string, recordKey: Uint8Array, siblings: number, siblingsMax: number): void {
    const { monotonicMs, count, warn } = this.#deps;
    count(bucket);
    if (!this.#throttle.allows(bucket, monotonicMs())) return;
    warn(
      { ...loggedKey(recordKey), siblings },
      `a key has ${siblings} siblings; writes that would exceed ${siblingsMax} are rejected. Merge them with "kindred resolve". ` +
        'With log.keys, this line names the key',
    );
  }
}
