import { expect, test } from 'vitest';
import { ClusterLayout } from '../config/cluster-layout.ts';
import { parseConfig, parseMemberFlag } from '../config/parse-config.ts';
import { type ClusterMap, encodeMap } from '../core/cluster-map/cluster-map.ts';
import { systemEnv } from '../env/system-env.ts';
import { loadHash64 } from '../env/xxhash.ts';
import { silentLogger } from '../observe/log.ts';
import { openDataStore } from '../storage/data-store.ts';
import { openMemoryEngine } from '../storage/engines/memory.ts';
import type { Foundation } from './foundation.ts';
import { adoptStoredMap } from './stored-map.ts';

const hash = await loadHash64();

/** Starts a single member on a store that has the map `stored`, and returns the resulting map. */
async function start(member: string, stored?: ClusterMap): Promise<ClusterMap> {
  const { config } = parseConfig({
    flags: [{ path: 'members', value: [parseMemberFlag(member)], name: '--member' }],
  });
  const layout = new ClusterLayout(config, hash);
  const { identity } = await openDataStore(
    { env: systemEnv(), openEngine: async () => openMemoryEngine(), onCommit: () => {} },
    {
      kind: 'memory',
      path: 'data',
      integrityCheck: 'quick',
      hintBytesMax: 1,
      clusterId: 'c',
      nodeId: config.node,
      partitionCount: layout.partitions,
    },
  );
  if (stored !== undefined) await identity.saveClusterMap(encodeMap(stored));
  await adoptStoredMap({ layout, log: silentLogger() } as Foundation, identity, config, undefined);
  return layout.map;
}

test('a member may omit its region from the configuration, but not change it', async () => {
  const stored = { ...(await start('eu/e1@host')), number: 2 };
  expect(await start('e1@host', stored)).toEqual(stored);
  await expect(start('us/e1@host', stored)).rejects.toThrow("A member's region never changes");
});
