/** The combined grants of an identity's roles. */

import type { Grant } from '../../core/cluster-map/access-policy.ts';
import type { Target, Verb } from '../../core/permission.ts';

export class Rights {
  /** Keyed by bucket, or by `*` for all buckets. */
  readonly #grants: ReadonlyMap<string, readonly Grant[]>;

  constructor(grants: readonly Grant[]) {
    this.#grants = Map.groupBy(grants, ({ bucket }) => bucket);
  }

  allow(verb: Verb | 'any', target: Target): boolean {
    if (isAnyFor(this.#grants.get('*'), verb, target)) return true;
    if (target.kind === 'cluster') return false;
    if (target.bucket !== undefined) return isAnyFor(this.#grants.get(target.bucket), verb, target);
    return [...this.#grants.values()].some((grants) => isAnyFor(grants, verb, target));
  }

  get grants(): readonly Grant[] {
    return [...this.#grants.values()].flat();
  }
}

function isAnyFor(grants: readonly Grant[] | undefined, verb: Verb | 'any', target: Target): boolean {
  if (grants === undefined) return false;
  for (const { verbs, prefix } of grants) {
    if (verb !== 'any' && !verbs.includes(verb)) continue;
    if (prefix === '' || target.kind === 'anything') return true;
    if (target.kind === 'key' && beginsWith(target.key, prefix)) return true;
  }
  return false;
}

function beginsWith(key: Uint8Array, prefix: string): boolean {
  if (key.length < prefix.length) return false;
  for (let at = 0; at < prefix.length; at++) if (key[at] !== prefix.charCodeAt(at)) return false;
  return true;
}
