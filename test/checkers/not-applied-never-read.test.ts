import { expect, test } from 'vitest';
import { HandMadeHistory, notApplied, seen } from './hand-made-history.ts';
import { notAppliedNeverRead } from './not-applied-never-read.ts';

function violations(history: HandMadeHistory): readonly string[] {
  const run = history.run();
  return run.keys.flatMap((key) => notAppliedNeverRead(key, run).map((violation) => violation.message));
}

const rejected = { outcome: notApplied() };

test('accepts a rejected write that is never seen', () => {
  const history = new HandMadeHistory().put('v1', 0, 5, undefined, rejected).read(10, 11, '', []);
  expect(violations(history)).toEqual([]);
});

test('reports a rejected write that is read', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, undefined, rejected)
    .read(10, 11, 'a1', [{ dot: 'a1', value: 'v1' }]);
  expect(violations(history)).toEqual([
    'put 1 was reported as not applied (put 1 of "v1" by writer through n1 (QUORUM, 0 ms - 5 ms)), but ' +
      'read 2 by reader through n1 (QUORUM, 10 ms - 11 ms) shows it as 1/1/1',
  ]);
});

test('reports a rejected write that is stored but never read', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, undefined, rejected)
    .witness({ dot: 'a1', value: 'v1' }, 3);
  expect(violations(history)).toEqual([expect.stringContaining('n1 stored it at 3 ms')]);
});

test('reports a rejected write in the final state', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, undefined, rejected)
    .rest('a1', [{ dot: 'a1', value: 'v1' }]);
  expect(violations(history)).toEqual([expect.stringContaining('n1 holds it at the end')]);
});

test('an attempt that is not marked as a retry describes only itself', () => {
  const id = { requestId: 'aa', write: 1 };
  const history = new HandMadeHistory()
    .put('v1', 0, 5, undefined, id)
    .put('v1', 6, 7, undefined, { ...id, ...rejected })
    .read(10, 11, 'a1', [{ dot: 'a1', value: 'v1' }]);
  expect(violations(history)).toEqual([]);
});

const request = { requestId: 'aa', write: 1 };
const keyExists = notApplied(9, 20);
const stored = { dot: 'a1', value: 'v1' };

/** The first attempt has an unknown outcome, and the retry from 10 ms to 15 ms is rejected. */
function retried(outcome = keyExists): HandMadeHistory {
  return new HandMadeHistory()
    .put('v1', 0, 5, undefined, request)
    .put('v1', 10, 15, undefined, { ...request, isRetry: true, outcome });
}

test('reports a rejected retry whose earlier attempt was stored', () => {
  expect(violations(retried().witness(stored, 3))).toEqual([expect.stringContaining('put 2 was reported')]);
  expect(violations(retried(notApplied()).witness(stored, 20))).toHaveLength(1);
});

test('a later attempt explains only what is stored after it has started', () => {
  const again = (): HandMadeHistory => retried(notApplied()).put('v1', 20, 25, undefined, request);
  expect(violations(again().witness(stored, 22))).toEqual([]);
  expect(violations(again().witness(stored, 3))).toHaveLength(1);
});

test('reports a rejected retry whose first attempt was in the network, or had been replaced', () => {
  expect(violations(retried().witness(stored, 12).read(20, 21, 'a1', [stored]))).toHaveLength(1);
  expect(violations(retried().witness(stored, 3).put('v2', 6, 7, 'a2'))).toHaveLength(1);
});

test('reports a request whose attempts were all rejected', () => {
  const id = { requestId: 'aa', write: 1, ...rejected };
  const history = new HandMadeHistory()
    .put('v1', 0, 5, undefined, id)
    .put('v1', 6, 7, undefined, id)
    .read(10, 11, 'a1', [{ dot: 'a1', value: 'v1' }]);
  expect(violations(history)).toHaveLength(1);
});

test('identifies a rejected delete by its request ID', () => {
  const history = new HandMadeHistory()
    .delete(0, 5, undefined, { ...rejected, requestId: 'dd' })
    .witness({ dot: 'a2' }, 3, { requestId: 'dd' });
  expect(violations(history)[0]).toContain('delete 1 was reported as not applied');
});

test('counts deletes that have no request ID', () => {
  const history = new HandMadeHistory()
    .delete(0, 5, 'a1')
    .delete(6, 9, undefined, { context: seen('a1') })
    .delete(10, 15, undefined, rejected)
    .witness({ dot: 'a1' }, 3)
    .witness({ dot: 'b1' }, 8);
  expect(violations(history)).toEqual([]);
  history.witness({ dot: 'c1' }, 12);
  expect(violations(history)).toEqual([expect.stringContaining('only 1 have an unknown outcome')]);
});

test('a last-write-wins delete explains one earlier deletion that its replica stored while it ran', () => {
  const restamped = (dot: string, atMs: number): HandMadeHistory =>
    new HandMadeHistory({ bucket: 'lww', conflictPolicy: 'last-write-wins' })
      .delete(10, 20, 'a3')
      .witness({ dot }, atMs)
      .witness({ dot: 'a3' }, 18);
  expect(violations(restamped('a2', 12))).toEqual([]);
  expect(violations(restamped('a2', 8))).toHaveLength(1);
  expect(violations(restamped('b2', 12))).toHaveLength(1);
  expect(violations(restamped('a2', 12).witness({ dot: 'a1' }, 11))).toHaveLength(1);
});
