import { expect, test } from 'vitest';
import { done, HandMadeHistory, seen } from './hand-made-history.ts';
import { requestCountsOnce } from './request-counts-once.ts';

function violations(history: HandMadeHistory): readonly string[] {
  const run = history.run();
  return run.keys.flatMap((key) => requestCountsOnce(key).map((violation) => violation.message));
}

const id = { write: 1, requestId: 'aa' };
const duplicates = [
  { dot: 'a1', value: 'v1' },
  { dot: 'b1', value: 'v1' },
];

function retried(): HandMadeHistory {
  return new HandMadeHistory().put('v1', 0, 5, undefined, id).put('v1', 6, 9, 'b1', id);
}

test('accepts one version of a request', () => {
  expect(
    violations(retried().read(10, 11, 'a1 b1', duplicates.slice(0, 1)).rest('a1 b1', duplicates.slice(0, 1))),
  ).toEqual([]);
});

test('reports a replayed response only if the request was sent once', () => {
  const replayed = { ...id, outcome: done('a1', seen('a1'), { replayed: true }) };
  const once = new HandMadeHistory().put('v1', 0, 5, 'a1', replayed);
  expect(violations(once)).toEqual([expect.stringContaining('was sent once')]);
  expect(
    violations(new HandMadeHistory().put('v1', 0, 5, undefined, id).put('v1', 6, 9, 'a1', replayed)),
  ).toEqual([]);
});

test('reports a read that returns two versions of a request', () => {
  expect(violations(retried().read(10, 11, 'a1 b1', duplicates))).toEqual([
    'put 1, put 2 are one request, but read 3 by reader through n1 (QUORUM, 10 ms - 11 ms) shows it twice, as 1/1/1 and 2/1/1',
  ]);
});

test('a stored record may hold two versions of a request', () => {
  expect(violations(retried().rest('a1 b1', duplicates))).toEqual([]);
});

test('separate requests may both appear', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .put('v2', 6, 9, 'b1', { causality: 'add-sibling' });
  expect(
    violations(
      history.read(10, 11, 'a1 b1', [
        { dot: 'a1', value: 'v1' },
        { dot: 'b1', value: 'v2' },
      ]),
    ),
  ).toEqual([]);
});

test('identifies deletions by the request IDs on disk', () => {
  const request = { ...id, context: seen('c1') };
  const history = new HandMadeHistory()
    .delete(0, 5, undefined, request)
    .delete(6, 9, 'b1', request)
    .witness({ dot: 'a1', clock: 'c1' }, 2, { requestId: 'aa' })
    .read(10, 11, 'a1 b1 c1', [
      { dot: 'a1', clock: 'c1' },
      { dot: 'b1', clock: 'c1' },
    ]);
  expect(violations(history)).toHaveLength(1);
});
