/**
 * Random histories of one field on three replicas that exchange states, lose their data and remove with stale contexts. Each state
 * is paired with a naive reference: the set of all operations that its replica has seen.
 */

import fc from 'fast-check';
import {
  type Actor,
  compareDots,
  counterOf,
  covers,
  type Dot,
  descends,
  joinClocks,
  type VectorClock,
  withDot,
} from '../../src/core/causality/clocks.ts';
import { addsNothing, type Change, type Path, type TypeName } from '../../src/core/crdt/fields.ts';
import { mergeStates, type TypedState, updateState } from '../../src/core/crdt/typed-state.ts';
import { replicaId } from '../../src/core/identity.ts';

/** One operation. A maximum or minimum also carries forward the value that its replica held. */
export interface Operation {
  readonly dot: Dot;
  readonly writtenAt: number;
  readonly change: Change;
  /** The operations that the client had seen. A removal affects only these. */
  readonly seen: ReadonlySet<Operation>;
}

export interface Holding {
  readonly clock: VectorClock;
  readonly state: TypedState | undefined;
  readonly known: ReadonlySet<Operation>;
}

export interface CrdtHistory {
  /** Every state that any replica held, in order. */
  readonly held: readonly Holding[];
  readonly steps: readonly { readonly before: Holding; readonly after: Holding }[];
  /** The final state of each replica. */
  readonly replicas: readonly Holding[];
}

type Step =
  | {
      readonly kind: 'change';
      readonly at: number;
      readonly change: Change;
      readonly wall: number;
      readonly context: number;
    }
  | { readonly kind: 'merge'; readonly at: number; readonly from: number }
  | { readonly kind: 'forget'; readonly at: number };

export const names: readonly Uint8Array[] = ['x', 'y', 'z'].map((name) => new TextEncoder().encode(name));
const path = names.slice(0, 1);
const nothing: Holding = { clock: [], state: undefined, known: new Set() };

const number = fc.bigInt({ min: -5n, max: 5n });
const members = fc.uniqueArray(fc.constantFrom(...names), { maxLength: 2 });
const setChange = fc.record({ add: members, remove: members });

const changes: { readonly [Name in TypeName]: fc.Arbitrary<unknown> } = {
  count: number,
  countUp: fc.bigInt({ min: 0n, max: 5n }),
  atLeast: number,
  atMost: number,
  flag: fc.boolean(),
  assign: fc.constantFrom(...names),
  set: setChange,
  onceSet: setChange,
};

export function anyChangeOf(type: TypeName, at: Path): fc.Arbitrary<Change> {
  return changes[type].map((change) => ({ path: at, type, change }) as Change);
}

export function anyCrdtHistory(type: TypeName): fc.Arbitrary<CrdtHistory> {
  const replica = fc.nat({ max: 2 });
  const change = anyChangeOf(type, path);
  const step: fc.Arbitrary<Step> = fc.oneof(
    {
      weight: 6,
      arbitrary: fc.record({
        kind: fc.constant('change' as const),
        at: replica,
        change: fc.oneof({ weight: 4, arbitrary: change }, fc.constant<Change>({ path: [], type: 'remove' })),
        wall: fc.nat({ max: 20 }),
        // Usually the replica's current context, and sometimes a stale one.
        context: fc.oneof(fc.constant(-1), fc.nat({ max: 30 })),
      }),
    },
    { weight: 5, arbitrary: fc.record({ kind: fc.constant('merge' as const), at: replica, from: replica }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('forget' as const), at: replica }) },
  );
  return fc.array(step, { minLength: 2, maxLength: 30 }).map((steps) => play(type, steps));
}

function play(type: TypeName, steps: readonly Step[]): CrdtHistory {
  const replicas: Holding[] = [nothing, nothing, nothing];
  const held: Holding[] = [nothing];
  const played: { before: Holding; after: Holding }[] = [];
  let epoch = 1;
  const actors: (Actor | undefined)[] = [];
  for (const step of steps) {
    const before = replicas[step.at] as Holding;
    let after = nothing;
    if (step.kind === 'forget') actors[step.at] = undefined;
    else if (step.kind === 'merge') after = mergeHoldings(before, replicas[step.from] as Holding);
    else {
      actors[step.at] ??= { replica: replicaId(step.at + 1), epoch: epoch++ };
      const context = held[step.context];
      const isReached = context !== undefined && descends(before.clock, context.clock);
      after = changed(type, before, step, actors[step.at] as Actor, isReached ? context : before);
    }
    replicas[step.at] = after;
    held.push(after);
    if (step.kind !== 'forget') played.push({ before, after });
  }
  return { held, steps: played, replicas };
}

