/** The decisions about closed epochs, as the model calls them, and planted bugs: the same with one rule left out. */

import { allWrites } from '../../src/core/causality/clocks.ts';
import { type CompleteTo, closeEpochs, lastEpoch } from '../../src/core/causality/closed-epochs.ts';
import type { VersionedRecord } from '../../src/core/causality/record.ts';

export interface HistoryRules {
  /** Whether messages from before are waited for. */
  readonly waitsForMessages: boolean;
  /** Whether hints of other nodes are waited for. */
  readonly waitsForHints: boolean;
  readonly waitsForOwnHints: boolean;
  /** Whether a comparison counts that began earlier. */
  readonly countsOldExchanges: boolean;
  /** Whether one comparison with each peer does for both steps. */
  readonly comparesOnce: boolean;
  /** Whether all peers are compared with, or one does. */
  readonly comparesWithAll: boolean;
  /** Whether epochs are noted before the wait, or after it. */
  readonly notesBefore: boolean;
  /** Whether a store counts as lost while it may still write. */
  readonly losesTheLiving: boolean;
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
  losesTheLiving: false,
  close: closeEpochs,
};

export const plantedBugs: Readonly<Record<string, HistoryRules>> = {
  /** Every epoch but the newest counts as known at once: what the clock itself seems to say. */
  'closed-at-once': { ...realRules, close: (record) => closeEpochs(record, () => lastEpoch - 1) },
  'messages-not-awaited': { ...realRules, waitsForMessages: false },
  'hints-not-awaited': { ...realRules, waitsForHints: false },
  'own-hints-not-awaited': { ...realRules, waitsForOwnHints: false },
  'old-comparisons-count': { ...realRules, countsOldExchanges: true },
  'compared-once': { ...realRules, comparesOnce: true },
  'compared-with-one': { ...realRules, comparesWithAll: false },
  'epochs-noted-after-the-wait': { ...realRules, notesBefore: false },
  'living-store-lost': { ...realRules, losesTheLiving: true },
  /** The newest epoch of a store is closed, too, while it may go on in it. */
  'newest-epoch-closed': {
    ...realRules,
    close: (record, completeTo) => {
      const closed = closeEpochs(record, completeTo);
      if (closed === record) return record;
      const clock = closed.clock.filter(({ counter }) => counter !== allWrites);
      return closeEpochs({ ...closed, clock }, (replica) => (completeTo(replica) > 0 ? lastEpoch : 0));
    },
  },
  /** Old entries are left out, and nothing says that their writes are known. */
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
