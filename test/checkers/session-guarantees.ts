/**
 * Checks session guarantees (docs/concepts/consistency.md, "Sessions"). A read with `min_context` never returns an older state, at
 * any level or through any node. The response to a write covers the write and everything that the writer had seen.
 *
 * This holds even after disk loss, because a node that can't reach the requested state must return CONTEXT_NOT_REACHED.
 *
 * A write's response keeps only the latest individual dot of its actor, which is the write itself (`contextAfterWrite` in
 * src/core/causality/record.ts).
 *
 * Not checked: the client's individual dots in the response to a replayed write, which is built from the first attempt's result.
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { coversParts, partsOf } from './clock-floor.ts';
import type { DotName, KeyHistory, SeenContext, Violation } from './history.ts';
import { seenCovers } from './history.ts';
import { knownVersions } from './known-versions.ts';

const name = 'session-guarantees';

export function sessionGuarantees(key: KeyHistory): readonly Violation[] {
  const violations: Violation[] = [];
  const { doneReads, doneWrites } = knownVersions(key);
  for (const read of doneReads) {
    if (read.minContext === undefined) continue;
    const missing = missingIn(read.outcome.context, read.minContext, true, undefined);
    if (missing === undefined) continue;
    const message = `${attemptText(read)} asked for a state that includes ${missing}, but the response lacks it`;
    violations.push(violationOf(name, key, [read], read.returnedMs, message));
  }
  for (const write of doneWrites) {
    const { dot, context, replayed } = write.outcome;
    const own = dot === undefined || seenCovers(context, dot) ? undefined : dot;
    const before =
      write.context === undefined ? undefined : missingIn(context, write.context, !replayed, dot);
    const missing = own ?? before;
    if (missing === undefined) continue;
    const what = missing === own ? 'which is the write itself' : 'which its writer had seen';
    const message = `the response to ${attemptText(write)} has a context without ${missing}, ${what}`;
    violations.push(violationOf(name, key, [write], write.returnedMs, message));
  }
  return violations;
}

/** Returns a dot of `wanted` that `context` doesn't cover, ignoring individual dots that `latest` replaced. */
function missingIn(
  context: SeenContext,
  wanted: SeenContext,
  withDots: boolean,
  latest: DotName | undefined,
): DotName | undefined {
  for (const [replica, epoch, counter] of wanted.clock) {
    const dot = `${replica}/${epoch}/${counter}`;
    if (!coversParts(context.clock, { replica, epoch, counter }) && !context.dots.includes(dot)) return dot;
  }
  if (!withDots) return undefined;
  return wanted.dots.find(
    (dot) => !seenCovers(context, dot) && !(latest !== undefined && isBefore(dot, latest)),
  );
}

/** Returns true if `dot` is an earlier dot of the same actor. */
function isBefore(dot: DotName, latest: DotName): boolean {
  const a = partsOf(dot);
  const b = partsOf(latest);
  return a.replica === b.replica && a.epoch === b.epoch && a.counter < b.counter;
}
