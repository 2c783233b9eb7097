import { expect, test } from 'vitest';
import { errorReports } from './error-reports.ts';
import { done, HandMadeHistory, notApplied, seen } from './hand-made-history.ts';
import type { ReadOutcomeSeen, WriteAttempt, WriteOutcomeSeen } from './history.ts';

function violations(history: HandMadeHistory): readonly string[] {
  return errorReports(history.history(), history.run()).map((violation) => violation.message);
}

function write(outcome: WriteOutcomeSeen, more: Partial<WriteAttempt> = {}): readonly string[] {
  return violations(new HandMadeHistory().put('v1', 0, 5, undefined, { outcome, ...more }));
}

function read(outcome: ReadOutcomeSeen, minContext = false): readonly string[] {
  return violations(
    new HandMadeHistory().read(0, 5, '', [], { outcome, minContext: minContext ? seen('a1') : undefined }),
  );
}

function unknown(code: number, reason?: number, safeToRetry = false): WriteOutcomeSeen {
  return { kind: 'unknown', code, reason, safeToRetry, message: '' };
}

function failed(code: number, reason?: number): ReadOutcomeSeen {
  return { kind: 'failed', code, reason, message: '' };
}

test('accepts the documented errors', () => {
  for (const [code, reason] of [
    [14, 1],
    [14, 23],
    [14, 24],
    [8, 13],
    [8, 14],
    [3, 21],
    [5, 22],
    [4, 2],
    [10, 3],
  ] as const) {
    expect(write(notApplied(code, reason))).toEqual([]);
  }
  for (const [code, reason] of [
    [4, 2],
    [10, 3],
    [10, 24],
    [10, 14],
    [10, 25],
  ] as const) {
    expect(write(unknown(code, reason))).toEqual([]);
  }
  for (const [code, reason] of [
    [14, 1],
    [4, 2],
    [10, 3],
    [9, 6],
    [8, 13],
  ] as const) {
    expect(read(failed(code, reason))).toEqual([]);
  }
});

test('reports UNAVAILABLE with an unknown outcome', () => {
  expect(write(unknown(14, 1))).toEqual([
    'put 1 of "v1" by writer through n1 (QUORUM, 0 ms - 5 ms): failed with code 14 for reason 1 with the outcome unknown, which docs/reference/errors.md does not allow',
  ]);
  expect(write(unknown(8, 13))).toHaveLength(1);
  expect(write(unknown(3, 21))).toHaveLength(1);
});

test('reports a disk failure during a write that claims "not applied"', () => {
  expect(write(notApplied(10, 24))).toHaveLength(1);
  expect(write(notApplied(10, 25))).toHaveLength(1);
});

test('reports undocumented and missing reasons', () => {
  expect(write(notApplied(14, 2))).toEqual([
    expect.stringContaining('which docs/reference/errors.md does not list'),
  ]);
  expect(write(notApplied(9, 0))).toHaveLength(1);
  expect(read(failed(14, 99))).toHaveLength(1);
  expect(read(failed(10, 25))).toEqual([expect.stringContaining('on a read')]);
});

test('a retry is safe if and only if the write has a request ID', () => {
  expect(write(unknown(4, 2, true))).toEqual([
    expect.stringContaining('no request ID, but it is marked safe'),
  ]);
  expect(write(unknown(4, 2, true), { requestId: 'aa' })).toEqual([]);
  expect(write(unknown(4, 2, false), { requestId: 'aa' })).toEqual([
    expect.stringContaining('marked unsafe'),
  ]);
  expect(write(unknown(14, undefined, false), { requestId: 'aa' })).toEqual([]);
});

test('allows a missing detail only for codes that client libraries produce', () => {
  for (const code of [1, 2, 4, 8, 13, 14]) expect(write(unknown(code))).toEqual([]);
  for (const code of [3, 5, 9, 10])
    expect(write(unknown(code))).toEqual([expect.stringContaining('no detail')]);
  expect(read(failed(14))).toEqual([]);
  expect(read(failed(9))).toHaveLength(1);
});

test('reports INTERNAL with a detail', () => {
  expect(write(unknown(13, 0))).toEqual([expect.stringContaining('internal server error')]);
  expect(read(failed(13, 0))).toHaveLength(1);
});

test('allows ABORTED with any reason after a transparent retry', () => {
  expect(write(unknown(10, 23, true), { requestId: 'aa' })).toEqual([]);
  expect(write(unknown(10, 20, false), { causality: 'reject' })).toEqual([]);
  expect(write(unknown(10, 13, true))).toEqual([expect.stringContaining('safe to retry')]);
  expect(write(notApplied(10, 23))).toHaveLength(1);
  expect(write(unknown(14, 23, false))).toHaveLength(1);
  expect(read(failed(10, 23))).toHaveLength(1);
});

