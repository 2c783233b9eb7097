/** Checks that CRDTs converge when they expire, or are touched, deleted or collected on only some replicas. */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  type Actor,
  counterOf,
  covers,
  joinClocks,
  type VectorClock,
  withDot,
} from '../../src/core/causality/clocks.ts';
import type { Change } from '../../src/core/crdt/fields.ts';
import {
  deleteValue,
  isLiveState,
  mergeStates,
  type TypedState,
  updateState,
} from '../../src/core/crdt/typed-state.ts';
import { replicaId } from '../../src/core/identity.ts';

interface Holding {
  readonly clock: VectorClock;
  readonly state: TypedState | undefined;
}

const numRuns = Number(process.env['KINDRED_HISTORIES'] ?? 300);
const nothing: Holding = { clock: [], state: undefined };
const changes: readonly Change[] = [
  { path: [], type: 'count', change: 1n },
  { path: [], type: 'flag', change: true },
];
const replica = fc.nat({ max: 2 });
const step = fc.record({
  kind: fc.constantFrom('update', 'update', 'update', 'touch', 'delete', 'forget', 'merge', 'merge'),
  at: replica,
  from: replica,
  laterBy: fc.nat({ max: 40 }),
  ttl: fc.option(fc.integer({ min: 1, max: 60 }), { nil: undefined }),
});
type Step = typeof step extends fc.Arbitrary<infer One> ? One : never;

test('replicas converge after exchanging their records, regardless of their earlier history', () => {
  const check = (steps: readonly Step[]): void => {
    const replicas = play(steps);
    const exchange = (a: number, b: number): void => {
      const both = merged(replicas[a] as Holding, replicas[b] as Holding);
      expect(merged(replicas[b] as Holding, replicas[a] as Holding)).toEqual(both);
      replicas[a] = both;
      replicas[b] = both;
    };
    for (let round = 0; round < 6; round++) exchange(round % 3, (round + 1) % 3);
    expect(replicas[1]).toEqual(replicas[0]);
    expect(replicas[2]).toEqual(replicas[0]);
  };
  fc.assert(fc.property(fc.array(step, { minLength: 2, maxLength: 12 }), check), { numRuns });
});

function play(steps: readonly Step[]): Holding[] {
  const replicas = [nothing, nothing, nothing];
  const epochs = [1, 1, 1];
  let now = 0;
  for (const { kind, at, from, laterBy, ttl } of steps) {
    now += laterBy;
    const held = replicas[at] as Holding;
    if (kind === 'merge') replicas[at] = merged(held, replicas[from] as Holding);
    else if (kind === 'forget') {
      replicas[at] = nothing;
      epochs[at] = (epochs[at] as number) + 1;
    } else {
      const actor = { replica: replicaId(at + 1), epoch: epochs[at] as number };
      replicas[at] = written(held, kind, actor, now, ttl === undefined ? undefined : now + ttl);
    }
  }
  return replicas;
}

function written(
  held: Holding,
  kind: string,
  actor: Actor,
  now: number,
  expiresAt: number | undefined,
): Holding {
  const { clock, state } = held;
  const isTouch = kind === 'touch';
  if (kind !== 'update' && (state === undefined || !isLiveState(state, now))) return held;
  const dot = { ...actor, counter: counterOf(clock, actor) + 1 };
  const writtenAt = Math.max(now, (state?.changedAt ?? 0) + 1);
  if (kind === 'delete' && state !== undefined)
    return {
      clock: withDot(clock, dot),
      state: deleteValue(state, (seen) => covers(clock, seen), writtenAt),
    };
  const update = { expiresAt, setsExpiry: isTouch, requestId: undefined, fingerprint: 0 };
  const write = { dot, writtenAt, hasSeen: () => true };
  return {
    clock: withDot(clock, dot),
    state: updateState(state, { ...update, changes: isTouch ? [] : changes }, write, now),
  };
}

function merged(a: Holding, b: Holding): Holding {
  return {
    clock: joinClocks(a.clock, b.clock),
    state: mergeStates(a.state, b.state, { a: a.clock, b: b.clock }),
  };
}
