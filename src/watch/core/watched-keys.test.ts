import { expect, test } from 'vitest';
import { equalBytes, mapKeyOf } from '../../core/bytes.ts';
import { partitionId } from '../../core/identity.ts';
import { allKeys, type KeyRange, recordRangeOf } from '../../core/layout/key-range.ts';
import { groupedRecordKeyOf, placingPart, recordKeyOf } from '../../core/layout/record-key.ts';
import { ChangeWaits, firstKeyOf, isWatched, prefixOf, type WatchedKeys, widened } from './watched-keys.ts';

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
  expect(reported).toEqual(['range a at 2', 'key a1 at 2', 'the same key at 2']);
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

test('widened keys include both arguments, and start in a key group only if they stay in it', () => {
  const range = (bounds: Partial<KeyRange>): WatchedKeys => ({
    kind: 'range',
    range: recordRangeOf('x', { ...allKeys, ...bounds }),
  });
  const texts = ['', 'a', 'ab', 'ac', 'b'].map(text).concat([Uint8Array.of(97, 255), Uint8Array.of(255)]);
  const groups = [text('g'), text('h'), Uint8Array.of(255)];
  const recordKeys = texts.flatMap((key) => [
    recordKeyOf('x', key),
    ...groups.map((group) => groupedRecordKeyOf('x', group, key)),
  ]);
  const all = [
    ...recordKeys.map((recordKey): WatchedKeys => ({ kind: 'key', recordKey })),
    ...texts.flatMap((prefix) => [undefined, ...groups].map((group) => range({ prefix, group }))),
    range({ start: text('ab'), end: text('b') }),
    range({ start: text('ac') }),
  ];
  for (const keys of all)
    for (const added of all) {
      const both = widened(keys, added);
      const prefix = mapKeyOf(prefixOf(both));
      const first = firstKeyOf(both);
      const missed = recordKeys.filter((key) => {
        if (!isWatched(keys, key) && !isWatched(added, key)) return false;
        const isPlaced = placingPart(first) === first || equalBytes(placingPart(first), placingPart(key));
        return !(isWatched(both, key) && mapKeyOf(key).startsWith(prefix) && isPlaced);
      });
      expect(missed).toEqual([]);
    }
  expect(widened(range({ prefix: text('ab') }), range({ prefix: text('ac') }))).toEqual(
    range({ prefix: text('a') }),
  );
});
