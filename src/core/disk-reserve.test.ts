import { expect, test } from 'vitest';
import { type DiskLevel, defaultReserveBytes, diskLevelOf, reserveOf } from './disk-reserve.ts';

test.each([
  [100, 60],
  [1_000, 512],
  [20_000, 1_000],
  [1_000_000, 2_048],
])('a disk of %i MiB reserves %i MiB', (disk, reserve) => {
  expect(defaultReserveBytes(disk * 2 ** 20)).toBe(reserve * 2 ** 20);
});

test('a disk needs extra space to leave a level', () => {
  const levels: DiskLevel[] = [];
  for (const free of [80, 79, 40, 39, 44, 45, 89, 90])
    levels.push(diskLevelOf(free, reserveOf(1_000, 900, 80), levels.at(-1) ?? 'ok'));
  expect(levels).toEqual(['ok', 'low', 'low', 'full', 'full', 'low', 'low', 'ok']);
  expect(diskLevelOf(0, reserveOf(1_000, 900, 0), 'ok')).toBe('ok');
});

test.each([
  [100, 0, 60, 30],
  [100, 45, 68, 60],
  [2_000, 0, 512, 256],
  [2_000, 576, 512, 448],
  [2_000, 1_200, 1_040, 864],
  [10_000, 8_000, 2_432, 1_920],
  [1_000_000, 900_000, 2_432, 1_920],
])(
  'a disk of %i MiB with %i MiB of tables is low at %i MiB and full at %i MiB',
  (disk, tables, low, full) => {
    const { lowBytes, fullBytes } = reserveOf(disk * 2 ** 20, tables * 2 ** 20, undefined);
    expect([lowBytes, fullBytes].map((bytes) => Math.round(bytes / 2 ** 20))).toEqual([low, full]);
  },
);

test('a disk with more than its reserve is no longer full', () => {
  expect(diskLevelOf(100, { lowBytes: 100, fullBytes: 95 }, 'full')).toBe('low');
});

test('a configured reserve does not grow with the tables', () => {
  expect(reserveOf(2 ** 40, 2 ** 39, 1_000)).toEqual({ lowBytes: 1_000, fullBytes: 500 });
});

test.each([
  [2, 10_240, 0, 0, 512],
  [16, 10_240, 0, 0, 512],
  [64, 102_400, 0, 0, 2_048],
  [16, 102_400, 40, 5_000, 2_048],
  [32, 102_400, 10, 5_000, 32 * 128],
  [16, 1_000, 0, 64, 600],
  [4, 102_400, 1_200, 0, 4 * (864 + 64)],
  [16, 1_000_000, 50_000, 0, 16 * 1_920 + 512],
])(
  '%i stores on a disk of %i MiB, each with %i MiB of tables and %i MiB of value files, reserve %i MiB',
  (stores, disk, tables, values, low) => {
    const { lowBytes } = reserveOf(disk * 2 ** 20, tables * 2 ** 20, undefined, stores, values * 2 ** 20);
    expect(Math.round((stores * lowBytes) / 2 ** 20)).toBe(low);
  },
);
