import { expect, test } from 'vitest';
import { wiredNode } from '../../test/support/services/wired-node.ts';
import { encodeMap } from '../core/cluster-map/cluster-map.ts';
import { openMemoryEngine } from '../storage/engines/memory.ts';

test('a member may omit its region from the configuration, but not change it', async () => {
  const engine = openMemoryEngine();
  const start = (region?: string) => wiredNode({ engine, members: [{ id: 'e1', region }] });
  const { layout, store } = await start('eu');
  const stored = { ...layout.map, number: 2 };
  await store.identity.saveClusterMap(encodeMap(stored));
  expect((await start()).layout.map).toEqual(stored);
  await expect(start('us')).rejects.toThrow("A member's region never changes");
});