test('the reason must match the request', () => {
  expect(write(notApplied(9, 20))).toEqual([expect.stringContaining('KEY_EXISTS')]);
  expect(write(notApplied(9, 20), { causality: 'reject' })).toEqual([]);
  expect(write(notApplied(9, 6))).toEqual([expect.stringContaining('CONFLICT')]);
  expect(write(notApplied(14, 4))).toEqual([expect.stringContaining('no context')]);
  expect(write(notApplied(14, 4), { context: seen('a1') })).toEqual([]);
  expect(write(notApplied(3, 5))).toHaveLength(1);
  expect(write(notApplied(3, 9))).toHaveLength(1);
  expect(write(unknown(10, 25, true), { requestId: 'aa' })).toEqual([
    expect.stringContaining('RETRY_UNSAFE'),
  ]);
  expect(read(failed(14, 4))).toEqual([expect.stringContaining('has no min_context')]);
  expect(read(failed(14, 4), true)).toEqual([]);
  const lastWins = new HandMadeHistory({ conflictPolicy: 'last-write-wins' });
  expect(violations(lastWins.put('v', 0, 1, undefined, { outcome: notApplied(9, 7) }))).toHaveLength(1);
});

test('the error of a resent batch is safe to retry if and only if all its items have request IDs', () => {
  const problems = (more: Partial<WriteAttempt>): readonly number[] =>
    [true, false].map((isSafe) => write(unknown(8, 13, isSafe), { endedBatch: 'resent', ...more }).length);
  expect(problems({ requestId: 'aa', batchLacksId: false })).toEqual([0, 1]);
  expect(problems({ requestId: 'aa', batchLacksId: true })).toEqual([1, 0]);
  expect(problems({ batchLacksId: true })).toEqual([1, 0]);
});

test('only a delete that reads no quorum of its own can fail for lack of a context', () => {
  const remove = (more: Partial<WriteAttempt>): readonly string[] =>
    violations(new HandMadeHistory().delete(0, 5, undefined, { outcome: notApplied(14, 4), ...more }));
  expect([remove({ level: 'one' }), remove({ level: 'any' }), remove({ sloppy: true })]).toEqual([
    [],
    [],
    [],
  ]);
  for (const level of ['two', 'quorum', 'all'] as const)
    expect(remove({ level })).toEqual([expect.stringContaining('CONTEXT_NOT_REACHED')]);
});

test('only a marked retry can be forgotten, and only after a loss of data', () => {
  const forgotten = (isRetry: boolean, lostMs: number): readonly string[] => {
    const history = new HandMadeHistory().put('v1', 0, 5, undefined, {
      outcome: unknown(10, 30, true),
      requestId: 'aa',
      isRetry,
    });
    const run = history.run([], { memoryLosses: [{ node: 'n2', atMs: lostMs, lost: 'everything' }] });
    return errorReports(history.history(), run).map(({ message }) => message);
  };
  expect(forgotten(true, 1)).toEqual([]);
  expect(forgotten(false, 1)).toEqual([expect.stringContaining('not a marked retry')]);
  expect(forgotten(true, 6)).toEqual([expect.stringContaining('no replica had lost data')]);
});

test('a successful write must meet its level and durability', () => {
  const context = seen('a1');
  expect(write(done('a1', context, { acked: 1, synced: 1 }))).toEqual([
    expect.stringContaining('its level needs 2'),
  ]);
  expect(write(done('a1', context, { acked: 2, synced: 1 }))).toEqual([
    expect.stringContaining('sync-quorum needs 2'),
  ]);
  expect(write(done('a1', context, { acked: 2, synced: 1 }), { durability: 'sync-one' })).toEqual([]);
  expect(write(done('a1', context, { acked: 2, synced: 0 }), { durability: 'buffered' })).toEqual([]);
  expect(write(done('a1', context, { acked: 4, synced: 4 }))).toHaveLength(1);
  expect(write(done('a1', context, { hinted: 1 }))).toEqual([expect.stringContaining('hints')]);
  expect(write(done('a1', context, { acked: 0, synced: 0, hinted: 3 }), { level: 'any' })).toEqual([]);
  expect(write(done('a1', context, { acked: 0, synced: 0 }), { level: 'any' })).toHaveLength(1);
});

test('a successful read must meet its level', () => {
  const response = { versions: [], context: seen(''), agreed: 1, repaired: false, coordinator: 'n1' };
  expect(read({ kind: 'done', ...response, answered: 2 })).toEqual([]);
  expect(read({ kind: 'done', ...response, answered: 1 })).toEqual([
    expect.stringContaining('its level needs 2'),
  ]);
  expect(read({ kind: 'done', ...response, answered: 4 })).toHaveLength(1);
});

test('a retry keeps the code and the reason of a rejection whose outcome is unknown', () => {
  const retry = { requestId: 'aa', isRetry: true };
  expect(write(unknown(14, 1, true), retry)).toEqual([]);
  expect(write(unknown(14, 1, true), { requestId: 'aa' })).toEqual([
    expect.stringContaining('does not allow'),
  ]);
  expect(write(unknown(3, 21, true), retry)).toEqual([expect.stringContaining('does not allow')]);
});

test('a marked retry is not applied only if its request is invalid', () => {
  const retry = { requestId: 'aa', isRetry: true, causality: 'reject' } as const;
  const notAllowed = [expect.stringContaining('does not allow')];
  expect(write(notApplied(14, 1), retry)).toEqual(notAllowed);
  expect(write(notApplied(9, 20), retry)).toEqual(notAllowed);
  expect(write(unknown(9, 20, true), retry)).toEqual([]);
  expect(write(notApplied(3, 21), retry)).toEqual([]);
  expect(write(unknown(14, 1, false), { isRetry: true })).toEqual(notAllowed);
});