export function mergeHoldings(a: Holding, b: Holding): Holding {
  return {
    clock: joinClocks(a.clock, b.clock),
    state: mergeStates(a.state, b.state, { a: a.clock, b: b.clock }),
    known: new Set([...a.known, ...b.known]),
  };
}

function changed(
  type: TypeName,
  { clock, state, known }: Holding,
  { change, wall }: Extract<Step, { kind: 'change' }>,
  actor: Actor,
  context: Holding,
): Holding {
  const dot = { ...actor, counter: counterOf(clock, actor) + 1 };
  const writtenAt = Math.max(wall, (state?.changedAt ?? 0) + 1);
  const write = { dot, writtenAt, hasSeen: (seen: Dot) => covers(context.clock, seen) };
  const update = {
    changes: [change],
    expiresAt: undefined,
    setsExpiry: false,
    requestId: undefined,
    fingerprint: 0,
  };
  const operation = meaning(type, known, { dot, writtenAt, change, seen: context.known });
  return {
    clock: withDot(clock, dot),
    state: updateState(state, update, write, 0),
    known: new Set([...known, operation]),
  };
}

/** Computes the field's expected value from the operations. Returns `undefined` if the field doesn't exist. */
export function referenceValue(type: TypeName, known: ReadonlySet<Operation>): unknown {
  const left = notRemoved(known);
  if (left.length === 0) return undefined;
  const what = left.map(({ change }) => (change as { change: unknown }).change);
  switch (type) {
    case 'count':
    case 'countUp':
      return (what as bigint[]).reduce((sum, amount) => sum + amount, 0n);
    case 'atLeast':
    case 'atMost':
      return extreme(type, what as bigint[]);
    case 'flag':
      return left.some((on) => isOn(on) && !left.some((off) => !isOn(off) && off.seen.has(on)));
    case 'assign':
      return what[left.indexOf(left.toSorted(compareWritten).at(-1) as Operation)];
    case 'set':
    case 'onceSet':
      return names.filter((name) => isMember(type, name, left));
  }
}

/** Resolves the operation's effect on a replica that has seen `known`. */
function meaning(type: TypeName, known: ReadonlySet<Operation>, operation: Operation): Operation {
  const { change, seen } = operation;
  if (change.type === 'remove') {
    // A counter that was updated since the context was read is left unchanged.
    const isCounter = type === 'count' || type === 'countUp';
    const removesNothing = isCounter && !notRemoved(known).every((other) => seen.has(other));
    return removesNothing ? { ...operation, seen: new Set() } : operation;
  }
  const before = referenceValue(type, known) as bigint | undefined;
  // An update that adds nothing doesn't create a value.
  if (addsNothing(change) && before === undefined)
    return { ...operation, change: { path, type: 'remove' }, seen: new Set() };
  return operation;
}

function notRemoved(known: ReadonlySet<Operation>): readonly Operation[] {
  const all = [...known];
  const removals = all.filter(({ change }) => change.type === 'remove');
  return all.filter(
    (operation) => operation.change.type !== 'remove' && !removals.some(({ seen }) => seen.has(operation)),
  );
}

function extreme(type: 'atLeast' | 'atMost', numbers: readonly bigint[]): bigint {
  return numbers.reduce((best, number) => (number > best === (type === 'atLeast') ? number : best));
}

function isOn({ change }: Operation): boolean {
  return (change as { change: boolean }).change;
}

function isMember(type: 'set' | 'onceSet', name: Uint8Array, operations: readonly Operation[]): boolean {
  const asking = (what: 'add' | 'remove'): readonly Operation[] =>
    operations.filter(({ change }) =>
      (change as { change: { [key in typeof what]: readonly Uint8Array[] } }).change[what].includes(name),
    );
  const removals = asking('remove');
  if (type === 'onceSet') return asking('add').length > 0 && removals.length === 0;
  return asking('add').some((addition) => !removals.some(({ seen }) => seen.has(addition)));
}

function compareWritten(a: Operation, b: Operation): number {
  return a.writtenAt - b.writtenAt || compareDots(a.dot, b.dot);
}
