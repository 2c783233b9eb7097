import { expect, test } from 'vitest';
import { type NodeId, nodeId, type PartitionId, partitionId } from '../../core/identity.ts';
import { moveWatch, placesOfOthers, stillAhead } from './moved-watch.ts';
import type { FollowedPlace, LogPlace, ResumePoint } from './resume-point.ts';

const [a, b, c, d] = ['a', 'b', 'c', 'd'].map(nodeId) as [NodeId, NodeId, NodeId, NodeId];
/** Partition 0 belongs to a, b and c, partition 1 to b, c and d. */
const table = [
  [a, b, c],
  [b, c, d],
] as const;
const watched = {
  partitions: [partitionId(0), partitionId(1)],
  replicasOf: (partition: PartitionId): readonly NodeId[] => table[partition] as readonly NodeId[],
  self: c,
};
const place = (node: NodeId, position: number, log = 1): LogPlace => ({ node, log, position });
const followed = (node: NodeId, position: number, readTo = position): FollowedPlace => ({
  ...place(node, position),
  readTo,
});

function point(places: FollowedPlace[], others: LogPlace[], ahead: LogPlace[] = []): ResumePoint {
  return { isSynced: true, plan: 0, map: 1, places, others, ahead };
}

test('does not move a watch whose replicas are all available', () => {
  const same = point([followed(a, 5), followed(b, 6)], []);
  expect(moveWatch(same, watched, () => true)).toBe(same);
});

test('fails over to another replica at the position of the last anti-entropy exchange', () => {
  const moved = moveWatch(
    point([followed(a, 50, 55), followed(d, 60)], [place(b, 7), place(c, 8)]),
    watched,
    ({ node }) => node !== a,
  );
  // This node is preferred.
  expect(moved).toEqual({
    places: [followed(d, 60), followed(c, 8)],
    others: [place(b, 7), place(c, 8)],
    ahead: [place(a, 55)],
  });
});

test('an already followed replica takes over from the earlier position and is not counted as ahead', () => {
  const moved = moveWatch(
    point([followed(a, 50), followed(b, 60, 66)], [place(b, 7), place(c, 8)], [place(d, 1), place(b, 2)]),
    watched,
    ({ node }) => node !== a,
  );
  expect(moved).toEqual({
    places: [followed(b, 7, 66)],
    others: [place(b, 7), place(c, 8)],
    ahead: [place(d, 1), place(a, 50)],
  });
});

test('has a gap if no position is known, or if the position is in a different log', () => {
  const isNotA = ({ node }: LogPlace): boolean => node !== a;
  expect(moveWatch(point([followed(a, 50), followed(d, 60)], []), watched, isNotA)).toBeUndefined();
  const otherLog = point([followed(a, 50), followed(b, 60)], [place(b, 7, 2), place(c, 8)]);
  expect(moveWatch(otherLog, watched, isNotA)).toBeUndefined();
});

test('does not return to a lost replica at a position that was reported for other partitions', () => {
  const lost = point([followed(a, 50), followed(b, 60)], [place(b, 90)]);
  expect(moveWatch(lost, watched, ({ node, position }) => node !== b || position >= 90)).toBeUndefined();
});

test('needs a position from every followed replica that shares a partition, and uses the earliest', () => {
  const sharing = new Map([
    [b, [0, 1]],
    [c, [1]],
  ]);
  const reported = (...others: LogPlace[]) => ({ others });
  expect(placesOfOthers([reported(place(b, 9)), reported(place(b, 7), place(c, 3))], sharing)).toEqual([
    place(b, 7),
    place(c, 3),
  ]);
  expect(placesOfOthers([reported(), reported(place(b, 7), place(c, 3))], sharing)).toEqual([place(c, 3)]);
  expect(placesOfOthers([reported(place(b, 9, 1)), reported(place(b, 2, 5))], sharing)).toEqual([
    place(b, 9, 1),
  ]);
});

test('a previous replica stays ahead until the current ones hold everything that it sent', () => {
  expect(stillAhead([place(a, 10)], [])).toEqual([place(a, 10)]);
  expect(stillAhead([place(a, 10)], [place(a, 9)])).toEqual([place(a, 10)]);
  expect(stillAhead([place(a, 10)], [place(a, 10)])).toEqual([]);
  expect(stillAhead([place(a, 10)], [place(a, 0, 2)])).toEqual([]);
});
