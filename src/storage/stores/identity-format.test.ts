/** The storage format that a store reports to its peers, and the releases that it locks out. */

import { crc32 } from 'node:zlib';
import { beforeEach, expect, test } from 'vitest';
import { baseFormat, newestFormat } from '../../core/format-numbers.ts';
import { nodeId } from '../../core/identity.ts';
import { systemEnv } from '../../env/system-env.ts';
import type { StorageEngine } from '../engine.ts';
import { openMemoryEngine } from '../engines/memory.ts';
import type { IdentityOptions } from './identity-format.ts';
import type { IdentityStore } from './identity-store.ts';
import { openIdentityStore } from './open-identity-store.ts';

let engine: StorageEngine;
beforeEach(() => {
  engine = openMemoryEngine();
});

/** Reopens the same engine, as after a restart. */
function open(changes: Partial<IdentityOptions> = {}): Promise<IdentityStore> {
  const options = { clusterId: 'blue', nodeId: nodeId('n1'), partitionCount: 64, path: '/data/n1' };
  return openIdentityStore({ engine, crc32, env: systemEnv() }, { ...options, ...changes });
}

test('a raised format persists and locks out releases that cannot read it', async () => {
  const store = await open();
  expect([store.format, store.writtenFormat]).toEqual([baseFormat, baseFormat]);
  await store.saveFormat(newestFormat);
  const again = await open();
  expect([again.format, again.writtenFormat]).toEqual([newestFormat, baseFormat]);
  await again.noteWrittenFormat(newestFormat);
  expect((await open()).writtenFormat).toBe(newestFormat);
  await expect(open({ newestFormat: baseFormat })).rejects.toMatchObject({ code: 'newer-format' });
});

test('a stored cluster map replaces the layout of the configuration file', async () => {
  const store = await open();
  await store.saveMapVotes('votes');
  expect([store.mapVotes, store.clusterMap]).toEqual(['votes', undefined]);
  await store.saveClusterMap('map 2');
  const again = await open({ decideLayout: () => ({ kind: 'corrupt' }) });
  expect([again.mapVotes, again.clusterMap]).toEqual(['votes', 'map 2']);
});
