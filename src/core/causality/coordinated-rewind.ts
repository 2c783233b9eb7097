/**
 * Replaces a key's value with a saved one. The replica applies a deletion, puts and an update to its record, and stores only the final
 * result. The key therefore has either its old value or the saved one, even if the type changes or a limit rejects the write.
 *
 * The new record also supersedes the saved one, so that merging the saved record later changes nothing. Otherwise, a key that had lost
 * its history would get each value twice, as siblings or as the sum of two counters.
 */

import { ByteMeter } from '../binary.ts';
import {
  type Change,
  clearFields,
  compareFields,
  type FieldName,
  type Fields,
  isCounter,
  valuesOf,
} from '../crdt/fields.ts';
import { encodeLifetimes } from '../crdt/lifetimes.ts';
import { StateWriter } from '../crdt/state-codec.ts';
import {
  deleteValue,
  lifetimesOf,
  mapFields,
  mergeStates,
  stateAt,
  type TypedState,
} from '../crdt/typed-state.ts';
import { findSorted, lowerBound } from '../sorted-search.ts';
import {
  type Actor,
  compareActors,
  coordinatingActor,
  covers,
  type Dot,
  emptyClock,
  isClosed,
  joinClocks,
} from './clocks.ts';
import { decideUpdate } from './coordinated-update.ts';
import { decideWrite, withKnownEpochs, withSettled } from './coordinated-write.ts';
import {
  clockReaches,
  contextCovers,
  contextOf,
  hasLiveState,
  isLive,
  type VersionedRecord,
  withState,
} from './record.ts';
import { findAttempt } from './request-memory.ts';
import type { History, RewindIntent, UpdateRules, WriteDecision, WriteIntent } from './write-intent.ts';

/** No context has room for this many entries. */
export const historyEntriesMax = 1_024;
/** No counter reaches this total. A larger one could outgrow its encoding. */
const totalMax = 2n ** 120n;
const deletion = { value: undefined, expiresAt: undefined };

/**
 * A compacted entry from a client could hide future writes, so the clock has the record's own dots in its place. Returns `undefined` if
 * the history is too large.
 */
export function historyOf({ clock, versions, state }: VersionedRecord): History | undefined {
  const lifetimes = lifetimesOf(state);
  const dots = new DotCollector();
  for (const entry of clock) if (!isClosed(entry)) dots.dot(entry);
  for (const { dot } of versions) dots.dot(dot);
  encodeLifetimes(lifetimes, dots);
  // The clock ends a named lifetime, but an update may still join the unnamed one.
  const fields = lifetimes.find(({ name }) => name === undefined)?.fields ?? [];
  return dots.isTooLarge ? undefined : { clock: dots.clock, counters: clearFields(fields, [], () => true) };
}

export function decideRewind(
  local: VersionedRecord | undefined,
  intent: RewindIntent,
  given: UpdateRules,
): WriteDecision {
  const { history, requestId, nowMicros } = intent;
  const known = local?.clock ?? emptyClock;
  const read = withSettled(withKnownEpochs(intent.context, known), local, given);
  const earlier = (given.attempt ?? (local && requestId && findAttempt(local, requestId)))?.dot;
  // If no replica has a record, the writes in the context have been deleted and collected since the read.
  const isBehind =
    (local !== undefined && !clockReaches(known, read)) || (earlier && !covers(known, earlier));
  if (given.peers !== 'quorum' || isBehind) return { kind: 'rejected', why: 'must-read' };
  if (local !== undefined && earlier !== undefined)
    return { kind: 'replayed', record: local, dot: earlier, context: contextOf(local) };
  const hasValue = hasLiveState(local, nowMicros) || local?.versions.some((one) => isLive(one, nowMicros));
  if (intent.ifAbsent && hasValue) return { kind: 'rejected', why: 'key-exists' };

  const context = { ...read, clock: joinClocks(read.clock, history.clock) };
  const hasSeen = (dot: Dot): boolean => contextCovers(context, dot);
  // Choose the actor before the clocks are joined, which would hide that this replica has lost some of its own writes.
  const { epoch } = coordinatingActor(local?.clock, context.clock, given.own);
  const own = { replica: given.own.replica, epochFloor: 0, opensEpoch: true, nextEpoch: () => epoch };
  const rules = { ...given, own, nowMicros, isSettled: false };
  const isCrdt = intent.changes.length > 0;
  const state = withSavedCounters(local, history);
  let record = withState(
    { clock: joinClocks(known, context.clock), versions: local?.versions ?? [], history: local?.history },
    state && deleteValue(isCrdt ? withoutCounters(state) : state, hasSeen, 0),
  );

  const writes = intent.versions.length > 0 ? intent.versions : [deletion];
  let first: Dot | undefined;
  for (const [index, { value, expiresAt }] of writes.entries()) {
    if (isCrdt && record.versions.length === 0) break;
    const isLast = !isCrdt && index === writes.length - 1;
    const write: WriteIntent = {
      kind: 'write',
      value,
      causality: { kind: 'context', context },
      expiry: expiresAt === undefined ? { kind: 'never' } : { kind: 'at', micros: expiresAt },
      requestId: isLast ? requestId : undefined,
      keepsLater: true,
      author: intent.author,
    };
    const decision = decideWrite(record, write, { ...rules, ...(first && { first }), callId: requestId });
    if (decision.kind !== 'write') return decision;
    first ??= decision.dot;
    // The saved counters add data, so such a deletion isn't exempt from the size limit.
    if (isLast) return history.counters.length > 0 ? { ...decision, isRemoval: false } : decision;
    record = decision.record;
  }
  const racing = stateAt(local?.state, nowMicros)?.fields.filter(({ dots }) => !dots.every(hasSeen)) ?? [];
  const changes = withRacingChanges(intent, racing);
  return decideUpdate(record, { ...intent, kind: 'update', context, changes }, rules);
}

