/**
 * The expiry of a state. In a merge, the most recently set expiry normally wins. The exception is an initial
 * expiry (`isFirst`), which a replica sets when it creates a key for which it has no state. The key may
 * already exist on other replicas, so an initial expiry loses to any earlier initial expiry. It also loses to
 * any expiry that is not initial.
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
