import { expect, test } from 'vitest';
import { done, HandMadeHistory, seen } from './hand-made-history.ts';
import { quorumReadsNeverGoBack } from './quorum-reads-never-go-back.ts';

function violations(history: HandMadeHistory): readonly string[] {
  const run = history.run();
  return run.keys.flatMap((key) => quorumReadsNeverGoBack(key, run).map((violation) => violation.message));
}

const v1 = { dot: 'a1', value: 'v1' };
const v2 = { dot: 'b1', clock: 'a1', value: 'v2' };

test('accepts monotonic reads', () => {
  const history = new HandMadeHistory().read(0, 1, '', []).read(2, 3, 'a1', [v1]).read(4, 5, 'a1 b1', [v2]);
  expect(violations(history)).toEqual([]);
});

test('reports a read that goes back in time', () => {
  expect(violations(new HandMadeHistory().read(0, 5, 'a1', [v1]).read(6, 7, '', []))).toEqual([
    'read 1 by reader through n1 (QUORUM, 0 ms - 5 ms) saw 1/1/1, but ' +
      'read 2 by reader through n1 (QUORUM, 6 ms - 7 ms), which started later, did not',
  ]);
});

test('orders a read that starts at the instant of a response, but not an overlapping read', () => {
  expect(violations(new HandMadeHistory().read(0, 5, 'a1', [v1]).read(5, 7, '', []))).toHaveLength(1);
  expect(violations(new HandMadeHistory().read(0, 5, 'a1', [v1]).read(4, 7, '', []))).toEqual([]);
});

test('a read below a quorum may go back, and does not constrain later reads', () => {
  const one = { level: 'one' } as const;
  expect(violations(new HandMadeHistory().read(0, 5, 'a1', [v1]).read(6, 7, '', [], one))).toEqual([]);
  expect(
    violations(new HandMadeHistory().read(0, 5, 'a1', [v1], one).read(6, 7, '', [], { level: 'all' })),
  ).toEqual([]);
});

test('TWO is a quorum of three', () => {
  const two = { level: 'two' } as const;
  expect(violations(new HandMadeHistory().read(0, 5, 'a1', [v1], two).read(6, 7, '', [], two))).toHaveLength(
    1,
  );
  const replicas = ['n1', 'n2', 'n3', 'n4', 'n5'];
  expect(
    violations(
      new HandMadeHistory({ currentReplicas: replicas }).read(0, 5, 'a1', [v1], two).read(6, 7, '', [], two),
    ),
  ).toEqual([]);
});

test('a read must see an earlier quorum write', () => {
  expect(violations(new HandMadeHistory().put('v1', 0, 5, 'a1').read(6, 7, '', []))).toHaveLength(1);
  const one = { level: 'one' } as const;
  expect(violations(new HandMadeHistory().put('v1', 0, 5, 'a1', one).read(6, 7, '', []))).toEqual([]);
  expect(
    violations(new HandMadeHistory().put('v1', 0, 5, 'a1', one).read(6, 7, '', [], { level: 'all' })),
  ).toHaveLength(1);
  expect(
    violations(new HandMadeHistory().put('v1', 0, 5, 'a1', { level: 'all' }).read(6, 7, '', [], one)),
  ).toHaveLength(1);
});

test('an individual dot does not imply earlier dots', () => {
  const write = { outcome: done('a2', seen('', 'a2')) };
  expect(violations(new HandMadeHistory().put('v1', 0, 5, 'a2', write).read(6, 7, 'a1', []))).toHaveLength(1);
  expect(violations(new HandMadeHistory().put('v1', 0, 5, 'a2', write).read(6, 7, 'a2', []))).toEqual([]);
});

test('reports a superseded version that is read again', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1', { level: 'one' })
    .read(6, 7, 'a1 b1', [v2])
    .read(8, 9, 'a1 b1', [v1, v2]);
  expect(violations(history)).toEqual([expect.stringContaining('was superseded, but')]);
});

test('a value that expired for one reader may be live for another', () => {
  const mortal = { dot: 'a1', value: 'v1', expiresAt: 50 };
  expect(violations(new HandMadeHistory().read(6, 7, 'a1', []).read(8, 9, 'a1', [mortal]))).toEqual([]);
});

test('a read may show either attempt of a retried write', () => {
  const id = { write: 1, requestId: 'aa' };
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'b1', id)
    .put('v1', 1, 5, undefined, id)
    .read(6, 7, 'a1 b1', [v1])
    .read(8, 9, 'a1 b1', [{ dot: 'b1', value: 'v1' }]);
  expect(violations(history)).toEqual([]);
});

test('reports a retried write that is read again after it was superseded', () => {
  const id = { write: 1, requestId: 'aa' };
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1', id)
    .put('v1', 1, 5, undefined, id)
    .read(6, 7, 'a1 b1', [{ dot: 'b1', value: 'v2' }])
    .read(8, 9, 'a1 b1', [v1]);
  expect(violations(history)).toEqual([expect.stringContaining('was superseded')]);
});

test('a disk that is rolled back between two reads excuses QUORUM but not ALL', () => {
  const lost = (level: 'quorum' | 'all', atMs: number): HandMadeHistory =>
    new HandMadeHistory()
      .read(0, 5, 'a1', [v1], { level })
      .read(6, 7, '', [], { level: 'quorum' })
      .loss('n2', atMs, 'recent');
  expect(violations(lost('quorum', 5))).toEqual([]);
  expect(violations(lost('all', 5))).toHaveLength(1);
  expect(violations(lost('quorum', -1))).toHaveLength(1);
  expect(violations(lost('quorum', 8))).toHaveLength(1);
});

test('a power failure excuses only unsynced writes', () => {
  const history = (durability: 'buffered' | 'sync-quorum', synced: number): HandMadeHistory =>
    new HandMadeHistory()
      .put('v1', 0, 2, 'a1', { durability, outcome: done('a1', seen('a1'), { synced }) })
      .read(6, 7, '', [])
      .loss('n2', 5, 'unsynced');
  expect(violations(history('buffered', 0))).toEqual([]);
  expect(violations(history('sync-quorum', 2))).toHaveLength(1);
});

test('corruption on one replica does not excuse a quorum write', () => {
  const history = new HandMadeHistory().put('v1', 0, 2, 'a1').read(6, 7, '', []).loss('n2', 5, 'records');
  expect(violations(history)).toHaveLength(1);
});

test('a quorum read must see a write although one disk was emptied', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .loss('n1', 10, 'everything')
    .read(20, 21, '', []);
  expect(violations(history)).toHaveLength(1);
});
