/**
 * Every case in which a checker accepts something that the plain guarantee forbids. Each one quotes its sentence in the manual, and
 * must be no wider than that sentence. Campaigns print how often each one was used.
 */

/** The sentences are quoted without their links. */
export const exemptions = {
  'second-stamp': {
    link: 'docs/reference/replication.md#blind-writes',
    sentence: 'Such a put crosses into each other region twice.',
  },
  'wrong-clock': {
    link: 'docs/guarantees.md#assumptions',
    sentence: 'A majority of wrong clocks, or the only clock, looks like time passing.',
  },
  'heartbeat-trip': {
    link: 'docs/reference/nodes.md#the-clusters-time',
    sentence:
      "One wrong clock among three or more therefore changes expiry by at most a heartbeat's round trip.",
  },
  'unknown-touch': {
    link: 'docs/guarantees.md#assumptions',
    sentence:
      'Outside linearizable buckets, a touch with an unknown outcome can revive a value that a read has found expired.',
  },
  'leader-change': {
    link: 'docs/guarantees.md#linearizable-buckets',
    sentence: 'Responsive waiters get it in order, unless the leader changes.',
  },
  'unresponsive-waiter': {
    link: 'docs/guarantees.md#linearizable-buckets',
    sentence: 'Responsive waiters get it in order, unless the leader changes.',
  },
  'late-expiry': {
    link: 'docs/guarantees.md#assumptions',
    sentence:
      'A linearizable value or a lock can expire late if no reachable replica knows its full age, as after an outage of all nodes.',
  },
  'lost-disks': {
    link: 'docs/guarantees.md#assumptions',
    sentence:
      "If you lose a majority of a key's disks, you can lose acknowledged writes, and a transaction can remain partly applied.",
  },
  'weaker-settings': {
    link: 'docs/guarantees.md#assumptions',
    sentence: 'Weaker levels and durability modes and sloppy quorums can hide or lose writes.',
  },
  'local-level': {
    link: 'docs/guarantees.md#assumptions',
    sentence: 'Regions have their own guarantees.',
  },
  'cluster-without-uid': {
    link: 'docs/operating/upgrading.md#limits-of-a-migrated-cluster',
    sentence: 'A cluster from 0.6.0 or earlier gets its UID once every member is up.',
  },
} as const;

export type ExemptionName = keyof typeof exemptions;
export type ExemptionCounts = Record<ExemptionName, number>;

/** A process checks one run at a time, so all checkers share these counts. */
let uses = noUses();

export function noUses(): ExemptionCounts {
  return Object.fromEntries(Object.keys(exemptions).map((name) => [name, 0])) as ExemptionCounts;
}

/** Returns the counts since the previous call. */
export function takeUses(): ExemptionCounts {
  const taken = uses;
  uses = noUses();
  return taken;
}

export function usesText(counts: ExemptionCounts): string {
  const entries = Object.entries(counts).map(([name, count]) => `${name} ${count}`);
  return `exemptions used: ${entries.join(', ')}`;
}

/** Returns `applies`, and counts a use if it is true. Call it only for something that the checker would otherwise report. */
export function isExempt(name: ExemptionName, applies = true): boolean {
  if (applies) uses[name]++;
  return applies;
}

/** Returns the violations that remain with all of these exemptions. It counts a use of each one without which there would be more. */
export function withExemptions<Name extends ExemptionName, Found>(
  names: readonly Name[],
  check: (allowed: ReadonlySet<Name>) => readonly Found[],
): readonly Found[] {
  const allowed = new Set(names);
  const violations = check(allowed);
  for (const name of names) {
    allowed.delete(name);
    if (isExempt(name, uncounted(() => check(allowed)).length > violations.length)) allowed.add(name);
  }
  return violations;
}

/** Repeats a check under stricter rules, without counting its other exemptions a second time. */
export function uncounted<Result>(check: () => Result): Result {
  const counted = takeUses();
  const result = check();
  uses = counted;
  return result;
}
