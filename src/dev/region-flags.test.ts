import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { DataFolder } from './data-folder.ts';
import { parseRegions } from './region-flags.ts';

test.each([
  ['eu,', /has "", but a name must be/],
  ['EU', /has "EU", but a name must be/],
  ['eu,n2', /"n2", which is the ID of a node/],
  ['eu,us,eu', /"eu" twice/],
  ['a,b,c,d,e,f', /6 regions, but the limit is 5/],
])('rejects --regions %s', (text, error) => {
  expect(() => parseRegions(text)).toThrow(error);
});

test.each([
  [['eu', 'us'], ['us', 'eu'], 3, 'with the regions eu,us, but --regions is us,eu: omit --regions'],
  [undefined, ['eu', 'us'], 3, 'without regions, but --regions is eu,us'],
  [['eu', 'us'], ['eu', 'us'], 2, 'of 3 nodes per region with engine lsm, but --nodes is 2'],
])('a directory with the regions %j rejects %j with %i nodes', (before, regions, nodes, error) => {
  const path = mkdtempSync(join(tmpdir(), 'kindred-folder-'));
  onTestFinished(() => rmSync(path, { recursive: true }));
  DataFolder.open(path, { nodes: 3, engine: 'lsm', regions: before });
  expect(DataFolder.regionsIn(path)).toEqual(before);
  expect(() => DataFolder.open(path, { nodes, engine: 'lsm', regions })).toThrow(error);
});
