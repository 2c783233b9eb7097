/**
 * Compares the cookies of Express sessions. express-session moves `expires` forward in every request, so that doesn't count as a
 * change. Otherwise, every save would undo a concurrent request's change to the cookie, such as "remember me".
 */

/** A session's `cookie` attribute in its JSON form. */
export interface StoredCookie {
  readonly originalMaxAge?: number | null | undefined;
  readonly expires?: unknown;
}

/** express-session recomputes `originalMaxAge` from two readings of the clock, so the number can drift. */
const driftMsMax = 1_000;

export function cookieOf(attributes: ReadonlyMap<string, string>): StoredCookie {
  return JSON.parse(attributes.get('cookie') ?? 'null') ?? {};
}

export function isSameCookie(one: StoredCookie, other: StoredCookie): boolean {
  const settingsOf = (cookie: StoredCookie): string =>
    JSON.stringify({ ...cookie, expires: undefined, originalMaxAge: undefined });
  return hasSameLifetime(one, other) && settingsOf(one) === settingsOf(other);
}

export function hasSameLifetime(one: StoredCookie, other: StoredCookie): boolean {
  const driftMs = Math.abs((one.originalMaxAge ?? 0) - (other.originalMaxAge ?? 0));
  return Boolean(one.expires) === Boolean(other.expires) && driftMs < driftMsMax;
}

/** Returns true if time has passed since express-session last moved `expires`. `leftMs` is the time until then. */
export function isOutdated({ expires, originalMaxAge }: StoredCookie, leftMs: number): boolean {
  return Boolean(expires) && leftMs < (originalMaxAge ?? 0) - driftMsMax;
}
