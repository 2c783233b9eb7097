/** An import is a write too. A record with a history of its own keeps its authors, and any other gets an entry for each new value. */

import { covers, emptyClock } from '../../core/causality/clocks.ts';
import type { VersionedRecord } from '../../core/causality/record.ts';
import { type Authorship, type HistoryRules, withEntry } from '../../core/history/add-entry.ts';
import { holdsDot } from '../../core/history/merge-history.ts';

/** `merged` is the merge of `held` and an imported record without a history. */
export function withImportedEntries(
  held: VersionedRecord | undefined,
  merged: VersionedRecord,
  { author }: Authorship,
  rules: HistoryRules,
): VersionedRecord {
  const replacesValue = held?.versions.some(({ dot }) => !holdsDot(merged.versions, dot)) === true;
  const added = merged.versions.filter(
    ({ dot, value }) => !covers(held?.clock ?? emptyClock, dot) && (value !== undefined || replacesValue),
  );
  // Each entry copies the history, so only as many are added as it can keep.
  let before = held ?? { clock: emptyClock, versions: [] };
  for (const version of added.slice(-(rules.bucket.history ?? 0))) {
    const write = { version, author, madeAt: rules.nowMicros, followsGap: held?.state !== undefined };
    before = { ...merged, history: withEntry(before, merged.versions, write, rules) };
  }
  return added.length === 0 ? merged : before;
}
