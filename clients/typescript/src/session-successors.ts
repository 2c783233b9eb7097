/**
 * Links an Express session to its *successors*, which are the sessions that `regenerate` has recently replaced it with.
 *
 * `regenerate` adds its new session before it deletes the old one, and a logout reads the successors after its own deletion. Reads and
 * writes overlap, so either the logout finds the new session, or `regenerate` finds that the old one has ended. Only deletions follow
 * these links, so an old ID never gives access to a new session.
 */

import { jsonSetUnion } from './resolver.ts';
import type { UpdateFunction, UpdateOptions } from './update.ts';
import { Value } from './value.ts';

/** Updates the key of an ID. The change must be safe to apply twice. */
type Update = (id: string, change: UpdateFunction, options: UpdateOptions) => Promise<Value | undefined>;

/** Session IDs come from signed cookies, so a browser can't ask for a key that has this suffix. */
const suffix = '/kindred-successors';
/** The TTL must outlast concurrent requests. Until it ends, the holder of an old ID can log the user out. */
const options = { resolver: jsonSetUnion, ttlMs: 5 * 60_000 };

/** Reports whether a key holds a list of successors instead of a session. */
export function isSuccessorsKey(key: string): boolean {
  return key.endsWith(suffix);
}

/** Stores each list as a JSON array of IDs, in which `null` records a logout. */
export class SessionSuccessors {
  readonly #update: Update;

  constructor(update: Update) {
    this.#update = update;
  }

  async add(id: string, successor: string | null): Promise<void> {
    const add = (current: Value | undefined): Value =>
      Value.json([...new Set(itemsOf(current)).add(successor)]);
    await this.#update(id + suffix, add, options);
  }

  addLogout(id: string): Promise<void> {
    return this.add(id, null);
  }

  async read(id: string): Promise<{ readonly ids: readonly string[]; readonly hasLogout: boolean }> {
    const items = itemsOf(await this.#update(id + suffix, () => undefined, options));
    return { ids: items.filter((item) => item !== null), hasLogout: items.includes(null) };
  }
}

function itemsOf(value: Value | undefined): (string | null)[] {
  return value?.json<(string | null)[]>() ?? [];
}
