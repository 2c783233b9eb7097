/**
 * Forgets the rows of removed counters, because a key would otherwise grow with every name and every lifetime that it has ever had.
 *
 * A removed counter keeps its rows (g-counter.ts), because an actor that has missed the removal may still add to its old count. Only that
 * actor knows when it no longer can, so each actor forgets its own rows. Any replica may forget those of a compacted epoch.
 *
 * No actor returns to an ended lifetime, so the clocks show whether a missing row was forgotten. In any other lifetime, an actor may use the
 * name again, and its old row on a stale replica would then win the merge and hide the new increments. Such a lifetime therefore keeps a
 * *floor*: the highest count that each actor has forgotten. The actor's new rows start at that count. The floor is stored as a removed
 * counter under an empty name, which clients can't use. Replicas merge it like any other removed counter, and never show it.
 */

import {
  type Actor,
  compareActors,
  compareDots,
  counterOf,
  covers,
  type VectorClock,
} from '../causality/clocks.ts';
import { findSorted } from '../sorted-search.ts';
import type { Clocks, HasSeen } from './data-type.ts';
import { noDots } from './dot-store.ts';
import { isLifetimeMarker } from './ended-lifetime.ts';
import {
  compareFields,
  exists,
  type Field,
  type Fields,
  isCounter,
  isSameField,
  mergeFields,
  withField,
} from './fields.ts';
import { gCounter, type Row, type Rows } from './g-counter.ts';
import { mergeSorted } from './merge-sorted.ts';
import type { PnCounter } from './pn-counter.ts';
import { isReclaimMarker } from './reclaimed-state.ts';

const emptyFloor: Field = { path: [new Uint8Array(0)], type: 'countUp', dots: noDots, state: gCounter.empty };
/** Each 256 bytes of a removed counter's path count as one more field, so that long names can't fill the record. */
const pathBytesPerField = 256;

/** Returns true if the actor can have no write that the record lacks. */
export type MayForget = (actor: Actor) => boolean;

/** Forgets what it can of the removed counters once there are more than `removedMax`, which is enough to pay for the floor. */
export function withoutRemovedCounters(fields: Fields, removedMax: number, mayForget: MayForget): Fields {
  const isRemoved = (field: Field): boolean =>
    !exists(field) && !isLifetimeMarker(field) && !isReclaimMarker(field) && !isSameField(field, emptyFloor);
  const removed = fields.filter(isRemoved);
  if (removed.reduce((weight, field) => weight + weightOf(field), 0) < removedMax) return fields;
  const forgotten = removed.flatMap(rowListsOf).map((rows): Rows => rows.filter(mayForget));
  const floor = gCounter.clear(forgotten.reduce(higherRows, floorOf(fields) ?? gCounter.empty), () => true);
  if (floor.length === 0) return fields;
  const kept = fields.map((field) => (isRemoved(field) ? withoutRows(field, undefined, mayForget) : field));
  return withField(withoutEmptyCounters(kept), { ...emptyFloor, state: floor });
}

/** Forgets what it can of the rows of an ended lifetime. */
export function withoutEndedRows(fields: Fields, mayForget: MayForget): Fields {
  const kept = mergeSorted(fields, [], compareFields, (field) => {
    if (field === undefined || !isCounter(field)) return field;
    return withoutRows(
      field,
      undefined,
      (row) => mayForget(row) && (!exists(field) || row.removed === row.counted),
    );
  });
  return withoutEmptyCounters(kept);
}

/** Merges the fields of a lifetime that hasn't ended. If `b` already `isMerged` with `a`, it has no rows left that `a` has forgotten. */
export function mergeOpenFields(a: Fields, b: Fields, clocks: Clocks, isMerged = false): Fields {
  const fields = mergeFields(
    withoutDroppedRows(a, clocks.a, b, clocks.b),
    isMerged ? b : withoutDroppedRows(b, clocks.b, a, clocks.a),
    clocks,
  );
  return floorOf(fields) === undefined ? fields : withoutEmptyCounters(fields, a);
}

export function mergeEndedFields(a: Fields, b: Fields, clocks: Clocks): Fields {
  const known = (fields: Fields, clock: VectorClock, others: Fields, othersClock: VectorClock): Fields =>
    mergeSorted(fields, others, compareFields, (field, other) => {
      if (field === undefined || !isCounter(field)) return field;
      return withoutRows(field, other, (row) => counterOf(othersClock, row) >= counterOf(clock, row));
    });
  return withoutEmptyCounters(
    mergeFields(known(a, clocks.a, b, clocks.b), known(b, clocks.b, a, clocks.a), clocks),
    a,
  );
}

