import { expect, test } from 'vitest';
import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { nodeId } from '../../core/identity.ts';
import { type MapReport, standingOf } from './latest-map.ts';

/** Has the members n1 to n4, of which the first three vote. Each store has its node's number. */
const map = {
  number: 7,
  present: { members: [1, 2, 3, 4].map((number) => ({ id: `n${number}` })) },
  deciders: [1, 2, 3].map((store) => ({ node: `n${store}`, store })),
} as unknown as ClusterMap;

test.each<[string, Record<number, Partial<MapReport>>, string]>([
  ['two voters', { 1: {}, 2: {} }, 'latest'],
  ['a voter that is behind', { 1: {}, 2: { number: 6, hasAcceptedMap: true } }, 'latest'],
  ['a voter and another member', { 1: {}, 4: {} }, 'unconfirmed'],
  ['a member with a newer map', { 1: {}, 2: {}, 4: { number: 8 } }, 'outdated'],
  ['a vote that the silent voter may share', { 1: {}, 2: { hasAcceptedMap: true } }, 'unconfirmed'],
  [
    'votes that no member has acted on',
    { 1: { hasAcceptedMap: true }, 2: { hasAcceptedMap: true }, 3: {}, 4: {} },
    'latest',
  ],
  ['an empty store', { 1: {}, 2: { store: 9, isRebuilding: true } }, 'unconfirmed'],
  ['a rebuilt store', { 1: {}, 2: { store: 9, isRebuilding: false } }, 'latest'],
])('the reports of %s', (_, changes, kind) => {
  const reports = Object.entries(changes).map(
    ([store, change]) => [nodeId(`n${store}`), { number: 7, store: Number(store), ...change }] as const,
  );
  expect(standingOf(map, new Map(reports)).kind).toBe(kind);
});
