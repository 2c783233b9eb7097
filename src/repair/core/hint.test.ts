import { expect, test } from 'vitest';
import { type ChangeStep, type ClusterMap, partitionOwners } from '../../core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId } from '../../core/identity.ts';
import { afterBypass, blocksChange, hintReceivers, isHintOutdated, isLeaving, lostTargets } from './hint.ts';

const [a, b, c, d] = ['a', 'b', 'c', 'd'].map(nodeId) as [NodeId, NodeId, NodeId, NodeId];

/** A map whose current members are `a` and `b`. Its change declares `b` lost. */
function mapAt(step: ChangeStep | undefined): ClusterMap {
  return {
    present: { members: [{ id: a }, { id: b }] },
    change: step && { step, without: [b] },
  } as unknown as ClusterMap;
}

test('a node is leaving only if it is not a current member during cleanup', () => {
  expect(isLeaving(mapAt('cleanup'), c)).toBe(true);
  expect(isLeaving(mapAt('cleanup'), a)).toBe(false);
  for (const step of ['copy', 'joint', undefined] as const) expect(isLeaving(mapAt(step), c)).toBe(false);
});

test('during cleanup, only a leaving node redirects the hints for a lost member', () => {
  expect(lostTargets(mapAt('copy'), a)).toEqual([b]);
  expect(lostTargets(mapAt('joint'), a)).toEqual([b]);
  expect(lostTargets(mapAt('cleanup'), a)).toEqual([]);
  expect(lostTargets(mapAt('cleanup'), c)).toEqual([b]);
  expect(lostTargets(mapAt(undefined), a)).toEqual([]);
});

test('hints for a lost member go to the surviving and future replicas, or wait if there are none', () => {
  const owners = partitionOwners([a, b], 'copy', [a, d]);
  expect(hintReceivers(owners, [])).toEqual([a, b]);
  expect(hintReceivers(owners, [b])).toEqual([a, d]);
  expect(hintReceivers(owners, [a, b, d])).toEqual([a, b]);
});

test('a change waits for hints of keys that move, and for all hints of a leaving node', () => {
  for (const step of ['copy', 'joint'] as const) {
    expect(blocksChange(mapAt(step), a, partitionOwners([a, b], step, [a, d]))).toBe(true);
    expect(blocksChange(mapAt(step), a, partitionOwners([a, b], step, [a, b]))).toBe(false);
  }
  const owners = partitionOwners([a, b], 'cleanup', [a, b]);
  expect(blocksChange(mapAt('cleanup'), a, owners)).toBe(false);
  expect(blocksChange(mapAt('cleanup'), c, owners)).toBe(true);
});

test.each([
  // receiverMark, collectedMark, bornMark, outlives, expected
  [20, 20, 10, false, false],
  [19, 20, 10, false, true],
  [19, 20, 10, true, false],
  [10, 0, 10, false, false],
  [9, 0, 10, true, true],
  [0, 0, 10, false, false],
  [0, 20, 10, false, true],
])(
  'a hint with watermark %i, collected at %i, store created at %i, newer than the tombstones: %s',
  (receiverMark, collectedMark, bornMark, outlives, expected) => {
    expect(isHintOutdated({ receiverMark, collectedMark, bornMark }, () => outlives)).toBe(expected);
  },
);

// Each letter is a node. The hint's target, `a`, is full.
test.each([
  ['abc', 'joint', 'bcd', 'bcd', 'keep'],
  ['abc', 'joint', 'bcd', 'bd', 'keep'],
  ['abc', 'copy', 'bcd', 'd', 'keep'],
  ['a', 'joint', 'd', 'd', 'keep'],
  ['abc', 'joint', 'ab', '', 'keep'],
  ['abc', 'joint', 'bc', 'bc', 'keep'],
  ['abc', 'joint', 'cd', 'b', 'wait'],
  ['abc', 'cleanup', 'abc', 'bc', 'keep'],
  ['bcd', 'cleanup', 'abc', 'bc', 'remove'],
  ['abc', 'cleanup', 'abc', 'b', 'wait'],
] as const)(
  'a hint that bypasses %s in the %s phase of a move to %s, and reaches "%s": %s',
  (from, step, to, reached, expected) => {
    const nodes = (letters: string): NodeId[] => [...letters].map(nodeId);
    const owners = partitionOwners(nodes(from), step, nodes(to));
    expect(afterBypass({ target: a, owners, confirmed: nodes(reached), mayStay: step !== 'cleanup' })).toBe(
      expected,
    );
  },
);
