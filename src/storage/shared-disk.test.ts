import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryStore } from '../../test/acceptance/engine/store-files.ts';
import type { Config } from '../config/config.ts';
import { parseConfig, parseMemberFlag } from '../config/parse-config.ts';
import { createFoundation } from '../node/foundation.ts';
import { countDiskStores } from './shared-disk.ts';

function configOf(members: string, node: string, path: string, nodesOnHost = 1): Config {
  const text = JSON.stringify({ members: members.split(' ').map(parseMemberFlag), node, storage: { path } });
  const memory = { machineBytes: 2 ** 34, containerBytes: 0, nodes: nodesOnHost };
  return parseConfig({ file: { name: 'file', text }, memory }).config;
}

test("a shard shares its disk with its machine's other shards, even before they have directories", async () => {
  const path = temporaryStore();
  mkdirSync(join(path, 'a-1'));
  const { diskGuard } = await createFoundation(configOf('a@h1#4 b@h2#2', 'a-2', path), {});
  expect(diskGuard.diskStores).toBe(4);
});

test.for([
  ['a-0', 2],
  ['a-1', 1],
  ['a-2', 2],
] as const)('%s counts only the shards on its own file system', async ([node, stores]) => {
  const deviceOf = async (path: string): Promise<number> => (path.endsWith('a-1') ? 2 : 1);
  expect(await countDiskStores(configOf('a@h1#3', node, '/data'), deviceOf)).toBe(stores);
});

test.for([
  ['started separately', 'h1', 1, 'n0', 1],
  ['started with --nodes', 'h1', 2, 'n0', 2],
  ['with its own volume', 'h1', 2, 'n1', 1],
  ['in a development cluster', '127.0.0.1', 2, 'n0', 1],
] as const)('counts the stores on the disk of a node that is %s', async ([, host, nodes, node, stores]) => {
  const config = configOf(`n0@${host}/z n1@${host}:1:2:3/z`, node, join('/data', node), nodes);
  expect(await countDiskStores(config, async (path) => (path.endsWith('n1') ? 2 : 1))).toBe(stores);
});
