/**
 * A session's *name* is its key without the store's prefix. It is a hash of the session ID, so that a reader of the key can't take over
 * the session. A session that was created with `hashIds` off, or by release 0.8.0, has its ID as its name. A session never changes its
 * name, because moving it would race with a logout.
 */

import { createHash } from 'node:crypto';

export function isHashed(name: string): boolean {
  return /^sha256\/[\w-]{43}$/.test(name);
}

/** Returns the hashed name of an ID. A name that is already hashed stays the same. */
export function hashed(id: string): string {
  return isHashed(id) ? id : `sha256/${createHash('sha256').update(id).digest('base64url')}`;
}
