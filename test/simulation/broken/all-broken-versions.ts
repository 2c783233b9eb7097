/** Every planted bug, in table order. */

import { brokenAddresses } from './broken-addresses.ts';
import { brokenBackups } from './broken-backups.ts';
import { brokenCaches } from './broken-caches.ts';
import { brokenCausality } from './broken-causality.ts';
import { brokenClaims } from './broken-claims.ts';
import { brokenCleanup } from './broken-cleanup.ts';
import { brokenClocks } from './broken-clocks.ts';
import { brokenCombinations } from './broken-combinations.ts';
import { brokenCoordination } from './broken-coordination.ts';
import { brokenDataTypes } from './broken-data-types.ts';
import { brokenExpiry } from './broken-expiry.ts';
import { brokenFounding } from './broken-founding.ts';
import { brokenHistory } from './broken-history.ts';
import { brokenJournal } from './broken-journal.ts';
import { brokenLinearizable } from './broken-linearizable.ts';
import { brokenPreviousStates } from './broken-previous-states.ts';
import { brokenReconfiguration } from './broken-reconfiguration.ts';
import { brokenRegions } from './broken-regions.ts';
import { brokenRepair } from './broken-repair.ts';
import { brokenRetries } from './broken-retries.ts';
import { brokenScans } from './broken-scans.ts';
import { brokenStorage } from './broken-storage.ts';
import { brokenTransactions } from './broken-transactions.ts';
import { brokenUndo } from './broken-undo.ts';
import type { BrokenVersion } from './broken-version.ts';
import { brokenWatches } from './broken-watches.ts';

export const allBrokenVersions: readonly BrokenVersion[] = [
  ...brokenCausality,
  ...brokenRetries,
  ...brokenCoordination,
  ...brokenStorage,
  ...brokenCaches,
  ...brokenRepair,
  ...brokenCleanup,
  ...brokenReconfiguration,
  ...brokenAddresses,
  ...brokenFounding,
  ...brokenDataTypes,
  ...brokenClaims,
  ...brokenLinearizable,
  ...brokenTransactions,
  ...brokenJournal,
  ...brokenBackups,
  ...brokenHistory,
  ...brokenPreviousStates,
  ...brokenScans,
  ...brokenWatches,
  ...brokenRegions,
  ...brokenCombinations,
  ...brokenExpiry,
  ...brokenClocks,
  ...brokenUndo,
];

/** Throws for an unknown name, and lists the valid ones. */
export function brokenVersionOf(name: string): BrokenVersion {
  const version = allBrokenVersions.find((candidate) => candidate.name === name);
  if (version !== undefined) return version;
  const names = allBrokenVersions.map((candidate) => `  ${candidate.name}`).join('\n');
  // The list is long, and a parent process keeps only the end of the output.
  throw new Error(`the valid names are:\n${names}\nunknown planted bug ${JSON.stringify(name)}`);
}
