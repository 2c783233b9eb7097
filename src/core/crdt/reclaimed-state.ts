/**
 * Reclaiming drops the contents of an expired state, and keeps its record's clock. A merge would take that for a removal, so a *marker*
 * records the `changedAt` of the reclaimed state. Any later write advances `changedAt`, which makes the marker obsolete.
 *
 * Like the marker in ended-lifetime.ts, it is a removed counter under a name that clients can't use.
 */

import { type Actor, covers, type VectorClock } from '../causality/clocks.ts';
import { noDots } from './dot-store.ts';
import { markerOf } from './ended-lifetime.ts';
import {
  compareFields,
  exists,
  type Field,
  type Fields,
  isCounter,
  isSameField,
  withField,
} from './fields.ts';
import { gCounter } from './g-counter.ts';
import { mergeSorted } from './merge-sorted.ts';

const noName = new Uint8Array(0);
/** This path must not change. */
const emptyMarker: Field = {
  path: [noName, noName, noName],
  type: 'countUp',
  dots: noDots,
  state: gCounter.empty,
};

/** The parts of a `TypedState` that reclaiming concerns. */
interface Reclaimable {
  readonly fields: Fields;
  readonly changedAt: number;
}

/** Returns the fields of the reclaimed state. Counters keep their rows, because an actor must never count from an earlier total. */
export function reclaimedFields({ fields, changedAt }: Reclaimable, clock: VectorClock): Fields {
  const [{ replica, epoch } = clock[0] as Actor, ...others] = markerOf(fields, isReclaimMarker);
  const row = { replica, epoch, counted: BigInt(changedAt), removed: BigInt(changedAt) };
  const counters = fields.filter(isCounter).map((field) => ({ ...field, dots: noDots }));
  // A row can't count 0, so a state without a timestamp gets no marker.
  return changedAt === 0 ? counters : withField(counters, { ...emptyMarker, state: [row, ...others] });
}

export function isReclaimedState({ fields, changedAt }: Reclaimable): boolean {
  return (
    markerOf(fields, isReclaimMarker).some(({ counted }) => Number(counted) === changedAt) &&
    !fields.some(exists)
  );
}

/** Returns true if the state has a value, even an expired or a reclaimed one. */
export function isUndeleted(state: Reclaimable): boolean {
  return state.fields.some(exists) || isReclaimedState(state);
}

/** Gives a reclaimed state with this `clock` the contents of another state, so that a merge removes none of them. */
export function refilledFields(reclaimed: Fields, clock: VectorClock, others: Fields): Fields {
  return mergeSorted(reclaimed, others, compareFields, (own, other) => {
    if (other === undefined || !isCounter(other)) return other ?? own;
    return own && { ...own, dots: other.dots.filter((dot) => covers(clock, dot)) };
  });
}

export function isReclaimMarker(field: Field): boolean {
  return isSameField(field, emptyMarker);
}
