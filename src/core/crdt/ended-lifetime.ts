/**
 * A deletion ends an unnamed lifetime (unnamed-lifetime.ts), even if a concurrent update keeps the value alive. The rule has two parts:
 *
 * 1. The deletion gives the state a provisional expiry, which is the old TTL counted from the deletion. It applies to the updates of
 *    replicas that haven't seen the deletion yet, because the state doesn't record their TTLs.
 * 2. The first update that has seen the deletion sets the expiry, as if it had created the value.
 *
 * The state's header has no room for another flag, so a *marker* records the `setAt` of the latest provisional expiry. Like the floor in
 * removed-counters.ts, it is a removed counter under a name that clients can't use. Replicas merge it and never show it.
 */

import type { Actor } from '../causality/clocks.ts';
import { noDots } from './dot-store.ts';
import { exists, type Field, type Fields, isSameField, withField } from './fields.ts';
import { gCounter, type Rows } from './g-counter.ts';
import type { Contents } from './state-expiry.ts';

const noName = new Uint8Array(0);
/** This path must not change. It sorts after the floor, which must be the first field with a name. */
const emptyMarker: Field = { path: [noName, noName], type: 'countUp', dots: noDots, state: gCounter.empty };

export interface Ending {
  readonly actor: Actor;
  /** The hybrid clock time of the latest change that the deleting client has seen. */
  readonly seenAt: number;
  readonly nowMicros: number;
}

/** Ends the lifetime of a live value. `fields` are the result of the deletion. */
export function endLifetime({ fields, expiry }: Contents, { actor, seenAt, nowMicros }: Ending): Contents {
  // The provisional expiry must lose to a later touch or creation that this replica has missed, so it doesn't use the current time.
  const setAt = Math.max(seenAt, expiry.setAt) + 1;
  const expiresAt = expiry.expiresAt && expiry.expiresAt + Math.max(0, nowMicros - expiry.setAt);
  // Reusing a row keeps the marker from growing with the number of actors.
  const [{ replica, epoch } = actor, ...others] = markerOf(fields, isLifetimeMarker);
  const row = { replica, epoch, counted: BigInt(setAt), removed: BigInt(setAt) };
  return {
    fields: withField(fields, { ...emptyMarker, state: [row, ...others] }),
    expiry: { isFirst: false, setAt, expiresAt },
  };
}

/** Returns true if the state's expiry is provisional, so the next update must set it. */
export function hasEndedLifetime({ fields, expiry }: Contents): boolean {
  return (
    !expiry.isFirst &&
    markerOf(fields, isLifetimeMarker).some(({ counted }) => Number(counted) === expiry.setAt)
  );
}

export function isLifetimeMarker(field: Field): boolean {
  return !exists(field) && isSameField(field, emptyMarker);
}

/** Returns the rows of a marker. */
export function markerOf(fields: Fields, isMarker: (field: Field) => boolean): Rows {
  for (const field of fields) {
    // Only the key's own values and the other reserved fields precede a marker, so a large map isn't searched.
    if ((field.path[0]?.length ?? 0) > 0) break;
    if (isMarker(field)) return field.state as Rows;
  }
  return gCounter.empty;
}
