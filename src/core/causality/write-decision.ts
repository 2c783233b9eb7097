/** Decides a client's write of any kind, from the coordinating replica's record. */

import { exists, isCounter } from '../crdt/fields.ts';
import { mayHaveRead } from '../crdt/removed-counters.ts';
import { decideRewind } from './coordinated-rewind.ts';
import { decideTouch } from './coordinated-touch.ts';
import { decideUpdate, withOthers } from './coordinated-update.ts';
import { decideWrite, withKnownEpochs } from './coordinated-write.ts';
import { contextCovers, hasExpiry, hasLiveState, isLive, type VersionedRecord } from './record.ts';
import type { ClientIntent, UpdateRules, WriteDecision, WriteIntent, WriteRules } from './write-intent.ts';

export function decide(
  local: VersionedRecord | undefined,
  intent: ClientIntent,
  rules: UpdateRules,
): WriteDecision {
  const decision = decideByKind(local, intent, rules);
  const isGuess = rules.isTimeInDoubt === true && hasExpiry(local) && dependsOnLiveness(intent);
  return isGuess && decision.kind !== 'replayed' ? { kind: 'rejected', why: 'time-in-doubt' } : decision;
}

/** Returns true if the write has a different result once the stored value has expired. A touch or a rewind has already checked the time. */
function dependsOnLiveness(intent: ClientIntent): boolean {
  if (intent.kind !== 'write') return intent.kind === 'update' && !intent.setsExpiry;
  const { causality, expiry, inheritsExpiry } = intent;
  return (
    (causality.kind === 'blind' && causality.mode === 'reject') ||
    expiry.kind === 'keep' ||
    inheritsExpiry === true
  );
}

function decideByKind(
  local: VersionedRecord | undefined,
  intent: ClientIntent,
  rules: UpdateRules,
): WriteDecision {
  switch (intent.kind) {
    case 'write':
      return unlessCounterRemains(decideWrite(local, intent, rules), local, intent, rules);
    case 'touch':
      return decideTouch(local, intent, rules);
    case 'update':
      return withOthers(decideUpdate(local, intent, rules), intent, rules);
    case 'rewind':
      return decideRewind(local, intent, rules);
  }
}

/**
 * A counter that has changed since a delete's context was read keeps its whole count. The delete therefore fails, unless its caller has
 * asked to keep later writes. A counter that was added since the read just survives, like any other concurrent write.
 *
 * A delete that leaves a counter and removes nothing also fails. A stored counter may lack its first dots, and it then looks like
 * a new one.
 */
function unlessCounterRemains(
  decision: WriteDecision,
  local: VersionedRecord | undefined,
  { causality, keepsLater }: WriteIntent,
  { nowMicros }: WriteRules,
): WriteDecision {
  if (
    decision.kind !== 'write' ||
    decision.isRemoval !== true ||
    causality.kind !== 'context' ||
    keepsLater === true ||
    local === undefined
  )
    return decision;
  const { record } = decision;
  const counters = record.state?.fields.filter((field) => exists(field) && isCounter(field)) ?? [];
  if (counters.length === 0 || !hasLiveState(record, nowMicros)) return decision;
  const seen = withKnownEpochs(causality.context, local.clock);
  const wasRead = counters.some((field) => mayHaveRead(field, (dot) => contextCovers(seen, dot)));
  return wasRead || removesNothing(local, record, nowMicros)
    ? { kind: 'rejected', why: 'conflict' }
    : decision;
}

/** The fields and versions that a delete doesn't affect keep their identity. */
function removesNothing(before: VersionedRecord, after: VersionedRecord, nowMicros: number): boolean {
  const kept = new Set(after.state?.fields);
  return (
    (before.state?.fields ?? []).every((field) => !exists(field) || kept.has(field)) &&
    before.versions.every((version) => !isLive(version, nowMicros) || after.versions.includes(version))
  );
}
