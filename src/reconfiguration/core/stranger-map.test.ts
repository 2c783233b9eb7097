import { expect, test } from 'vitest';
import type { MapMember } from '../../core/cluster-map/cluster-map.ts';
import { nodeId } from '../../core/identity.ts';
import { mayAdoptMap } from './stranger-map.ts';

const mapOf = (number: number, origin: string, ...ids: string[]) => ({
  ...{ number, origin, partitions: 64, change: undefined },
  present: { members: ids.map((id) => ({ id }) as MapMember), buckets: [] },
});
const emptied = {
  ...{ self: nodeId('n1'), map: mapOf(1, 'ours', 'n1', 'n2', 'n3') },
  ...{ isNewStore: true, hasMetMember: false, isAnyMemberUp: false },
};
const isolated = { ...emptied, isNewStore: false, hasMetMember: true };
const ours = mapOf(9, 'ours', 'n1', 'n4', 'n5');
const theirs = { ...ours, origin: 'theirs' };

test.each([
  ['an emptied node finds the members that replaced the ones it knows', emptied, ours, true],
  ['an emptied node that has also moved finds its cluster', emptied, theirs, true],
  ['a node with data that reaches no member follows its own cluster', isolated, ours, true],
  ['a node with data never follows another cluster', isolated, theirs, false],
  [
    'a node that has served since its first start never follows another cluster',
    { ...emptied, hasMetMember: true },
    theirs,
    false,
  ],
  ['a node that reaches its cluster ignores a clone', { ...isolated, isAnyMemberUp: true }, ours, false],
  ['a removed node cannot supply a map', emptied, mapOf(9, 'ours', 'n1', 'n5'), false],
])('%s', (_name, node, offered, isAdopted) => {
  expect(mayAdoptMap(node, nodeId('n4'), offered)).toBe(isAdopted);
});
