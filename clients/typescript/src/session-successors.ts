/**
 * The lists in which release 0.8.0 links an unhashed session ID to the sessions that have recently replaced it. Keeping them lets a
 * logout work while both releases serve an application. `session-links.ts` describes the protocol.
 */

import { jsonSetUnion } from './resolver.ts';
import type { UpdateFunction, UpdateOptions } from './update.ts';
import { Value } from './value.ts';

/** Updates a key under the store's prefix. The change must be safe to apply twice. */
export type Update = (
  name: string,
  change: UpdateFunction,
  options: UpdateOptions,
) => Promise<Value | undefined>;

/** Marks the keys that don't hold sessions. Session IDs come from signed cookies, so a browser can't ask for such a key. */
export const successorsSuffix = '/kindred-successors';
const options = { resolver: jsonSetUnion, ttlMs: 5 * 60_000 };

/** Stores each list as a JSON array of names, in which `null` records a logout. */
export class SessionSuccessors {
  readonly #update: Update;

  constructor(update: Update) {
    this.#update = update;
  }

  async add(id: string, successor: string | null): Promise<void> {
    const add = (current: Value | undefined): Value =>
      Value.json([...new Set(itemsOf(current)).add(successor)]);
    await this.#update(id + successorsSuffix, add, options);
  }

  async read(id: string): Promise<{ readonly names: readonly string[]; readonly hasLogout: boolean }> {
    const items = itemsOf(await this.#update(id + successorsSuffix, () => undefined, options));
    return { names: items.filter((item) => item !== null), hasLogout: items.includes(null) };
  }
}

function itemsOf(value: Value | undefined): (string | null)[] {
  return value?.json<(string | null)[]>() ?? [];
}
