/**
 * Drops removed counters from a map, which would otherwise grow with every name that it has ever had.
 *
 * A removed counter normally keeps its rows (g-counter.ts), because a stale replica may still have them. If an actor counted from zero
 * again, the old row would win the merge and hide the new increments. A state that drops rows therefore keeps a *floor*: the highest
 * count that it has dropped for each actor. The actor's new rows start at that count, so they win over all of its dropped rows.
 *
 * The floor is stored as a removed counter under an empty name, which clients can't use. Replicas merge it like any other removed
 * counter, and never show it.
 */

import { type Actor, compareActors, counterOf, covers, type VectorClock } from '../causality/clocks.ts';
import { noDots } from './dot-store.ts';
import { isLifetimeMarker } from './ended-lifetime.ts';
import {
  compareFields,
  exists,
  type Field,
  type Fields,
  isCounter,
  isSameField,
  withField,
} from './fields.ts';
import { gCounter, type Row, type Rows } from './g-counter.ts';
import { mergeSorted } from './merge-sorted.ts';
import type { PnCounter } from './pn-counter.ts';
import { isReclaimMarker } from './reclaimed-state.ts';

const emptyFloor: Field = { path: [new Uint8Array(0)], type: 'countUp', dots: noDots, state: gCounter.empty };
/** Each 256 bytes of a removed counter's path count as one more field, so that long names can't fill the record. */
const pathBytesPerField = 256;

/** Drops all removed counters if there are more than `removedMax`. */
export function withoutRemovedCounters(fields: Fields, removedMax: number): Fields {
  const isKept = (field: Field): boolean =>
    exists(field) || isLifetimeMarker(field) || isReclaimMarker(field);
  const removed = fields.filter((field) => !isKept(field));
  if (removed.reduce((weight, field) => weight + weightOf(field), 0) <= removedMax) return fields;
  const floor = removed.flatMap(rowListsOf).reduce(higherRows, gCounter.empty);
  return withField(fields.filter(isKept), { ...emptyFloor, state: gCounter.clear(floor, () => true) });
}

/** Returns the count at which a new row of the actor must start. */
export function rowStartOf(fields: Fields, actor: Actor): bigint {
  return rowOf(floorOf(fields) ?? gCounter.empty, actor)?.counted ?? 0n;
}

/**
 * Returns `fields` without the counter rows that another replica has dropped, so that a merge doesn't bring them back. `others` and
 * `othersClock` belong to that replica.
 */
export function withoutDroppedRows(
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

/** Removes the removed counters that a merge has left without rows. Returns `fields` itself if there are none. */
export function withoutEmptyCounters(fields: Fields): Fields {
  if (floorOf(fields) === undefined) return fields;
  const isEmpty = (field: Field): boolean =>
    !exists(field) && rowListsOf(field).every((rows) => rows.length === 0);
  return fields.some(isEmpty) ? fields.filter((field) => !isEmpty(field)) : fields;
}

/** Removes the dropped rows that `other` lacks. */
function withoutRows(field: Field, other: Field | undefined, isDropped: (row: Row) => boolean): Field {
  const before = rowListsOf(field);
  const held = other === undefined ? [] : rowListsOf(other);
  const after = before.map((rows, index) =>
    rows.filter((row) => rowOf(held[index] ?? gCounter.empty, row) !== undefined || !isDropped(row)),
  );
  if (after.every((rows, index) => rows.length === before[index]?.length)) return field;
  const [added, subtracted] = after;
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
  return rows.find((row) => compareActors(row, actor) === 0);
}

function higherRows(a: Rows, b: Rows): Rows {
  return mergeSorted(a, b, compareActors, (x, y) => (x && y && y.counted > x.counted ? y : (x ?? y)));
}

function weightOf({ path }: Field): number {
  return 1 + Math.floor(path.reduce((bytes, name) => bytes + name.length, 0) / pathBytesPerField);
}
