/** What a salvage needs from an engine: every entry that it can read without the engine's library, and without changing a file. */

import type { ReadOptions } from '../data-directory/read-only-file.ts';

/** The value may still fail its checksum. */
export type FoundEntry = readonly [key: Uint8Array, value: Uint8Array, doubt?: Doubt | undefined];

/** Says that an unreadable part may have replaced or deleted an entry, because that part spans the entry's key, or may have had any key. */
export type Doubt = 'range' | 'any-key';

/** Reads the engine's folder. An entry replaces an earlier one with the same key. `undefined` only lets the caller handle a signal. */
export type SalvageSource = (
  folder: string,
  onUnreadable: (problem: string) => void,
) => Iterable<FoundEntry | undefined>;

export const leniently: ReadOptions = { skipsBadSectors: true };
