import { expect, test } from 'vitest';
import { type HandMadeHistory, inRegions, notApplied, seen, through } from './hand-made-history.ts';
import type { Attempt } from './history.ts';
import { type LocalRun, lacksContext, localStaysLocal } from './local-stays-local.ts';
import type { UpdateAttempt } from './updates-count.ts';

function check(history: HandMadeHistory, run: Partial<LocalRun> = {}): readonly string[] {
  const whole = {
    deadlineMs: 40,
    lackingContext: new Set<number>(),
    updates: [],
    ...run,
  };
  return localStaysLocal(history.history(), whole).map(({ message }) => message);
}

const local = { region: 'eu', level: 'local-quorum' } as const;

test('a local request must finish before the deadline', () => {
  expect(check(inRegions().read(0, 40, '', [], local))).toEqual([]);
  expect(check(inRegions().read(0, 41, '', [], local))).toEqual([
    expect.stringContaining('longer than 40 ms'),
  ]);
});

test('a local request must not fail for lack of replicas, but may be rejected for its own sake', () => {
  const failed = (code: number, reason: number): HandMadeHistory =>
    inRegions().put('v1', 0, 1, undefined, { ...local, outcome: notApplied(code, reason) });
  expect(check(failed(14, 1))).toEqual([expect.stringContaining('although its region is healthy')]);
  expect(check(failed(9, 20))).toEqual([]);
});

test('other levels, a region without copies and a missing context may wait', () => {
  expect(check(inRegions().put('v1', 0, 99, 'a1', through('eu', 'each-quorum', 4)))).toEqual([]);
  expect(check(inRegions().put('v1', 0, 99, 'a1', through('ap', 'local-quorum', 4)))).toEqual([]);
  expect(check(inRegions().read(0, 99, '', [], local), { lackingContext: new Set([1]) })).toEqual([]);
});

test('only the first attempt of an update must be fast', () => {
  const update = (returnedMs: number): UpdateAttempt => ({
    bucket: 'b',
    key: 'k',
    member: 'm',
    hasContext: false,
    invokedMs: 0,
    returnedMs: 500,
    attempts: 2,
    outcome: 'done',
    first: { ...local, returnedMs },
  });
  expect(check(inRegions(), { updates: [update(5)] })).toEqual([]);
  expect(check(inRegions(), { updates: [update(90)] })).toHaveLength(1);
});

test('a context is missing unless the local replicas hold it between them', () => {
  const { attempts, replicas } = inRegions()
    .read(0, 1, '', [], { minContext: seen('a1', 'b2') })
    .rest('a1', [], 'e1')
    .rest('b2', [], 'e2')
    .history();
  expect(lacksContext(attempts[0] as Attempt, replicas)).toBe(false);
  expect(lacksContext(attempts[0] as Attempt, replicas.slice(0, 1))).toBe(true);
});
