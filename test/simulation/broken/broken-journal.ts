/** The bugs of `test/model/journal`, planted in the server. */

import { type JournalBug, journalBugs } from '../../model/journal/journal-bugs.ts';
import type { BrokenVersion } from './broken-version.ts';

const scenarios = 'test/simulation/scenarios/journal.test.ts';
const model = 'test/model/journal/journal-model.test.ts';
const rules = 'src/core/linearizable/journal-rules.ts';
const acceptor = 'src/replica/linearizable-records.ts';
const unfinished = 'src/replica/unfinished-entries.ts';
const writer = 'src/transaction/journal/entry-writer.ts';
const recovery = 'src/transaction/journal/entry-recovery.ts';
const receipts = 'src/linearizable/core/key-receipt.ts';

function planted(
  bug: JournalBug,
  file: string,
  was: string,
  becomes: string,
  caughtBy = scenarios,
): BrokenVersion {
  return {
    name: `journal-${bug}`,
    bug: journalBugs[bug],
    repeats: 'commits in one round that a failover leaves partly applied',
    patches: [{ file, was, becomes }],
    caughtBy,
  };
}

export const brokenJournal: readonly BrokenVersion[] = [
  {
    name: 'first-call-replayed',
    bug: 'A first transaction that falls back from the journal takes its own receipt for that of an earlier call.',
    repeats: 'Release 0.7.0',
    profile: 'transactions',
    patches: [
      {
        file: 'src/transaction/journal/own-receipt.ts',
        was: 'if (locks === undefined) return',
        becomes: 'return',
      },
    ],
  },
  planted('reader-ignores-entry', rules, 'round === 0 ? stamp > stored', 'round === 0 ? false'),
  planted('leader-ignores-entry', rules, 'roundOf(stamp) < round', 'false'),
  planted('keep-term', writer, 'else used.partition.abandon(used.lead);', ''),
  planted('free-early', 'src/transaction/journal/entry-queue.ts', 'partition.hold(led);', ''),
  planted('slow-ignores-receipt', receipts, 'receipt < receipts.unseen ||', ''),
  planted('slow-leaves-no-mark', receipts, 'withReceipt(locked, mark, receipts.seeStatus, lead)', 'locked'),
  planted('scan-ignores-entry', unfinished, 'return this.#wait(this.#within(read));', 'return undefined;'),
  planted('rebuild-ignores-entry', unfinished, 'hasMajority(this.replicasOf(entry)[0] ?? [])', 'false'),
  planted('one-ballot', acceptor, 'entry.writes.find(', 'entry.writes.slice(0, 1).find('),
  planted(
    'forget-when-applied',
    acceptor,
    'entry.isApplied ||= isApplied;',
    'entry.isApplied ||= isApplied; this.forget(entry);',
  ),
  planted('forget-without-records', acceptor, 'if (this.missingRecords(entry).length === 0)', ''),
  planted('always-redo', recovery, 'recoveryOf(origin, keys);', "'redo';"),
  planted(
    'redo-without-entry',
    recovery,
    'writer.redo(staged, origin, groups, version)',
    'writer.write(staged)',
  ),
  planted('ignore-rivals', rules, 'other.origin !== origin && other.stamp > listed', 'false', model),
  planted('ignore-own-write', rules, 'Math.max(stored, own)', 'stored', model),
  planted(
    'redo-is-rival',
    rules,
    'const isSuperseded =',
    'for (const key of keys) key.listings = key.listings.map((each) => (each.stamp === key.listed ? each : { ...each, origin: 0 })); const isSuperseded =',
    model,
  ),
  planted('redo-unlisted', rules, 'keys.every(isListed) &&', '', model),
  planted('rewrite-under-entry', rules, 'own > 0 ||', 'true ||', model),
];
