/**
 * Validates the configurations and server commands of docs/operating/running.md that refer to other machines, without starting a
 * node. backup-page.test.ts starts the page's cluster for one computer.
 */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { configurationOf } from '../deploy/tools.ts';

const root = join(import.meta.dirname, '../..');
const directory = mkdtempSync(join(tmpdir(), 'kindred-running-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

function findAll(name: string, pattern: RegExp): string[] {
  return readFileSync(join(root, 'docs/operating', name), 'utf8').match(pattern) ?? [];
}

const yamlBlocks = /(?<=^```yaml\n).*?(?=^```)/gms;
const serverArguments = /(?<=^kindred |`kindred )server [^`\n]*/gm;
const [threeNodes = '', , withShards = ''] = findAll('running.md', yamlBlocks);
const [startOne = '', , startMachine = ''] = findAll('running.md', serverArguments);
const [withRegions = ''] = findAll('regions.md', yamlBlocks);
const [joinCluster = ''] = findAll('growing.md', /(?<=`kindred )server --join [^`]*/g);

test.each([
  ['three nodes', threeNodes, startOne, { node: 'n1', members: { length: 3 } }],
  [
    'three machines with shards',
    withShards,
    startMachine,
    { members: ['a', 'b', 'c'].map((id) => ({ id, shards: 16 })) },
  ],
  [
    'a joining node with the same file, as in growing.md',
    threeNodes,
    `${joinCluster} --config shop-eu.yaml`,
    { node: 'n4', members: [{ zone: 'rack-d' }], join: [{ host: '10.0.0.1' }] },
  ],
  [
    'two regions, as in regions.md',
    withRegions,
    'server --config shop-eu.yaml --node u1',
    { node: 'u1', members: { length: 6 } },
  ],
])('%s', async (_name, file, command, expected) => {
  const path = join(directory, 'shop-eu.yaml');
  writeFileSync(path, file);
  const args = command.split(' ').map((word) => (word === 'shop-eu.yaml' ? path : word));
  expect(await configurationOf(args, {})).toMatchObject(expected);
});
