/**
 * Compares what a program sees through the typed client with a plain map that has TTLs. Calls that don't overlap must behave exactly
 * like that map, and overlapping calls must behave like it in some order. A touch changes only an expiration time. Scans, counts and
 * watches must agree with gets, whatever one node's clock shows.
 *
 * The checker knows nothing about versions or replicas. A write with an unknown outcome may take effect at any later time,
 * or never. Apart from those writes, it assumes that no two overlap in a bucket with siblings, where they would rightly conflict.
 */

import { withExemptions } from './exemptions.ts';
import type { Violation } from './history.ts';

/** A string is a plain value, and a number is a count or the size of a set. */
export type MapValue = string | number | undefined;

/** A TTL is infinite if the value never expires. */
export type MapRequest =
  /** A count returns true instead of the value. */
  | { readonly kind: 'get'; readonly via?: 'scan' | 'count' | 'watch' }
  | { readonly kind: 'delete' }
  | { readonly kind: 'put'; readonly value: string; readonly ttlMs: number }
  /** The write of an update that found a value. It keeps the expiration time. */
  | { readonly kind: 'replace'; readonly value: string }
  | { readonly kind: 'touch'; readonly ttlMs: number }
  /** Adding the same member to a set again doesn't change its size. */
  | { readonly kind: 'add'; readonly amount: number; readonly ttlMs: number; readonly isMember?: boolean };

export type MapCall = MapRequest & {
  readonly startMs: number;
  readonly endMs: number;
  readonly outcome: 'done' | 'conflict' | 'not-applied' | 'unknown';
  /** What a get or a touch returned, or the message of an error. */
  readonly result?: MapValue | boolean;
  /** True if the client sent the call again because a node had failed. */
  readonly isRetried?: boolean;
};

export interface MapHistory {
  readonly bucket: string;
  readonly key: string;
  readonly policy: 'siblings' | 'last-write-wins' | 'linearizable';
  /** How long a value may outlive its TTL, because linearizable buckets don't count downtime. */
  readonly lateMs: number;
  /** How precisely a heartbeat measures another node's clock. It doesn't depend on how wrong any clock is. */
  readonly precisionMs?: number;
  readonly calls: readonly MapCall[];
}

interface Entry {
  readonly value: MapValue;
  /** The value expires at some time in this range. */
  readonly earliestMs: number;
  readonly latestMs: number;
}

/** A key is `unspecified` while it may have siblings, until it is overwritten. */
type State = Entry | 'unspecified';

/** One explanation of the calls so far. */
interface Branch {
  readonly state: State;
  /** The writes that may still take effect. */
  readonly pending: readonly MapCall[];
}

const exemptions = ['late-expiry', 'heartbeat-trip'] as const;

type Rules = MapHistory & { readonly allowed: ReadonlySet<(typeof exemptions)[number]> };

const absent: Entry = { value: undefined, earliestMs: 0, latestMs: 0 };
const shownCallsMax = 14;
/** Clocks and expiration times have a resolution of a millisecond. */
const roundingMs = 2;

export function behavesLikeAMap(history: MapHistory): readonly Violation[] {
  return withExemptions(exemptions, (allowed) => check({ ...history, allowed }));
}

function check(rules: Rules): readonly Violation[] {
  let branches: readonly Branch[] = [{ state: absent, pending: [] }];
  const seen: MapCall[] = [];
  for (const group of overlappingGroups(rules.calls.filter(({ outcome }) => outcome !== 'not-applied'))) {
    seen.push(...group);
    const next: readonly Branch[] = branchesAfterAll(branches, group, (branch, call) =>
      branchesAfter(branch, call, rules),
    );
    if (next.length === 0) {
      const { bucket, key } = rules;
      const states = branches.map(({ state }) => state);
      const message = [symptomOf(states, group), ...seen.slice(-shownCallsMax).map(callText)].join('\n');
      const atMs = Math.max(...group.map(({ endMs }) => endMs));
      return [{ checker: 'behaves-like-a-map', bucket, key, message, attempts: [], atMs }];
    }
    branches = next;
  }
  return [];
}

/** Splits the calls wherever none is in flight. */
function overlappingGroups(calls: readonly MapCall[]): readonly (readonly MapCall[])[] {
  const groups: MapCall[][] = [];
  for (const call of calls.toSorted((a, b) => a.startMs - b.startMs)) {
    const last = groups.at(-1);
    if (last?.some(({ endMs }) => endMs > call.startMs)) last.push(call);
    else groups.push([call]);
  }
  return groups;
}

/** Tries every order that respects real time. */
function branchesAfterAll(
  branches: readonly Branch[],
  calls: readonly MapCall[],
  step: (branch: Branch, call: MapCall) => readonly Branch[],
): readonly Branch[] {
  if (calls.length === 0 || branches.length === 0) return branches;
  const results = calls.flatMap((call) => {
    const others = calls.filter((other) => other !== call);
    if (others.some(({ endMs }) => endMs <= call.startMs)) return [];
    const next = branches.flatMap((branch) => step(branch, call));
    return branchesAfterAll(next, others, step);
  });
  return distinct(results);
}

function distinct(branches: readonly Branch[]): readonly Branch[] {
  return [...new Map(branches.map((branch) => [JSON.stringify(branch), branch])).values()];
}

