import { expect, test } from 'vitest';
import { takeUses } from './exemptions.ts';
import { inRegions, notApplied } from './hand-made-history.ts';
import { oneWanCopy } from './one-wan-copy.ts';

const key = inRegions()
  .put('v1', 0, 5, 'a1')
  .put('v2', 6, 9, 'a2')
  .put('v3', 10, 11, undefined, { outcome: notApplied() })
  .history();

/** Each copy is a region and a record, such as `us 1`. */
function check(...copies: readonly string[]): readonly string[] {
  const sent = copies.map((text, atMs) => {
    const [toRegion = '', record = ''] = text.split(' ');
    return { bucket: 'b', key: 'k', toRegion, record, atMs };
  });
  return oneWanCopy(key, sent).map(({ message }) => message);
}

test('each write may cross into each region once', () => {
  expect(check('us 1', 'ap 1', 'us 2', 'ap 2')).toEqual([]);
});

test('a record must not cross twice', () => {
  expect(check('us 1', 'us 1')).toEqual(['the same record was sent to us twice']);
});

test('no more records may cross than there were writes', () => {
  expect(check('us 1', 'us 2', 'us 3')).toEqual(['3 records were sent to us for 2 writes']);
});

test('an outranked write may cross once more, which counts as an exemption', () => {
  const copyOf = (record: string) => ({ bucket: 'b', key: 'k', toRegion: 'us', record, atMs: 0 });
  takeUses();
  expect(oneWanCopy(key, ['1', '2', '3'].map(copyOf), [copyOf('2')])).toEqual([]);
  expect(takeUses()['second-stamp']).toBe(1);
  expect(oneWanCopy(key, ['1', '2', '3', '4'].map(copyOf), [copyOf('2')])).toHaveLength(1);
});
