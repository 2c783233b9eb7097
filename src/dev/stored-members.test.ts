import { expect, test } from 'vitest';
import type { ChangeStep, ClusterMap } from '../core/cluster-map/cluster-map.ts';
import { planStart, type StoredNode } from './stored-members.ts';

const founders = ['n1', 'n2', 'n3'];
const arrangement = (ids: string) => ({ members: ids.split(' ').map((id) => ({ id })), buckets: [] });

function mapOf(number: number, present: string, more: object = {}): ClusterMap {
  return { number, present: arrangement(present), lost: [], ...more } as unknown as ClusterMap;
}

function change(step: ChangeStep, other: string, without?: readonly string[]): object {
  return { change: { step, other: arrangement(other), without } };
}

/** Each node's replica ID is its number. */
function plan(maps: Readonly<Record<string, ClusterMap | undefined>>): object {
  const stored = Object.entries(maps).map(([id, map]): [string, StoredNode] => [
    id,
    { map, replicaId: Number(id.slice(1)), formerReplicaId: 0 },
  ]);
  return planStart(founders, new Map(stored));
}

test('a cluster that never changed starts its founders, but not a node that only waited to join', () => {
  expect(plan({ n1: undefined, n4: undefined })).toEqual({ start: founders, lost: [], external: [] });
});

test('the newest map decides, even if only the removed node has it', () => {
  const maps = {
    n1: mapOf(4, 'n1 n2 n10', change('cleanup', 'n1 n2 n3')),
    n3: mapOf(5, 'n1 n2 n10'),
    n10: undefined,
  };
  expect(plan(maps)).toEqual({ start: ['n1', 'n2', 'n10'], lost: [], external: [] });
});

test('an interrupted change starts the leaving node, and the joining node even without a directory', () => {
  const n1 = mapOf(2, 'n1 n2 n3', change('copy', 'n1 n2 n4'));
  expect(plan({ n1 })).toMatchObject({ start: [...founders, 'n4'] });
});

test('lost members stay stopped', () => {
  const recovered = mapOf(6, 'n1 n2 n3', { lost: [3] });
  expect(plan({ n1: recovered, n3: undefined })).toMatchObject({ start: ['n1', 'n2'], lost: ['n3'] });
  const replacing = mapOf(2, 'n1 n2 n3', change('copy', 'n1 n3 n4', ['n2']));
  expect(plan({ n1: replacing })).toMatchObject({ start: ['n1', 'n3', 'n4'], lost: ['n2'] });
});

test('a member whose data is elsewhere is not started with an empty directory', () => {
  expect(plan({ n1: mapOf(5, 'extra n1 n4') })).toEqual({
    start: ['n1'],
    lost: [],
    external: ['extra', 'n4'],
  });
});
