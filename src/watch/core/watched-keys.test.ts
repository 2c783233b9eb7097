import { expect, test } from 'vitest';
import { mapKeyOf } from '../../core/bytes.ts';
import { partitionId } from '../../core/identity.ts';
import { recordKeyOf } from '../../core/layout/record-key.ts';
import { allKeys, recordRangeOf } from '../../scan/core/key-range.ts';
import { ChangeWaits, type WatchedKeys } from './watched-keys.ts';

const text = (from: string): Uint8Array => new TextEncoder().encode(from);
const partition = partitionId(3);

function waitsFor(
  waits: ChangeWaits,
  keys: WatchedKeys,
  reported: string[],
  name: string,
  isOver = true,
): void {
  waits.add({
    keys,
    changed: (_, position) => {
      reported.push(`${name} at ${position}`);
      return isOver;
    },
  });
}

test('notifies key and range waiters of a change once', () => {
  const waits = new ChangeWaits(mapKeyOf);
  const reported: string[] = [];
  const [a, b] = [recordKeyOf('x', text('a1')), recordKeyOf('x', text('b1'))];
  waitsFor(waits, { kind: 'key', recordKey: a }, reported, 'key a1');
  waitsFor(waits, { kind: 'key', recordKey: a.slice() }, reported, 'the same key');
  waitsFor(
    waits,
    { kind: 'range', range: recordRangeOf('x', { ...allKeys, prefix: text('a') }) },
    reported,
    'range a',
  );
  waitsFor(waits, { kind: 'range', range: recordRangeOf('y', allKeys) }, reported, 'another bucket');
  waits.changed(partition, b, 1);
  expect(reported).toEqual([]);
  waits.changed(partition, a, 2);
  expect(reported).toEqual(['key a1 at 2', 'the same key at 2', 'range a at 2']);
  waits.changed(partition, a, 3);
  expect(reported).toHaveLength(3);
});

test('keeps a waiter that declines a change, and does not notify a removed waiter', () => {
  const waits = new ChangeWaits(mapKeyOf);
  const reported: string[] = [];
  const keys: WatchedKeys = { kind: 'key', recordKey: recordKeyOf('x', text('a')) };
  waitsFor(waits, keys, reported, 'waits on', false);
  const gone = { keys, changed: () => expect.unreachable('a removed waiter was notified') };
  waits.add(gone);
  waits.delete(gone);
  waits.changed(partition, keys.recordKey, 1);
  waits.changed(partition, keys.recordKey, 2);
  expect(reported).toEqual(['waits on at 1', 'waits on at 2']);
});
