import { expect, test } from 'vitest';
import { done, seen } from './hand-made-history.ts';
import type { SeenVersion, WriteAttempt } from './history.ts';
import { type ToldState, WatchedKeys, wentBack } from './watch-tells-all.ts';

const key = { bucket: 'default', key: 'k' };

function version(counter: number, value: string | undefined = `v${counter}`): SeenVersion {
  return { dot: `1/1/${counter}`, clock: [], value, writtenAtMicros: 0, expiresAtMicros: undefined };
}

function state(seen: number, ...versions: SeenVersion[]): ToldState {
  return { versions, context: { clock: [[1, 1, seen]], dots: [] } };
}

test('detects a watcher that missed a change', () => {
  const watched = new WatchedKeys('w1', () => 10);
  watched.told(key, state(1, version(1)), 0);
  expect(watched.difference(key, [version(1)])).toBeUndefined();
  expect(watched.difference(key, [version(2)])).toContain('sees default/k as v1 (1/1/1), but it is v2');
  watched.told(key, state(2, version(2)), 0);
  expect(watched.difference(key, [version(2)])).toBeUndefined();
  expect(watched.violations).toEqual([]);
});

test('merges reads and events in either order', () => {
  const watched = new WatchedKeys('w1', () => 10);
  watched.told(key, state(2, version(2)), 0);
  watched.read(key, state(1, version(1)));
  expect(watched.difference(key, [version(2)])).toBeUndefined();
  watched.read(key, state(3));
  expect(watched.difference(key, [])).toBeUndefined();
});

test('accepts either attempt of a request, and keeps only the newer version after a touch', () => {
  const watched = new WatchedKeys('w1', () => 10);
  const [first, second] = [version(1, 'v'), version(2, 'v')];
  watched.told(key, state(2, first), 0);
  watched.told(key, state(2, second), 0);
  expect(watched.difference(key, [first, second])).toBeUndefined();
  watched.told(key, state(3, { ...version(3, 'v'), expiresAtMicros: 5 }), 0);
  expect(watched.difference(key, [])).toBeUndefined();
  expect(watched.violations).toEqual([]);
});

test('a read from before a touch does not undo the expiry that an event has reported', () => {
  const watched = new WatchedKeys('w1', () => 10);
  watched.told(key, state(2, { ...version(1), expiresAtMicros: 5 }), 0);
  watched.read(key, state(1, version(1)));
  expect(watched.difference(key, [])).toBeUndefined();
});

test('checks a version with a TTL, and its expiry, until some clock has passed that time', () => {
  let nowMicros = 10;
  const watched = new WatchedKeys('w1', () => nowMicros);
  const expiring = { ...version(1), expiresAtMicros: 20 };
  expect(watched.difference(key, [expiring])).toContain('as absent, but it is v1');
  watched.told(key, state(1, expiring), 0);
  expect(watched.difference(key, [expiring])).toBeUndefined();
  expect(watched.difference(key, [{ ...expiring, expiresAtMicros: 30 }])).toContain('v1 (1/1/1, until 30)');
  expect(watched.difference(key, [])).toContain('but it is absent');
  nowMicros = 20;
  expect(watched.difference(key, [])).toBeUndefined();
});

test('detects a version with a TTL that is lost or returns before it expires', () => {
  const expiring = { ...version(1), expiresAtMicros: 20 };
  expect(wentBack(state(1, expiring), state(0), 10)).toContain('is missing');
  expect(wentBack(state(2), state(2, expiring), 10)).toContain('reappeared');
  expect(wentBack(state(2), state(2, expiring), 20)).toBeUndefined();
});

test('a gap resets the known state', () => {
  const watched = new WatchedKeys('w1', () => 10);
  watched.told(key, state(2, version(2)), 0);
  watched.gap();
  expect(watched.difference(key, [])).toBeUndefined();
  watched.told(key, state(1, version(1)), 0);
  expect(watched.violations).toEqual([]);
});

test('detects a lost version and a resurrected version', () => {
  expect(wentBack(state(1, version(1)), state(2, version(2)), 10)).toBeUndefined();
  expect(wentBack(state(2, version(2)), state(1, version(1)), 10)).toContain('v2 (1/1/2) is missing');
  expect(wentBack(state(2), state(2, version(1)), 10)).toContain('v1 (1/1/1) reappeared');
  const watched = new WatchedKeys('w1', () => 10);
  watched.told(key, state(2, version(2)), 0);
  watched.told(key, state(1, version(1)), 7);
  expect(watched.violations).toMatchObject([{ checker: 'watch-tells-all', key: 'k', atMs: 7 }]);
  expect(watched.proven()).toEqual(watched.violations);
});

test('a value may return only in a newer state, after a touch has removed or extended its TTL', () => {
  const outcome = done(undefined, seen(''));
  const put = {
    ...key,
    action: 'put',
    value: 'v1',
    ttlMs: 100,
    invokedMs: 0,
    returnedMs: 5,
    outcome,
  } as WriteAttempt;
  const touch = (invokedMs: number, returnedMs = invokedMs + 5): WriteAttempt => ({
    ...put,
    action: 'touch',
    value: undefined,
    ttlMs: undefined,
    context: state(1).context,
    invokedMs,
    returnedMs,
  });
  const violations = (writes: WriteAttempt[], skewMs: number, counter = 3) => {
    const watched = new WatchedKeys('w1', () => 10);
    watched.told(key, state(2), 110);
    watched.told(key, state(counter, version(1)), 900);
    return watched.proven(writes, () => skewMs / 2).length;
  };
  expect(violations([put, touch(500)], 400)).toBe(0);
  expect(violations([put, touch(500)], 390)).toBe(1);
  expect(violations([put, touch(20)], 80)).toBe(0);
  expect(violations([put, touch(20)], 70)).toBe(1);
  const unknown = { ...touch(90, 120), outcome: { kind: 'unknown' } } as WriteAttempt;
  expect(violations([put, unknown], 0)).toBe(0);
  expect(violations([put, touch(90, 120)], 0)).toBe(1);
  expect(violations([put, touch(500)], 400, 2)).toBe(1);
  expect(violations([put, { ...unknown, ttlMs: 9_000 }], 0)).toBe(0);
  expect(violations([put], 400)).toBe(1);
  expect(violations([{ ...put, ttlMs: undefined }, touch(500)], 400)).toBe(1);
});
