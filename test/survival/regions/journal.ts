/**
 * Checks the final state of keys against a journal of writes. Every value and set member is unique, so each one that is present or
 * missing can be traced to the write that is responsible.
 */

import { type Figure, none } from '../../campaign/campaign.ts';

export interface Write {
  readonly region: string;
  /** The key's prefix is its kind: `counter-`, `set-`, or anything else for a plain value. */
  readonly key: string;
  /** The value or set member that the write stores. */
  readonly adds?: string;
  /** The values that its context covers, or the set members that it removes. */
  readonly removes?: readonly string[];
  /** The positive amount that it adds to a counter. */
  readonly amount?: number;
  readonly outcome: 'applied' | 'not-applied' | 'unknown';
}

/** The siblings of a key, the members of a set, or the value of a counter. */
export type KeyState = readonly string[] | number;

export interface Violations {
  readonly lost: string[];
  readonly returned: string[];
  readonly unwritten: string[];
  readonly miscounted: string[];
}

/** A write whose outcome is unknown may or may not have taken effect. */
export function violationsOf(journal: readonly Write[], states: ReadonlyMap<string, KeyState>): Violations {
  const found: Violations = { lost: [], returned: [], unwritten: [], miscounted: [] };
  for (const [key, all] of Map.groupBy(journal, (write) => write.key)) {
    const state = states.get(key);
    if (state === undefined) throw new Error(`${key} was not read`);
    const certain = all.filter(({ outcome }) => outcome === 'applied');
    const possible = all.filter(({ outcome }) => outcome !== 'not-applied');
    if (typeof state === 'number') {
      const [least, most] = [sumOf(certain), sumOf(possible)];
      if (state < least || state > most) found.miscounted.push(`${key} is ${state}, not ${least} to ${most}`);
      continue;
    }
    const [mayBeRemoved, isRemoved] = [removedBy(possible), removedBy(certain)];
    const mayBeAdded = new Set(possible.map(({ adds }) => adds));
    for (const { adds } of certain) {
      if (adds !== undefined && !state.includes(adds) && !mayBeRemoved.has(adds))
        found.lost.push(`${key} lost ${adds}`);
    }
    for (const item of state) {
      if (isRemoved.has(item)) found.returned.push(`${key} has ${item} again`);
      if (!mayBeAdded.has(item)) found.unwritten.push(`${key} has ${item}, which no write stored`);
    }
  }
  return found;
}

/** Reports a few examples of each violation through `say`. */
export function violationFigures(where: string, found: Violations, say: (line: string) => void): Figure[] {
  const kinds = [
    ['acknowledged writes lost', found.lost],
    ['deleted or overwritten values that returned', found.returned],
    ['values that no write stored', found.unwritten],
    ['counters that do not add up', found.miscounted],
  ] as const;
  for (const [, examples] of kinds) for (const example of examples.slice(0, 5)) say(`${where}: ${example}`);
  return kinds.map(([what, examples]) => none(`${where}: ${what}`, examples.length));
}

/** Counts only the random load, and not the `gone-` keys that a campaign writes itself. */
export function countApplied(writes: readonly Write[], region: string): number {
  return writes.filter(
    (write) => write.region === region && write.outcome === 'applied' && !write.key.startsWith('gone-'),
  ).length;
}

function sumOf(writes: readonly Write[]): number {
  return writes.reduce((sum, { amount = 0 }) => sum + amount, 0);
}

function removedBy(writes: readonly Write[]): ReadonlySet<string> {
  return new Set(writes.flatMap(({ removes = [] }) => removes));
}
