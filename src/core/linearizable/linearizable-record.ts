/**
 * The record of a linearizable key: its only value, or its deletion. Records are never merged: the one with the greater stamp is
 * newer, and no two records ever have the same stamp.
 */

import { noRequests } from './applied-requests.ts';

export interface LinearizableRecord {
  /** See `stamp.ts`. 0: the key has no record. */
  readonly stamp: number;
  /**
   * The stamp of the last write by a client. It grows with every write, also after deletions. A record that is written again
   * unchanged gets a new stamp and keeps its revision.
   */
  readonly revision: number;
  /** Microseconds since 1970, by the leader's clock. */
  readonly writtenAt: number;
  /** Microseconds since 1970, by the same clock. `undefined`: never. `expiry.ts` decides when the value expires. */
  readonly expiresAt: number | undefined;
  /** The last requests that were applied to the key: see `applied-requests.ts`. */
  readonly requests: Uint8Array;
  /** Requests that were applied under stamps up to this one may have been forgotten. */
  readonly forgotten: number;
  /** The value as the shell encoded it, opaque here. `undefined`: the key was deleted. */
  readonly value: Uint8Array | undefined;
}

/**
 * The state of a key without a record. `floor`: the greatest revision of all deletions that were collected in its partition. One
 * of them may have been of this key, so the key must not show a smaller revision again.
 */
export function absentSince(floor: number): LinearizableRecord {
  return {
    stamp: 0,
    revision: floor,
    writtenAt: 0,
    expiresAt: undefined,
    requests: noRequests,
    forgotten: floor,
    value: undefined,
  };
}
