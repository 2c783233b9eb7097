import { expect, test } from 'vitest';
import { acknowledgedNotLost } from './acknowledged-not-lost.ts';
import { checkRun } from './all-checkers.ts';
import { noUses, takeUses } from './exemptions.ts';
import { done, HandMadeHistory, seen } from './hand-made-history.ts';

function violations(history: HandMadeHistory): readonly string[] {
  const run = history.run();
  return run.keys.flatMap((key) => acknowledgedNotLost(key, run).map((violation) => violation.message));
}

const final = { final: true, level: 'all' } as const;
const v1 = { dot: 'a1', value: 'v1' };

test('accepts a write that the final read returns', () => {
  const history = new HandMadeHistory().put('v1', 0, 5, 'a1').read(1000, 1001, 'a1', [v1], final);
  expect(violations(history.rest('a1', [v1]))).toEqual([]);
});

test('reports a write that the final read does not cover', () => {
  const history = new HandMadeHistory().put('v1', 0, 5, 'a1').read(1000, 1001, '', [], final);
  expect(violations(history)).toEqual([
    'put 1 of "v1" by writer through n1 (QUORUM, 0 ms - 5 ms) was acknowledged by 2 replicas (2 fsynced) as 1/1/1, and ' +
      'final read 2 by reader through n1 (ALL, 1000 ms - 1001 ms) lacks it: its context {} does not cover the dot',
  ]);
});

test('reports a write that the clock covers but no version superseded', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .put('v2', 0, 6, 'b1', { causality: 'add-sibling' })
    .read(1000, 1001, 'a1 b1', [{ dot: 'b1', value: 'v2' }], final);
  expect(violations(history)).toHaveLength(1);
  expect(violations(history)[0]).toContain('holds neither it nor a version that superseded it');
});

test('names the replica that lacks a write at the end', () => {
  const history = new HandMadeHistory().put('v1', 0, 5, 'a1');
  history.rest('a1', [v1], 'n1').rest('a1', [v1], 'n2').rest('', [], 'n3');
  expect(violations(history)).toEqual([expect.stringContaining('at the end n3 lacks it')]);
});

test('follows a chain of superseded versions', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .put('v2', 10, 15, 'b1', { context: seen('a1') })
    .put('v3', 20, 25, 'c1', { context: seen('b1') })
    .rest('a1 b1 c1', [{ dot: 'c1', clock: 'b1', value: 'v3' }]);
  expect(violations(history)).toEqual([]);
});

test('requires the chain to end in a surviving version', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .put('v2', 10, 15, 'b1', { context: seen('a1') })
    .put('v3', 20, 25, 'c1', { causality: 'add-sibling' })
    .rest('a1 b1 c1', [{ dot: 'c1', value: 'v3' }]);
  expect(violations(history)).toHaveLength(2);
});

test('an individual dot in a context does not supersede earlier dots', () => {
  const history = (context: ReturnType<typeof seen>): HandMadeHistory =>
    new HandMadeHistory()
      .put('v1', 0, 5, 'a1', { causality: 'add-sibling' })
      .put('v2', 0, 5, 'a2', { causality: 'add-sibling' })
      .put('v3', 10, 15, 'b1', { context })
      .rest('a2 b1', [
        { dot: 'a1', value: 'v1' },
        { dot: 'b1', value: 'v3' },
      ]);
  expect(violations(history(seen('', 'a2')))).toEqual([]);
  expect(violations(history(seen('')))).toEqual([expect.stringContaining('put 2 of "v2"')]);
});

test('a write with an unknown outcome may supersede, but a rejected write may not', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .put('v2', 10, 15, undefined, { context: seen('a1') });
  history.read(1000, 1001, 'a1 b1', [{ dot: 'b1', clock: 'a1', value: 'v2' }], final);
  expect(violations(history)).toEqual([]);
});

test('accepts any dot of a retried request', () => {
  const id = { write: 1, requestId: 'aa', causality: 'add-sibling' } as const;
  const history = new HandMadeHistory()
    .put('v1', 0, 5, undefined, id)
    .put('v1', 6, 9, 'b1', id)
    .rest('a1 b1', [{ dot: 'a1', value: 'v1' }]);
  expect(violations(history)).toEqual([]);
});