/**
 * Returns true if a client may have read a part of the counter's count. A counter keeps the first dot of each actor, but a concurrent removal
 * takes that dot away, so any write of an actor whose row has been removed counts too.
 */
export function mayHaveRead(field: Field, hasSeen: HasSeen): boolean {
  const wasRemoved = (row: Row): boolean =>
    row.removed > 0n &&
    row.counted > row.removed &&
    hasSeen({ replica: row.replica, epoch: row.epoch, counter: 1 });
  return field.dots.some(hasSeen) || rowListsOf(field).some((rows) => rows.some(wasRemoved));
}

/** Returns the sum of one counter's parts in two lifetimes. */
export function addCounters(a: Field, b: Field): Field {
  const others = rowListsOf(b);
  const sums = rowListsOf(a).map((rows, index) =>
    mergeSorted(rows, others[index] as Rows, compareActors, (x, y) =>
      x && y ? { ...x, counted: x.counted + y.counted, removed: x.removed + y.removed } : (x ?? y),
    ),
  );
  return { ...withRowLists(a, sums), dots: mergeSorted(a.dots, b.dots, compareDots, (x, y) => x ?? y) };
}

/** Returns the count at which a new row of the actor must start. */
export function rowStartOf(fields: Fields, actor: Actor): bigint {
  return rowOf(floorOf(fields) ?? gCounter.empty, actor)?.counted ?? 0n;
}

/**
 * Returns `fields` without the counter rows that another replica has dropped, so that a merge doesn't bring them back. `others` and
 * `othersClock` belong to that replica.
 */
function withoutDroppedRows(
  fields: Fields,
  clock: VectorClock,
  others: Fields,
  othersClock: VectorClock,
): Fields {
  const floor = floorOf(others);
  if (floor === undefined) return fields;
  const kept: Field[] = [];
  let isSame = true;
  mergeSorted(fields, others, compareFields, (field, other) => {
    if (field === undefined) return undefined;
    // The other replica can't have dropped a row that it has never seen. An actor has always seen its own rows, so it never gets back
    // an old row that would hide its next increments.
    const isSeen = field.dots.every((dot) => covers(othersClock, dot));
    const isDropped = (row: Row): boolean =>
      (isSeen || counterOf(othersClock, row) >= counterOf(clock, row)) &&
      row.counted <= (rowOf(floor, row)?.counted ?? 0n);
    const rest = isCounter(field) ? withoutRows(field, other, isDropped) : field;
    if (rest !== field) isSame = false;
    kept.push(rest);
    return field;
  });
  return isSame ? fields : kept;
}

/** Removes the removed counters that have no rows left. Returns `before` itself if that equals the result. */
function withoutEmptyCounters(fields: Fields, before = fields): Fields {
  const isEmpty = (field: Field): boolean =>
    !exists(field) && rowListsOf(field).every((rows) => rows.length === 0);
  const kept = fields.filter((field) => !isEmpty(field));
  return kept.length === before.length && kept.every((field, at) => field === before[at]) ? before : kept;
}

/** Removes the dropped rows that `other` lacks. */
function withoutRows(field: Field, other: Field | undefined, isDropped: (row: Row) => boolean): Field {
  const before = rowListsOf(field);
  const held = other === undefined ? [] : rowListsOf(other);
  const after = before.map((rows, index) =>
    rows.filter((row) => rowOf(held[index] ?? gCounter.empty, row) !== undefined || !isDropped(row)),
  );
  if (after.every((rows, index) => rows.length === before[index]?.length)) return field;
  return withRowLists(field, after);
}

function withRowLists(field: Field, [added, subtracted]: readonly Rows[]): Field {
  return { ...field, state: field.type === 'count' ? { added, subtracted } : added };
}

function floorOf(fields: Fields): Rows | undefined {
  // The empty name sorts before all other names, so only the key's own value can precede it.
  const first = fields.find(({ path }) => path.length > 0);
  return first !== undefined && isSameField(first, emptyFloor) ? (first.state as Rows) : undefined;
}

function rowListsOf({ type, state }: Field): readonly Rows[] {
  return type === 'count' ? [(state as PnCounter).added, (state as PnCounter).subtracted] : [state as Rows];
}

function rowOf(rows: Rows, actor: Actor): Row | undefined {
  return findSorted(rows, actor, compareActors);
}

function higherRows(a: Rows, b: Rows): Rows {
  return mergeSorted(a, b, compareActors, (x, y) => (x && y && y.counted > x.counted ? y : (x ?? y)));
}

function weightOf({ path }: Field): number {
  return 1 + Math.floor(path.reduce((bytes, name) => bytes + name.length, 0) / pathBytesPerField);
}