function withSavedCounters(
  local: VersionedRecord | undefined,
  { clock, counters }: History,
): TypedState | undefined {
  if (counters.length === 0) return local?.state;
  const unnamed = lifetimesOf(local?.state).find(({ name }) => name === undefined);
  const expiry = unnamed?.expiry ?? { isFirst: false, setAt: 0, expiresAt: undefined };
  const saved = { fields: counters, changedAt: 0, expiry, updates: [] };
  return local?.state === undefined ? saved : mergeStates(local.state, saved, { a: local.clock, b: clock });
}

/** Removes even the counters that have changed since the read. `withRacingChanges` adds those changes again. */
function withoutCounters(state: TypedState): TypedState {
  return mapFields(state, ({ fields }) =>
    fields.flatMap((field) => (isCounter(field) ? clearFields([field], [], () => true) : field)),
  );
}

/** Adapts the saved changes to the fields that other clients have written since the read, so that those writes survive. */
function withRacingChanges({ changes, counts }: RewindIntent, racing: Fields): readonly Change[] {
  const isOverwritten = (change: Change): boolean =>
    (change.type === 'assign' || change.type === 'flag') &&
    findSorted<FieldName, FieldName>(racing, change, compareFields) !== undefined;
  const counters = counts
    .filter((count) => count.type === 'count' || count.type === 'countUp')
    .sort(compareFields);
  const increments = valuesOf(racing).flatMap((field): Change[] => {
    if (field.type !== 'count' && field.type !== 'countUp') return [];
    const read = findSorted(counters, field as FieldName, compareFields);
    const amount = field.value - (read?.change ?? 0n);
    // A grow-only counter is lower than before only if it was removed and then counted from zero.
    return [
      {
        path: field.path,
        type: field.type,
        change: amount < 0n && field.type === 'countUp' ? field.value : amount,
      },
    ];
  });
  return [...changes.filter((change) => !isOverwritten(change)), ...increments];
}

/** Collects the dots and actors that a state mentions, instead of encoding them. */
class DotCollector extends StateWriter {
  readonly clock: Dot[] = [];
  isTooLarge = false;

  constructor() {
    super(new ByteMeter(), emptyClock);
  }

  override actor({ replica, epoch }: Actor): void {
    this.dot({ replica, epoch, counter: 1 });
  }

  override dot({ replica, epoch, counter }: Dot): void {
    if (this.isTooLarge) return;
    const dot = { replica, epoch, counter };
    const at = lowerBound(this.clock, dot, compareActors);
    const known = this.clock[at];
    if (known === undefined || compareActors(known, dot) !== 0) this.clock.splice(at, 0, dot);
    else if (known.counter < counter) this.clock[at] = dot;
    this.isTooLarge ||= this.clock.length > historyEntriesMax;
  }

  override natural(value: bigint): void {
    this.isTooLarge ||= value > totalMax;
  }
}