test('a read may show the first attempt of a retried delete if the replicas store the retry', () => {
  const id = { write: 2, requestId: 'aa', context: seen('') };
  const first = { dot: 'b1' };
  const history = () =>
    new HandMadeHistory()
      .put('v1', 0, 5, 'a1')
      .delete(0, 5, undefined, id)
      .delete(6, 9, 'c1', id)
      .read(1000, 1001, 'a1 b1 c1', [v1, first], final);
  expect(violations(history().rest('a1 b1 c1', [v1, first, { dot: 'c1' }]))).toEqual([]);
  expect(violations(history().rest('a1 b1 c1', [v1, first]))).toHaveLength(2);
});

test('applies to writes at ONE', () => {
  const history = new HandMadeHistory().put('v1', 0, 5, 'a1', { level: 'one' }).rest('', []);
  expect(violations(history)).toHaveLength(1);
});

test('a final quorum read may miss the only copy of a write at ONE', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1', { level: 'one' })
    .read(1000, 1001, '', [], { final: true, level: 'quorum' });
  expect(violations(history)).toEqual([]);
});

test('excuses a write only if all its copies may have been lost', () => {
  const lost = (count: number, lost: 'everything' | 'recent' | 'records' | 'unsynced'): HandMadeHistory => {
    const history = new HandMadeHistory().put('v1', 0, 5, 'a1').rest('', []);
    for (let i = 1; i <= count; i++) history.loss(`n${i}`, 10, lost);
    return history;
  };
  expect(violations(lost(1, 'everything'))).toHaveLength(1);
  expect(violations(lost(2, 'everything'))).toEqual([]);
  expect(violations(lost(2, 'recent'))).toEqual([]);
  expect(violations(lost(3, 'unsynced'))).toHaveLength(1);
  expect(violations(lost(2, 'records'))).toHaveLength(1);
});

test('ignores a disk that was lost before the write was sent', () => {
  const history = new HandMadeHistory().put('v1', 20, 25, 'a1').rest('', []);
  expect(violations(history.loss('n1', 10, 'everything').loss('n2', 10, 'everything'))).toHaveLength(1);
});

test('a power failure excuses buffered copies but not an fsynced copy', () => {
  const history = (synced: number): HandMadeHistory =>
    new HandMadeHistory()
      .put('v1', 0, 5, 'a1', { durability: 'buffered', outcome: done('a1', seen('a1'), { synced }) })
      .loss('n1', 10, 'unsynced')
      .loss('n2', 10, 'unsynced')
      .rest('', []);
  expect(violations(history(0))).toEqual([]);
  expect(violations(history(1))).toHaveLength(1);
});

test('a hinted write must survive while the hint holder keeps its disk', () => {
  const history = (): HandMadeHistory =>
    new HandMadeHistory()
      .put('v1', 0, 5, 'x1', {
        level: 'any',
        outcome: done('x1', seen('x1'), { acked: 0, synced: 0, hinted: 3, coordinator: 'n9' }),
      })
      .rest('', []);
  expect(violations(history())).toEqual([expect.stringContaining('3 hints')]);
  expect(violations(history().loss('n9', 10, 'unsynced').loss('n1', 10, 'unsynced'))).toHaveLength(1);
  expect(violations(history().loss('n9', 10, 'everything'))).toEqual([]);
  expect(violations(history().loss('n1', 10, 'everything').loss('n2', 10, 'everything'))).toHaveLength(1);
  const all = history().loss('n1', 10, 'everything').loss('n2', 10, 'everything').loss('n3', 10, 'recent');
  expect(violations(all)).toEqual([]);
});

test('last-write-wins must keep the latest write', () => {
  const policy = { conflictPolicy: 'last-write-wins' } as const;
  const early = { dot: 'a1', value: 'v1', writtenAt: 10 };
  const late = { dot: 'b1', value: 'v2', writtenAt: 20 };
  const history = (left: typeof early): HandMadeHistory =>
    new HandMadeHistory(policy)
      .put('v1', 0, 5, 'a1')
      .put('v2', 0, 5, 'b1')
      .witness(early, 1)
      .witness(late, 1)
      .rest('a1 b1', [left]);
  expect(violations(history(late))).toEqual([]);
  expect(violations(history(early))).toEqual([expect.stringContaining('put 2 of "v2"')]);
});

