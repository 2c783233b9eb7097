import { exists, type Fields } from './fields.ts';

/**
 * The expiry of a lifetime, which is a last-write-wins register. The initial expiry (`isFirst`) comes from the update that has created
 * the value. That update would have kept the expiry of an existing value, so it loses to any earlier initial expiry, and to any touch.
 */
export interface StateExpiry {
  readonly isFirst: boolean;
  /**
   * When the expiry was set. An initial expiry uses the wall clock, because merges compare it with another
   * state's `expiresAt`. Any other expiry uses the hybrid clock, so that clock skew can't reorder touches.
   * A stored initial expiry may still have a time from the hybrid clock.
   */
  readonly setAt: number;
  /** Microseconds since 1970, or `undefined` if the state never expires. */
  readonly expiresAt: number | undefined;
}

/** Returns the expiry that wins a merge (see `StateExpiry`), or `a` if the two are equal. */
export function laterExpiry(a: StateExpiry, b: StateExpiry): StateExpiry {
  if (a.isFirst !== b.isFirst) return a.isFirst ? b : a;
  if (a.setAt !== b.setAt) return a.setAt < b.setAt === a.isFirst ? a : b;
  const never = Number.POSITIVE_INFINITY;
  return (b.expiresAt ?? never) > (a.expiresAt ?? never) ? b : a;
}

export interface Contents {
  readonly fields: Fields;
  readonly expiry: StateExpiry;
}

/** Returns true if there is at least one field, and the expiry hasn't passed. */
export function isLiveState({ fields, expiry: { expiresAt } }: Contents, nowMicros: number): boolean {
  return (expiresAt === undefined || expiresAt > nowMicros) && fields.some(exists);
}
