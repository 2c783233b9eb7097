/**
 * Transactions, consistent reads and single-key operations are strictly serializable: they are linearizable if all keys together
 * count as one object. A lease and its keys vanish in one step, and never before the lease's TTL has passed.
 *
 * Every put must write a unique text, so that a text identifies a revision. The checker doesn't verify that a lease ever expires.
 */

import { checkLinearizable, type SequentialModel, type TimedOperation } from './linearizability.ts';

/** The text of a put, the value of a counter, or `undefined` if the key is absent. */
export type Content = string | number | undefined;

export type KeyCheck = { readonly key: string } & ({ readonly is: Content } | { readonly atLeast: number });

/** A text is a put, a number is added to a counter, and `undefined` is a deletion. */
export type Writes = Readonly<Record<string, Content>>;

/** A number is the position of the first check that failed. */
export type Outcome = 'applied' | 'lease-ended' | number;

/** A read is a transaction that checks the contents that it returned. */
export interface Transaction {
  readonly checks: readonly KeyCheck[];
  readonly writes: Writes;
  /** The text that the lease key must have. */
  readonly lease?: string | undefined;
  /** Undefined if the outcome is unknown. */
  readonly outcome?: Outcome | undefined;
}

export type TransactionHistory = TimedOperation<Transaction>[];

export const leaseKey = 'lease';

type State = Readonly<Record<string, { readonly content: Content; readonly isAttached: boolean }>>;

/** Transfers that stall for seconds overlap with most other operations. The worst of 1,000 seeds needs about three million steps. */
const stepsMax = 20_000_000;

/** Returns a description of the violation, if there is one. */
export function strictlySerializable(history: TransactionHistory): string | undefined {
  const result = checkLinearizable(specification, history, { stepsMax });
  if (result.kind === 'linearizable') return undefined;
  if (result.kind === 'undecided') return `no serial order was found in ${result.steps} steps`;
  const [last, blocked] = [result.order.slice(-8), [result.blocked]].map((indices) =>
    indices.map((index) => JSON.stringify(history[index], (_, value) => value ?? null)).join('\n'),
  );
  return `the longest serial order ends with\n${last}\nand can't continue with\n${blocked}`;
}

export function readOf(contents: Writes): Transaction {
  return {
    checks: Object.entries(contents).map(([key, is]) => ({ key, is })),
    writes: {},
    outcome: 'applied',
  };
}

/** Returns a deletion of the lease that may happen at any time from `earliestMs` on. */
export function expiryOf(lease: string, earliestMs: number): TimedOperation<Transaction> {
  const op = { checks: [{ key: leaseKey, is: lease }], writes: { [leaseKey]: undefined } };
  return { op, callMs: earliestMs, returnMs: Number.POSITIVE_INFINITY };
}

export function passes(check: KeyCheck, content: Content): boolean {
  return 'is' in check ? content === check.is : Number(content ?? 0) >= check.atLeast;
}

export function written(before: Content, write: Content): Content {
  return typeof write === 'number' ? Number(before ?? 0) + write : write;
}

const specification: SequentialModel<State, Transaction> = {
  init: {},
  step(state, transaction) {
    const outcome = outcomeIn(state, transaction);
    // A transaction with an unknown outcome needs a place in the order only if it was applied.
    if (outcome !== (transaction.outcome ?? 'applied')) return undefined;
    return outcome === 'applied' ? applied(state, transaction) : state;
  },
  equal: (a, b) => a === b || (contains(a, b) && contains(b, a)),
  hash: (state) => Object.keys(state).length,
  isReadOnly: ({ outcome = 'applied', writes }) => outcome !== 'applied' || Object.keys(writes).length === 0,
};

function outcomeIn(state: State, { checks, lease }: Transaction): Outcome {
  if (lease !== undefined && state[leaseKey]?.content !== lease) return 'lease-ended';
  const failed = checks.findIndex((check) => !passes(check, state[check.key]?.content));
  return failed < 0 ? 'applied' : failed;
}

function applied(state: State, { writes, lease }: Transaction): State {
  if (Object.keys(writes).length === 0) return state;
  const next = { ...state };
  for (const [key, write] of Object.entries(writes))
    next[key] = {
      content: written(state[key]?.content, write),
      isAttached: lease !== undefined && typeof write === 'string',
    };
  const endsLease = leaseKey in writes;
  return Object.fromEntries(
    Object.entries(next).filter(
      ([, { content, isAttached }]) => content !== undefined && !(endsLease && isAttached),
    ),
  );
}

function contains(state: State, part: State): boolean {
  for (const key in part) {
    if (state[key]?.content !== part[key]?.content || state[key]?.isAttached !== part[key]?.isAttached)
      return false;
  }
  return true;
}