/** The put of `v1` gets a later timestamp than the put of `v2`, which starts at 10 ms. */
function outranked(first = {}, second = {}): HandMadeHistory {
  return new HandMadeHistory({ conflictPolicy: 'last-write-wins' })
    .put('v1', 0, 5, 'a1', first)
    .put('v2', 10, 15, 'b1', second)
    .witness(outranking, 1)
    .witness({ dot: 'b1', value: 'v2', writtenAt: 10 }, 11);
}
const outranking = { dot: 'a1', value: 'v1', writtenAt: 20 };

test('a put must not lose to a write that finished before it started', () => {
  const lost = [expect.stringMatching(/^put 2 of "v2".* a later timestamp/)];
  expect(violations(outranked().rest('a1 b1', [outranking]))).toEqual(lost);
  expect(violations(outranked().read(20, 21, 'a1 b1', [outranking]))).toEqual(lost);
  const retried = outranked().put('v2', 16, 18, 'b1', { write: 2 });
  expect(violations(retried.rest('a1 b1', [outranking]))).not.toEqual([]);
  expect(violations(outranked().loss('n1', 7, 'everything').rest('a1 b1', [outranking]))).toEqual(lost);
  expect(violations(outranked().read(14, 21, 'a1 b1', [outranking]))).toEqual([]);
  expect(violations(outranked({ returnedMs: 12 }).rest('a1 b1', [outranking]))).toEqual([]);
});

test('a put must not lose to a delete that finished before it started', () => {
  const history = new HandMadeHistory({ conflictPolicy: 'last-write-wins' })
    .delete(0, 5, 'a1')
    .put('v2', 10, 15, 'b1')
    .witness({ dot: 'a1', writtenAt: 20 }, 1)
    .witness({ dot: 'b1', value: 'v2', writtenAt: 10 }, 11)
    .read(20, 21, 'a1 b1', []);
  expect(violations(history)).toEqual([expect.stringContaining('a later timestamp')]);
});

test.each([
  [
    'meets two replaced disks',
    'lost-disks',
    outranked().loss('n1', 7, 'everything').loss('n2', 7, 'everything'),
  ],
  ['follows a write at ONE', 'weaker-settings', outranked({ level: 'one' })],
  ['is written at ONE', 'weaker-settings', outranked({}, { level: 'one' })],
])('a put that %s may lose to an earlier write, which counts as %s', (_, name, history) => {
  takeUses();
  expect(checkRun(history.rest('a1 b1', [outranking]).run())).toEqual([]);
  expect(takeUses()).toEqual({ ...noUses(), [name]: 1 });
});

test('the greater dot wins a timestamp tie', () => {
  const history = new HandMadeHistory({ conflictPolicy: 'last-write-wins' })
    .put('v1', 0, 5, 'a2')
    .put('v2', 0, 5, 'b1')
    .witness({ dot: 'a2', value: 'v1', writtenAt: 10 }, 1)
    .witness({ dot: 'b1', value: 'v2', writtenAt: 10 }, 1)
    .rest('a2 b1', [{ dot: 'a2', value: 'v1', writtenAt: 10 }]);
  expect(violations(history)).toEqual([expect.stringContaining('put 2 of "v2"')]);
});

test('an absent key may hide a deletion', () => {
  const history = new HandMadeHistory().put('v1', 0, 5, 'a1');
  history.delete(10, 15, 'a2', { context: seen('a1') }).read(1000, 1001, 'a2', [], final);
  expect(violations(history)).toEqual([]);
});

test('an unseen overwrite excuses a loss only without a disk observer', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .put('v2', 10, 15)
    .put('v3', 20, 25, 'b1', { causality: 'add-sibling' })
    .read(1000, 1001, 'a2 b1', [{ dot: 'b1', value: 'v3' }], final);
  expect(violations(history)).toEqual([]);
  history.witness({ dot: 'b1', value: 'v3' }, 21).witness({ dot: 'a1', value: 'v1' }, 1);
  expect(violations(history)).toEqual([expect.stringContaining('put 1 of "v1"')]);
});

test('a context must not supersede more than it covers', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .put('v2', 10, 15, undefined, { context: seen('a1') })
    .witness({ dot: 'b1', clock: 'a2', value: 'v2' }, 12);
  expect(violations(history)).toEqual([
    expect.stringContaining('which supersedes 1/1/2: its writer had not read that'),
  ]);
});

