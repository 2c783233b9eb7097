import { expect, test } from 'vitest';
import { HandMadeHistory } from './hand-made-history.ts';
import { RowsOnce, scanFindsAll } from './scan-finds-all.ts';

/** Counts the violations of a scan from 100 ms to 200 ms that omits the key. */
function missing(history: HandMadeHistory): number {
  const scan = {
    client: 's1',
    bucket: history.bucket,
    startedMs: 100,
    endedMs: 200,
    found: new Set<string>(),
  };
  return scanFindsAll(history.run(), [scan]).length;
}

test('a scan must return an acknowledged key unless it may have been deleted', () => {
  const put = (): HandMadeHistory => new HandMadeHistory().put('v1', 0, 5, 'a1');
  expect(missing(put())).toBe(1);
  expect(missing(put().put('v2', 110, 120, 'b1'))).toBe(1);
  expect(missing(put().delete(150, 160, 'b1'))).toBe(0);
  expect(missing(put().delete(50, 60))).toBe(0);
  expect(missing(new HandMadeHistory().delete(0, 2, 'b1').put('v1', 10, 15, 'a1'))).toBe(1);
  expect(missing(new HandMadeHistory().put('v1', 90, 105, 'a1'))).toBe(0);
});

test('a quorum scan may miss a write at ONE or a write whose disks were lost', () => {
  const outcome = {
    kind: 'done',
    dot: '1/1/1',
    context: { clock: [], dots: [] },
    acked: 1,
    synced: 1,
  } as const;
  const weak = {
    level: 'one',
    outcome: { ...outcome, hinted: 0, replayed: false, coordinator: 'n1' },
  } as const;
  expect(missing(new HandMadeHistory().put('v1', 0, 5, 'a1', weak))).toBe(0);
  const emptied = new HandMadeHistory().put('v1', 0, 5, 'a1').loss('n1', 50, 'everything');
  expect(missing(emptied)).toBe(1);
  expect(missing(emptied.loss('n2', 60, 'everything'))).toBe(0);
});

test('a retry after a deletion counts from its first attempt', () => {
  const again = { write: 1 };
  expect(missing(new HandMadeHistory().put('v1', 0, 5, 'a1').put('v1', 20, 25, 'a1', again))).toBe(1);
  const deleted = new HandMadeHistory().put('v1', 0, 5, 'a1').delete(10, 15, 'b1');
  expect(missing(deleted.put('v1', 20, 25, 'a1', again))).toBe(0);
});

test('under last-write-wins, an earlier deletion may have won only at a weak level', () => {
  const deleted = (more = {}): HandMadeHistory =>
    new HandMadeHistory({ bucket: 'lww', conflictPolicy: 'last-write-wins' }).delete(0, 2, 'b1', more);
  expect(missing(deleted().put('v1', 10, 15, 'a1'))).toBe(1);
  expect(missing(deleted().put('v1', 10, 15, 'a1').put('v1', 20, 25, 'a1', { write: 2 }))).toBe(1);
  expect(missing(deleted().loss('n1', 5, 'everything').put('v1', 10, 15, 'a1'))).toBe(1);
  expect(missing(deleted({ level: 'one' }).put('v1', 10, 15, 'a1'))).toBe(0);
});

test('a group scan must return exactly the keys of the group, in order', () => {
  const history = new HandMadeHistory().put('v1', 0, 5, 'a1');
  const scan = {
    client: 's1',
    bucket: history.bucket,
    startedMs: 100,
    endedMs: 200,
    found: new Set<string>(),
  };
  expect(scanFindsAll(history.run(), [{ ...scan, group: 'g' }])).toEqual([]);
  const rows = new RowsOnce({ group: 'g', reverse: true });
  for (const key of ['g:b', 'g:a', 'g:c']) rows.add('s1', { bucket: 'default', key }, 1);
  expect(rows.violations).toMatchObject([{ key: 'g:c' }]);
});

test('reports a row that is out of order, and a key in place of its folder', () => {
  const rows = new RowsOnce({ isSorted: true, delimiter: '/' });
  for (const key of ['a', 'c/', 'b', 'd/x', 'g:', 'h:k']) rows.add('s1', { bucket: 'default', key }, 1);
  expect(rows.violations).toMatchObject([{ key: 'b' }, { key: 'd/x' }, { key: 'h:k' }]);
});

test('reports a duplicate row', () => {
  const rows = new RowsOnce();
  const key = { bucket: 'default', key: 'k' };
  rows.add('s1', key, 1);
  expect(rows.violations).toEqual([]);
  rows.add('s1', key, 2);
  expect(rows.violations).toMatchObject([{ checker: 'scan-finds-all', key: 'k', atMs: 2 }]);
});
