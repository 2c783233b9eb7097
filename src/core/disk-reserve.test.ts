import { expect, test } from 'vitest';
import { mayStayBehind } from './cluster-map/change-duties.ts';
import { type DiskLevel, defaultReserveBytes, diskLevelOf } from './disk-reserve.ts';
import { nodeId } from './identity.ts';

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
    levels.push(diskLevelOf(free, 80, levels.at(-1) ?? 'ok'));
  expect(levels).toEqual(['ok', 'low', 'low', 'full', 'full', 'low', 'low', 'ok']);
  expect(diskLevelOf(0, 0, 'ok')).toBe('ok');
});

// Each letter is a node, and capital letters are in another region.
test.each([
  ['abc', 'abd', 'abc'],
  ['abc', 'ab', 'c'],
  ['ab', 'abc', ''],
  ['abc', 'abD', 'c'],
])('in a move from %s to %s, the full nodes that may stay behind are "%s"', (from, to, expected) => {
  const [before, after] = [[...from].map(nodeId), [...to].map(nodeId)];
  const nodes = [...new Set([...before, ...after])];
  const regionOf = (node: string): string => (node < 'a' ? 'us' : 'eu');
  const joint = nodes.filter((node) =>
    mayStayBehind(node, 'both', { present: before, other: after }, regionOf),
  );
  const cleanup = nodes.filter((node) =>
    mayStayBehind(node, 'tidy', { present: after, other: before }, regionOf),
  );
  expect([joint.join(''), cleanup.join('')]).toEqual([expected, expected]);
});
