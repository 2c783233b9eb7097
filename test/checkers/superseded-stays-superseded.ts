/**
 * Guarantee 3 (docs/guarantees.md): a version superseded by an acknowledged put or touch never returns, and neither do
 * other attempts of the same request (docs/internals/causality.md, "Request ids"). See `reappearance.ts` for the rules, and
 * `deleted-stays-deleted` for deletes.
 *
 * Not checked: touches with neither a context nor a dot, writes with an unknown outcome, and writes acknowledged only by hints.
 */

import type { KeyHistory, RunHistory, Violation } from './history.ts';
import { reappearances } from './reappearance.ts';

export function supersededStaysSuperseded(key: KeyHistory, run: RunHistory): readonly Violation[] {
  return reappearances('superseded-stays-superseded', key, run, (write) => write.action !== 'delete');
}
