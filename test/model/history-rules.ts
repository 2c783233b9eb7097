/** The compaction rules under test, and planted bugs that each omit one rule. */

import { allWrites } from '../../src/core/causality/clocks.ts';
import { type CompleteTo, closeEpochs, lastEpoch } from '../../src/core/causality/closed-epochs.ts';
import type { VersionedRecord } from '../../src/core/causality/record.ts';

export interface HistoryRules {
  readonly waitsForMessages: boolean;
  readonly waitsForHints: boolean;
  readonly waitsForOwnHints: boolean;
  /** Whether an exchange that started too early still counts. */
  readonly countsOldExchanges: boolean;
  /** Whether one exchange with each peer is enough for both steps. */
  readonly comparesOnce: boolean;
  readonly comparesWithAll: boolean;
  /** Whether epochs are recorded before the wait instead of after it. */
  readonly notesBefore: boolean;
  /** Whether a store counts as lost while it can still write. */
  readonly treatsLiveStoresAsLost: boolean;
  readonly close: (record: VersionedRecord, completeTo: CompleteTo) => VersionedRecord;
}

export const realRules: HistoryRules = {
  waitsForMessages: true,
  waitsForHints: true,
  waitsForOwnHints: true,
  countsOldExchanges: false,
  comparesOnce: false,
  comparesWithAll: true,
  notesBefore: true,
  treatsLiveStoresAsLost: false,
  close: closeEpochs,
};

export const plantedBugs: Readonly<Record<string, HistoryRules>> = {
  /** Immediately treats every epoch but the latest as complete, as the clock alone suggests. */
  'closed-at-once': { ...realRules, close: (record) => closeEpochs(record, () => lastEpoch - 1) },
  'messages-not-awaited': { ...realRules, waitsForMessages: false },
  'hints-not-awaited': { ...realRules, waitsForHints: false },
  'own-hints-not-awaited': { ...realRules, waitsForOwnHints: false },
  'old-comparisons-count': { ...realRules, countsOldExchanges: true },
  'compared-once': { ...realRules, comparesOnce: true },
  'compared-with-one': { ...realRules, comparesWithAll: false },
  'epochs-noted-after-the-wait': { ...realRules, notesBefore: false },
  'living-store-lost': { ...realRules, treatsLiveStoresAsLost: true },
  /** Also compacts a store's latest epoch, which the store may still be using. */
  'newest-epoch-closed': {
    ...realRules,
    close: (record, completeTo) => {
      const closed = closeEpochs(record, completeTo);
      if (closed === record) return record;
      const clock = closed.clock.filter(({ counter }) => counter !== allWrites);
      return closeEpochs({ ...closed, clock }, (replica) => (completeTo(replica) > 0 ? lastEpoch : 0));
    },
  },
  /** Drops old entries without recording that their writes were seen. */
  'entries-dropped': {
    ...realRules,
    close: (record, completeTo) => {
      const { clock, versions } = closeEpochs(record, completeTo);
      const isHeld = (replica: number): boolean => versions.some(({ dot }) => dot.replica === replica);
      const kept = clock.filter(({ replica, counter }) => counter !== allWrites || isHeld(replica));
      return kept.length === clock.length ? record : { clock: kept, versions };
    },
  },
};
