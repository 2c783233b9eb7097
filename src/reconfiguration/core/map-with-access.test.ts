import { expect, test } from 'vitest';
import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { mapWithAccess } from './map-with-access.ts';

test('a change that is based on an older map is rejected', () => {
  const map = { number: 7, present: { members: [] } } as unknown as ClusterMap;
  const changes = [{ kind: 'mode', mode: 'enforce' }] as const;
  expect(mapWithAccess(map, changes, () => true, 6)).toMatchObject({ kind: 'rejected', cause: 'state' });
  expect(mapWithAccess(map, changes, () => true, 7)).toMatchObject({ kind: 'changed', map: { number: 8 } });
});