test('the response to a write must not cover unread versions', () => {
  const context = seen('');
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1', { causality: 'add-sibling' })
    .put('v2', 0, 5, 'a2', { context, outcome: done('a2', seen('a2')) })
    .rest('a2', [
      { dot: 'a1', value: 'v1' },
      { dot: 'a2', value: 'v2' },
    ]);
  expect(violations(history)).toEqual([expect.stringContaining('which its writer had not read')]);
});

test('a write that adds a sibling supersedes nothing', () => {
  const add = { causality: 'add-sibling' } as const;
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .put('v2', 10, 15, 'b1', { ...add, outcome: done('b1', seen('a1 b1')) })
    .put('v3', 20, 25, undefined, add)
    .witness({ dot: 'c1', clock: 'a1', value: 'v3' }, 22);
  expect(violations(history)).toEqual([
    expect.stringContaining('put 3 of "v3" by writer'),
    expect.stringContaining('put 2 of "v2" by writer'),
  ]);
});

test('attributes the first version with a value to the put, not a later touch', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a2', { causality: 'add-sibling' })
    .put('v2', 10, 15, 'b1', { context: seen('', 'a2') })
    .put('v3', 20, 25, undefined, { context: seen('', 'b1') })
    .touch(30, 35, 'c2', { context: seen('', 'c1') })
    .witness({ dot: 'a2', value: 'v1' }, 2)
    .witness({ dot: 'b1', value: 'v2' }, 12)
    .witness({ dot: 'c1', value: 'v3' }, 22)
    .witness({ dot: 'c2', value: 'v3' }, 32)
    .rest('a2 b1 c2', [{ dot: 'c2', value: 'v3' }]);
  expect(violations(history)).toEqual([]);
});

/** The epoch of `v1` is compacted, so the clock of `v2` doesn't show what it superseded. */
const closed = 'a.1.* a.2.1';
const overClosed = (context: string): HandMadeHistory =>
  new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .read(10, 11, closed, context === 'read' ? [v1] : [], { client: 'writer' })
    .put('v2', 20, 25, 'a.2.2', { context: seen(closed) })
    .rest('a.1.* a.2.2', [{ dot: 'a.2.2', clock: 'a.2.1', value: 'v2' }]);

test('a write in a compacted epoch is superseded if a later writer had read it', () => {
  expect(violations(overClosed('read'))).toEqual([]);
});

test('reports a write in a compacted epoch that the later writer never read', () => {
  expect(violations(overClosed('nothing'))).toEqual([
    expect.stringContaining('holds neither it nor a version'),
  ]);
});

test('a write in a compacted epoch is superseded if a later coordinating replica held it', () => {
  const history = (replaced: readonly string[]): HandMadeHistory =>
    new HandMadeHistory()
      .put('v1', 0, 5, 'a1')
      .put('v2', 20, 25, 'a.2.1')
      .witness({ dot: 'a1', value: 'v1' }, 5)
      .witness({ dot: 'a.2.1', value: 'v2' }, 25, { replaced })
      .rest('a.1.* a.2.1', [{ dot: 'a.2.1', value: 'v2' }]);
  expect(violations(history(['1/1/1']))).toEqual([]);
  expect(violations(history([]))).toHaveLength(1);
});

test('a version still supersedes what it had seen after its clock is compacted', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .put('v2', 20, 25, 'b1', { context: seen('a1') })
    .witness({ dot: 'b1', clock: 'a1', value: 'v2' }, 25)
    .rest('a.1.* b1', [{ dot: 'b1', value: 'v2' }]);
  expect(violations(history)).toEqual([]);
});

test('a version still supersedes what it had seen if its clock was compacted before anyone saw it', () => {
  const history = (context: string): HandMadeHistory =>
    new HandMadeHistory()
      .put('v1', 0, 5, 'a1')
      .put('v2', 20, 25, 'b1', { context: seen(context) })
      .witness({ dot: 'b1', value: 'v2' }, 25)
      .rest('a.1.* b1', [{ dot: 'b1', value: 'v2' }]);
  expect(violations(history('a1'))).toEqual([]);
  expect(violations(history(''))).toHaveLength(1);
});
