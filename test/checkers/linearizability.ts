/**
 * A linearizability checker. Like Porcupine, it uses the algorithm of Wing and Gong ("Testing and Verifying Concurrent Objects",
 * 1993) with Lowe's memoization ("Testing for Linearizability", 2017), so it never revisits the same set of operations and state.
 *
 * An operation with an unknown outcome may take effect at any time after its call, or never. The caller omits operations that
 * definitely failed. `linearizableByKey` checks each object separately, because a history is linearizable if each object's history
 * is (Herlihy and Wing, 1990).
 */

export interface SequentialModel<State, Op> {
  readonly init: State;
  /** Returns the state after the operation, or `undefined` if its response is impossible in this state. */
  step(state: State, op: Op): State | undefined;
  equal(a: State, b: State): boolean;
  /** Equal states have equal hashes. */
  hash(state: State): number;
  /** Shortens the search. It may return true only if `step` never changes the state for this operation. */
  isReadOnly?(op: Op): boolean;
}

export interface TimedOperation<Op> {
  readonly op: Op;
  readonly callMs: number;
  /** Infinity if the outcome is unknown, in which case the operation need not take effect. */
  readonly returnMs: number;
}

export type LinearizabilityVerdict =
  | {
      readonly kind: 'linearizable' /** Indices of the operations in an order that explains them. */;
      readonly order: readonly number[];
    }
  /** `order` is the longest valid order found, and `blocked` is the operation that could not extend it. */
  | { readonly kind: 'violated'; readonly order: readonly number[]; readonly blocked: number }
  /** The search reached its step limit. */
  | { readonly kind: 'undecided'; readonly steps: number };

export interface LinearizabilityOptions {
  /** The maximum number of operations to try. */
  readonly stepsMax: number;
}

const defaults: LinearizabilityOptions = { stepsMax: 1_000_000 };

/** A call or return in a linked list that supports removal and reinsertion. */
interface Entry {
  readonly operation: number;
  readonly isCall: boolean;
  /** For a call, the matching return. */
  match: Entry | undefined;
  before: Entry;
  next: Entry | undefined;
}

export function checkLinearizable<State, Op>(
  model: SequentialModel<State, Op>,
  operations: readonly TimedOperation<Op>[],
  { stepsMax }: LinearizabilityOptions = defaults,
): LinearizabilityVerdict {
  const head = listOf(operations);
  let required = 0;
  for (const { returnMs } of operations) if (returnMs !== Number.POSITIVE_INFINITY) required++;
  const taken = new Uint32Array(Math.ceil(operations.length / 32));
  const tried = new Tried(model);
  const calls: { readonly entry: Entry; readonly state: State }[] = [];
  let state = model.init;
  let best: number[] = [];
  let blocked = -1;
  let steps = 0;
  let entry = head.next;
  while (required > 0) {
    if (entry?.isCall === true) {
      if (++steps > stepsMax) return { kind: 'undecided', steps: stepsMax };
      const { operation } = entry;
      const { op, returnMs } = operations[operation] as TimedOperation<Op>;
      const next = model.step(state, op);
      if (next !== undefined) {
        set(taken, operation);
        if (tried.add(taken, next)) {
          calls.push({ entry, state });
          state = next;
          if (returnMs !== Number.POSITIVE_INFINITY) required--;
          lift(entry);
          entry = head.next;
          continue;
        }
        clear(taken, operation);
        // This read has already led to a dead end. See below for why that rules out the other operations.
        if (model.isReadOnly?.(op) === true) entry = undefined;
      }
      entry = entry?.next;
      continue;
    }
    // Backtrack: this is the return of an operation that isn't linearized yet, or only unknown outcomes remain.
    if (calls.length >= best.length) {
      best = calls.map((call) => call.entry.operation);
      blocked = entry?.operation ?? -1;
    }
    const last = calls.pop();
    if (last === undefined) return { kind: 'violated', order: best, blocked };
    const { operation } = last.entry;
    state = last.state;
    clear(taken, operation);
    const { op, returnMs } = operations[operation] as TimedOperation<Op>;
    if (returnMs !== Number.POSITIVE_INFINITY) required++;
    unlift(last.entry);
    // A read that is possible here could be moved to the front of any valid order, so no other operation needs to be tried.
    entry = model.isReadOnly?.(op) === true ? undefined : last.entry.next;
  }
  return { kind: 'linearizable', order: calls.map((call) => call.entry.operation) };
}

