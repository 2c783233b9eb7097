import { acknowledgedNotLost } from './acknowledged-not-lost.ts';
import { deletedStaysDeleted } from './deleted-stays-deleted.ts';
import { dotNamesOneValue } from './dot-names-one-value.ts';
import { errorReports } from './error-reports.ts';
import type { Checker, KeyHistory, RunHistory, Violation } from './history.ts';
import { linearizableRegister } from './linearizable-register.ts';
import { despiteLosses } from './lost-data.ts';
import { notAppliedNeverRead } from './not-applied-never-read.ts';
import { quorumReadsNeverGoBack } from './quorum-reads-never-go-back.ts';
import { readValues } from './read-values.ts';
import { replicasConverge } from './replicas-converge.ts';
import { requestCountsOnce } from './request-counts-once.ts';
import { sessionGuarantees } from './session-guarantees.ts';
import { supersededStaysSuperseded } from './superseded-stays-superseded.ts';

/** All checkers by name, in the order of the guarantees. */
export const checkers: ReadonlyMap<string, Checker> = new Map<string, Checker>([
  ['acknowledged-not-lost', acknowledgedNotLost],
  ['not-applied-never-read', notAppliedNeverRead],
  ['superseded-stays-superseded', supersededStaysSuperseded],
  ['deleted-stays-deleted', deletedStaysDeleted],
  ['quorum-reads-never-go-back', quorumReadsNeverGoBack],
  ['session-guarantees', sessionGuarantees],
  ['replicas-converge', replicasConverge],
  ['dot-names-one-value', dotNamesOneValue],
  ['error-reports', errorReports],
  ['read-values', readValues],
  ['request-counts-once', requestCountsOnce],
  ['linearizable-register', linearizableRegister],
]);

/** Runs every checker on every key. The history must be complete, because results for each key are cached. */
export function checkRun(run: RunHistory): Violation[] {
  return run.keys.flatMap((key) => despiteLosses(key, run, checkKey));
}

function checkKey(key: KeyHistory, run: RunHistory): readonly Violation[] {
  return [...checkers.values()].flatMap((check) => check(key, run));
}
