import { expect, test } from 'vitest';
import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { nodeId } from '../../core/identity.ts';
import { approversOf, exclusionBy, mustDiscard } from './store-validity.ts';

const [n1, n2, n3] = [nodeId('n1'), nodeId('n2'), nodeId('n3')];
const store = { replicaId: 7, formerReplicaId: 6 };

function mapOf(number: number, lost: readonly number[] = [], without?: readonly string[]): ClusterMap {
  return { number, lost, change: without && { without } } as unknown as ClusterMap;
}

test.each([
  ['a member keeps its store', true, mapOf(4), mapOf(5, [9]), undefined],
  ['a member whose store was declared lost stops', true, mapOf(4), mapOf(5, [7]), 'lost'],
  ['a copy of a lost store is lost too', true, mapOf(4), mapOf(5, [6]), 'lost'],
  ['a node that left cleanly is not excluded', false, mapOf(4), mapOf(5), undefined],
  ['a node that skipped a map may have missed its removal', false, mapOf(3), mapOf(5), 'removed'],
  ['a node that the change did not wait for was removed', false, mapOf(4, [], ['n1']), mapOf(5), 'removed'],
])('%s', (_name, isMember, before, map, exclusion) => {
  expect(exclusionBy(map, before, { id: n1, isMember, store })).toBe(exclusion);
});

test.each([
  ['an outdated store is discarded', mapOf(5), 5, true],
  ['a peer with an older map counts too', mapOf(5), 0, true],
  ['nothing is discarded while the peer has a newer map', mapOf(5), 6, false],
  ['a lost store is not discarded automatically', mapOf(5, [7]), 5, false],
  ['a copy of a lost store is not discarded automatically', mapOf(5, [6]), 5, false],
])('%s', (_name, map, peerMapVersion, isDiscarded) => {
  expect(mustDiscard(map, store, peerMapVersion)).toBe(isDiscarded);
});

test.each([
  ['an ordinary store needs no approval', undefined, [], []],
  ['an empty store under a new layout waits for the nodes of the old one', undefined, [n3], [n3]],
  ['a copied store waits for every node that shares a partition with it', {}, [n3], [n2]],
])('%s', (_name, former, layoutWitnesses, approvers) => {
  expect([...approversOf({ former, layoutWitnesses }, { sharingNodes: new Set([n2]) }).approvers]).toEqual(
    approvers,
  );
});