/** Checks the operations of each key separately. */
export function linearizableByKey<State, Op>(
  model: SequentialModel<State, Op>,
  operations: readonly TimedOperation<Op>[],
  keyOf: (op: Op) => string,
  options: LinearizabilityOptions = defaults,
): ReadonlyMap<string, LinearizabilityVerdict> {
  const byKey = new Map<string, TimedOperation<Op>[]>();
  for (const operation of operations) {
    const key = keyOf(operation.op);
    const list = byKey.get(key);
    if (list === undefined) byKey.set(key, [operation]);
    else list.push(operation);
  }
  const verdicts = new Map<string, LinearizabilityVerdict>();
  for (const [key, ofKey] of byKey) verdicts.set(key, checkLinearizable(model, ofKey, options));
  return verdicts;
}

/** Lists calls and returns in time order. Calls come first in a tie, which allows more orders. */
function listOf<Op>(operations: readonly TimedOperation<Op>[]): Entry {
  const events: { readonly atMs: number; readonly isCall: boolean; readonly operation: number }[] = [];
  operations.forEach(({ callMs, returnMs }, operation) => {
    events.push({ atMs: callMs, isCall: true, operation });
    if (returnMs !== Number.POSITIVE_INFINITY) events.push({ atMs: returnMs, isCall: false, operation });
  });
  events.sort((a, b) => a.atMs - b.atMs || Number(b.isCall) - Number(a.isCall) || a.operation - b.operation);
  const head = { operation: -1, isCall: false, match: undefined, next: undefined } as unknown as Entry;
  head.before = head;
  const calls = new Map<number, Entry>();
  let last = head;
  for (const { isCall, operation } of events) {
    const entry: Entry = { operation, isCall, match: undefined, before: last, next: undefined };
    last.next = entry;
    last = entry;
    if (isCall) calls.set(operation, entry);
    else (calls.get(operation) as Entry).match = entry;
  }
  return head;
}

/** Removes a call and its return from the list. */
function lift(entry: Entry): void {
  remove(entry);
  if (entry.match !== undefined) remove(entry.match);
}

/** Undoes `lift`. Entries must be restored in reverse order. */
function unlift(entry: Entry): void {
  if (entry.match !== undefined) restore(entry.match);
  restore(entry);
}

function remove(entry: Entry): void {
  entry.before.next = entry.next;
  if (entry.next !== undefined) entry.next.before = entry.before;
}

function restore(entry: Entry): void {
  entry.before.next = entry;
  if (entry.next !== undefined) entry.next.before = entry;
}

/** The visited pairs of linearized operations and resulting state. */
class Tried<State, Op> {
  readonly #model: SequentialModel<State, Op>;
  readonly #buckets = new Map<number, { readonly taken: Uint32Array; readonly state: State }[]>();

  constructor(model: SequentialModel<State, Op>) {
    this.#model = model;
  }

  /** Returns false if the pair was already visited. */
  add(taken: Uint32Array, state: State): boolean {
    let hash = this.#model.hash(state) | 0;
    for (const word of taken) hash = (Math.imul(hash, 31) + word) | 0;
    const bucket = this.#buckets.get(hash);
    if (bucket === undefined) {
      this.#buckets.set(hash, [{ taken: taken.slice(), state }]);
      return true;
    }
    for (const known of bucket) {
      if (sameWords(known.taken, taken) && this.#model.equal(known.state, state)) return false;
    }
    bucket.push({ taken: taken.slice(), state });
    return true;
  }
}

function sameWords(a: Uint32Array, b: Uint32Array): boolean {
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

function set(words: Uint32Array, bit: number): void {
  words[bit >>> 5] = (words[bit >>> 5] as number) | (1 << (bit & 31));
}

function clear(words: Uint32Array, bit: number): void {
  words[bit >>> 5] = (words[bit >>> 5] as number) & ~(1 << (bit & 31));
}
