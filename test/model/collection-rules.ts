/** The tombstone rules under test, and planted bugs that each break one rule. The model must find every bug here. */

import type { Death } from '../../src/core/crdt/typed-state.ts';
import type { HandshakeStore } from '../../src/core/store-process.ts';
import { matureExchange, stillValid } from '../../src/repair/core/peer-exchanges.ts';
import { isOutdated } from '../../src/repair/core/store-fence.ts';
import {
  isAged,
  isCollectable,
  isDeletable,
  isSettled,
  type TombstoneRules,
  type TombstoneTimes,
} from '../../src/repair/core/tombstone.ts';
import type { Fence, MaturingExchange, PeerExchanges } from '../../src/storage/core/stored-exchanges.ts';

/** Decides what a replica returns, lists and collects, which peers it trusts, and which hints it accepts. */
export interface CollectionRules {
  readonly responsesAbsent: (death: Death, times: TombstoneTimes, rules: TombstoneRules) => boolean;
  readonly leavesOut: (death: Death, times: TombstoneTimes, rules: TombstoneRules) => boolean;
  readonly mayDelete: (death: Death, times: TombstoneTimes, rules: TombstoneRules) => boolean;
  readonly mature: (kept: PeerExchanges, nowMs: number, graceMs: number) => MaturingExchange | undefined;
  readonly outdated: (
    store: HandshakeStore,
    fenceOf: (replicaId: number) => Fence | undefined,
    ofNode: Fence | undefined,
  ) => boolean;
  readonly stillValid: (kept: PeerExchanges, store: HandshakeStore) => PeerExchanges;
  readonly takesHint: (receiverMark: number, collectedMark: number, bornMark: number) => boolean;
  /** The maximum age of a hint in its holder's running time, as a fraction of the grace period. */
  readonly hintAgePart: number;
  /** Whether an index entry applies to the stored record. */
  readonly entryCounts: (entryDigest: string, recordDigest: string) => boolean;
  /** Whether an exchange ends with a new, higher watermark that is stored after the exchanged data. */
  readonly marksExchanges: boolean;
  /** Whether a store with another store's data waits for all peers to validate it before it serves. */
  readonly waitsForValidation: boolean;
  readonly dropsLateRepairs: boolean;
  readonly runningTime: boolean;
}

export const realRules: CollectionRules = {
  responsesAbsent: isCollectable,
  leavesOut: isSettled,
  mayDelete: isDeletable,
  mature: matureExchange,
  outdated: isOutdated,
  stillValid,
  takesHint: (receiverMark, collectedMark, bornMark) =>
    receiverMark >= collectedMark && (receiverMark === 0 || receiverMark >= bornMark),
  hintAgePart: 1 / 4,
  entryCounts: (entryDigest, recordDigest) => entryDigest === recordDigest,
  marksExchanges: true,
  waitsForValidation: true,
  dropsLateRepairs: true,
  runningTime: true,
};

/**
 * Each bug is `realRules` with one rule broken. Three bugs are omitted because this model triggers them too rarely (never in 40,000
 * runs): serving before peers have validated the store, sending repairs after a stall, and measuring ages by the wall clock.
 */
export const plantedBugs: Readonly<Record<string, CollectionRules>> = {
  /** Collects by age alone, like Riak's delete_mode or Cassandra without repair. */
  'collected-by-the-clock': { ...realRules, mayDelete: (death, _times, rules) => isAged(death, rules) },
  /** Collects right after anti-entropy with all peers, without a grace period or a fence. */
  'collected-without-waiting': { ...realRules, mayDelete: isSettled },
  /** Accepts stores that return in an earlier state. */
  'fence-missing': { ...realRules, outdated: () => false },
  /** Fences only the store IDs that collection relied on, and not the node's earlier stores. */
  'older-disks-unfenced': {
    ...realRules,
    outdated: (store, fenceOf) => isOutdated(store, fenceOf, undefined),
  },
  /** Keeps trusting anti-entropy results after the peer returns with a different store. */
  'comparisons-outlive-their-store': { ...realRules, stillValid: (kept) => kept },
  'hints-unfenced': { ...realRules, takesHint: () => true, hintAgePart: Number.POSITIVE_INFINITY },
  /** Applies the arrival time of an older tombstone to the current one. */
  'index-not-bound-to-the-record': { ...realRules, entryCounts: () => true },
  /** Reads treat a tombstone as absent based on its age alone. */
  'aged-instead-of-collectable-in-reads': {
    ...realRules,
    responsesAbsent: (death, _times, rules) => isAged(death, rules),
  },
  /** Listings omit an old tombstone even if some replicas lack it. */
  'aged-instead-of-settled-in-listings': {
    ...realRules,
    leavesOut: (death, _times, rules) => isAged(death, rules),
  },
  /** An exchange may end with a watermark that was stored before the exchange. */
  'comparison-ends-with-an-old-mark': { ...realRules, marksExchanges: false },
};