function branchesAfter(branch: Branch, call: MapCall, rules: Rules): readonly Branch[] {
  if (call.outcome === 'unknown')
    return [call.kind === 'get' ? branch : { ...branch, pending: [...branch.pending, call] }];
  return withLateWrites(branch, call, rules).flatMap(({ state, pending }) =>
    statesAfter(state, call, rules).map((next) => ({ state: next, pending })),
  );
}

/** Lets any of the pending writes take effect before the call `next`, in any order. */
function withLateWrites(branch: Branch, next: MapCall, rules: Rules): readonly Branch[] {
  const found = new Map([[JSON.stringify(branch), branch]]);
  for (const { state, pending } of found.values()) {
    for (const write of pending) {
      const others = pending.filter((other) => other !== write);
      for (const after of statesAfterLate(state, write, next, rules)) {
        const later = { state: after, pending: others };
        found.set(JSON.stringify(later), later);
      }
    }
  }
  return [...found.values()];
}

function statesAfterLate(state: State, write: MapCall, next: MapCall, rules: Rules): readonly State[] {
  // A late value becomes a sibling of the values that its writer hadn't seen.
  if (next.outcome === 'conflict' && rules.policy === 'siblings' && 'value' in write) return ['unspecified'];
  // The value that the update read may be gone by now, along with its expiration time.
  if (write.kind === 'replace')
    return [{ value: write.value, earliestMs: 0, latestMs: Number.POSITIVE_INFINITY }];
  const late = { ...write, outcome: 'done', result: true, endMs: Math.max(write.endMs, next.endMs) } as const;
  return statesAfter(state, late, rules);
}

/** Returns the states that the call can leave, or none if its result is impossible. */
function statesAfter(state: State, call: MapCall, rules: Rules): readonly State[] {
  const { policy } = rules;
  const errorMs = errorMsOf(rules);
  const created = (value: MapValue, ttlMs: number): Entry => ({ value, ...expiryOf(call, ttlMs, rules) });
  if (call.outcome === 'done' && call.kind === 'put') return [created(call.value, call.ttlMs)];
  if (call.outcome === 'done' && call.kind === 'delete') return [absent];
  if (state === 'unspecified') return [state];

  const mayBeLive = state.value !== undefined && call.startMs - errorMs <= state.latestMs;
  const mayBeGone = state.value === undefined || call.endMs + errorMs >= state.earliestMs;
  if (call.outcome === 'conflict') return [];

  const ifLive = (...states: State[]): State[] => (mayBeLive ? states : []);
  const ifGone = (...states: State[]): State[] => (mayBeGone ? states : []);
  // Only a linearizable key's leader makes an expiry final. Other nodes can disagree about that very moment.
  const gone = policy === 'linearizable' && !('via' in call) ? absent : state;
  switch (call.kind) {
    case 'touch': {
      if (call.result === false) return ifGone(gone);
      return ifLive({ ...state, ...expiryOf(call, call.ttlMs, rules) });
    }
    case 'replace':
      return [{ ...state, value: call.value }];
    case 'add':
      if (call.amount === 0) return [state];
      return [
        ...ifLive({ ...state, value: Number(state.value) + call.amount }),
        ...ifGone(created(call.amount, call.ttlMs)),
      ];
    default:
      if (call.result === undefined) return ifGone(gone);
      return call.result === true || call.result === state.value ? ifLive(state) : [];
  }
}

function expiryOf(call: MapCall, ttlMs: number, rules: Rules): Pick<Entry, 'earliestMs' | 'latestMs'> {
  const errorMs = errorMsOf(rules);
  const lateMs = rules.allowed.has('late-expiry') ? rules.lateMs : 0;
  return { earliestMs: call.startMs + ttlMs - errorMs, latestMs: call.endMs + ttlMs + errorMs + lateMs };
}

function errorMsOf({ precisionMs = 0, allowed }: Rules): number {
  return roundingMs + (allowed.has('heartbeat-trip') ? precisionMs : 0);
}

function symptomOf(states: readonly State[], group: readonly MapCall[]): string {
  if (group.some(({ outcome }) => outcome === 'conflict')) return 'a call failed with a conflict';
  if (group.length > 1) return 'no order of the overlapping calls explains their results';
  const result = group[0]?.result;
  if (result === undefined || result === false) return 'a live value is missing';
  const values = states.map((state) => (state === 'unspecified' ? undefined : state.value));
  if (values.every((value) => value === undefined)) return 'a deleted or expired value came back';
  return result === true || values.includes(result)
    ? 'a value outlived its TTL'
    : 'a get returned the wrong value';
}

export function callText(call: MapCall): string {
  const words = [
    `${call.startMs.toFixed(1)} to ${call.endMs.toFixed(1)} ms: ${('via' in call && call.via) || call.kind}`,
    'value' in call && call.value,
    'amount' in call && `${call.amount}`,
    'ttlMs' in call && Number.isFinite(call.ttlMs) && `for ${call.ttlMs} ms`,
    call.outcome !== 'done' && `failed (${call.outcome})`,
    (call.kind === 'get' || call.result !== undefined) && `-> ${call.result ?? 'absent'}`,
    call.isRetried === true && '(retried)',
  ];
  return words.filter((word) => word !== false).join(' ');
}
