import { expect, test } from 'vitest';
import { type HandMadeHistory, inRegions, through } from './hand-made-history.ts';
import { knownVersions } from './known-versions.ts';
import { lagIsABound } from './lag-is-a-bound.ts';

/** Returns the violations of a report by u1 at 1,000 ms, when its record has the given clock. */
function check(history: HandMadeHistory, lagsMs: Record<string, number>, clock = ''): readonly string[] {
  const key = history.rest(clock, [], 'u1').history();
  const report = { node: 'u1', lagsMs: new Map(Object.entries(lagsMs)), askedMs: 1_000, answeredMs: 1_001 };
  return lagIsABound({ ...key, writes: knownVersions(key).doneWrites }, history.run(), report).map(
    ({ message }) => message,
  );
}

const written = (settings = through('eu', 'local-quorum', 2)): HandMadeHistory =>
  inRegions().put('v1', 400, 500, 'a1', settings);

test('a node must hold a write that a majority of the source region held before the lag began', () => {
  expect(check(written(), { eu: 400, us: 9_000 })).toEqual([
    expect.stringContaining('400 ms behind eu, but lacks put 1'),
  ]);
  expect(check(written(), { eu: 400 }, 'a1')).toEqual([]);
});

test('a lag promises nothing about later writes, other regions or a minority', () => {
  expect(check(written(), { eu: 600, us: 0 })).toEqual([]);
  expect(check(written(), { eu: Number.POSITIVE_INFINITY })).toEqual([]);
  expect(check(written(through('eu', 'local-one', 1)), { eu: 0, us: 0 })).toEqual([]);
  expect(check(written().loss('e1', 550, 'everything'), { eu: 0, us: 0 })).toEqual([]);
});

test('the largest lag covers a write at a global quorum', () => {
  const global = (): HandMadeHistory => written(through('eu', 'quorum', 4));
  expect(check(global(), { eu: 100, us: 400 })).toEqual([expect.stringContaining('behind every region')]);
  expect(check(global(), { eu: 100, us: 600 })).toEqual([]);
});

test('losing its own disk does not excuse a node that reports a lag afterward', () => {
  expect(check(written().loss('u1', 700, 'everything'), { eu: 400 })).toHaveLength(1);
});
