import { expect, test } from 'vitest';
import { settledMap } from '../../../test/support/cluster-maps.ts';
import type { MapMember } from '../../core/cluster-map/cluster-map.ts';
import { nodeId } from '../../core/identity.ts';
import { isFromOtherSideOfSplit, recoveredMap, recoveredNumber } from './recovered-map.ts';

const members = ['n1', 'n2', 'n3'].map((id) => ({ id: nodeId(id) }) as MapMember);
const present = { members, buckets: [] };
const settled = settledMap(present, { number: 7, deciders: [{ node: nodeId('n1'), store: 1 }], lost: [9] });
const lost = { nodes: [nodeId('n2'), nodeId('n1')], stores: [2, 1] };

test('each starting version yields a distinct and much higher recovered version', () => {
  expect([1, 2, 7].map(recoveredNumber)).toEqual([2_000_000, 3_000_000, 8_000_000]);
  expect([8_000_000, 8_000_001].map(recoveredNumber)).toEqual([9_000_000, 10_000_000]);
});

test('a recovery declares stores lost and lets a change in progress continue without their nodes', () => {
  const next = recoveredMap(settled, lost);
  expect(next).toMatchObject({ number: 8_000_000, present, lost: [1, 2, 9] });
  expect([next.change, 'deciders' in next]).toEqual([undefined, false]);
  const change = { step: 'joint', other: present, without: [nodeId('n3')] } as const;
  expect(recoveredMap({ ...settled, change }, lost).change).toEqual({
    ...change,
    without: ['n1', 'n2', 'n3'],
  });
});

test('the two sides of a split ignore each other, but a lost node adopts the recovered map', () => {
  const [one, other] = [{ lost: [1, 2, 9] }, { lost: [3, 9] }];
  expect(isFromOtherSideOfSplit(other, one, 3)).toBe(true);
  expect(isFromOtherSideOfSplit(one, other, 1)).toBe(true);
  expect(isFromOtherSideOfSplit(one, settled, 1)).toBe(false);
  expect(isFromOtherSideOfSplit(other, one, 4)).toBe(false);
});
