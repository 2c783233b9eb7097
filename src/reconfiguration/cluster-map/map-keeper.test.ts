import { beforeEach, expect, test } from 'vitest';
import { replace, type WiredNode, wiredNode } from '../../../test/support/services/wired-node.ts';
import type { ClusterLayout } from '../../config/cluster-layout.ts';
import { type ClusterMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { MapKeeper } from './map-keeper.ts';

const context = { node: 'n2', mapVersion: 0, deadlineMs: 0 };

let layout: ClusterLayout;
let identity: WiredNode['store']['identity'];
let keeper: MapKeeper;
/** The pending map writes, oldest first. */
let writes: { readonly text: string; readonly stored: () => void; readonly failed: (error: Error) => void }[];
let prepared: number[];
beforeEach(async () => {
  const node = await wiredNode();
  [layout, identity] = [node.layout, node.store.identity];
  writes = [];
  prepared = [];
  replace(identity, {
    saveClusterMap: (text) => new Promise((stored, failed) => void writes.push({ text, stored, failed })),
  });
  keeper = new MapKeeper({
    layout,
    identity,
    storeOf: () => undefined,
    prepare: (map) => void prepared.push(map.number),
    dropObsolete: async () => {},
  });
});

const mapWith = (number: number, changes: Partial<ClusterMap> = {}): ClusterMap => ({
  ...layout.map,
  number,
  ...changes,
});
const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('pauses requests while a map is being stored, and adopts the newest map', async () => {
  const first = keeper.take(mapWith(2));
  await tick();
  expect([layout.serving, layout.version]).toEqual([0, 1]);
  const taken = [first, keeper.take(mapWith(3)), keeper.take(mapWith(4))];
  writes[0]?.stored();
  await tick();
  writes[1]?.stored();
  await Promise.all(taken);
  expect(layout.serving).toBe(4);
  expect(writes.map(({ text }) => text)).toEqual([2, 4].map((number) => encodeMap(mapWith(number))));
  await keeper.take(mapWith(3));
  expect(layout.version).toBe(4);
});

test('drops obsolete data before storing a map, with requests paused', async () => {
  const dropped: [number, number][] = [];
  replace(identity, { saveClusterMap: async () => {} });
  const own = new MapKeeper({
    layout,
    identity,
    // A newer map arrives while this one is being prepared.
    prepare: async () => {
      await tick();
      void own.take(mapWith(3));
    },
    dropObsolete: async ({ number }) => void dropped.push([number, layout.serving]),
    storeOf: () => undefined,
  });
  await own.take(mapWith(2));
  expect(dropped).toEqual([[3, 0]]);
  expect(layout.serving).toBe(3);
});

test('stops serving requests if the disk fails', async () => {
  const taken = keeper.take(mapWith(2));
  await tick();
  writes[0]?.failed(new Error('disk full'));
  await expect(taken).rejects.toThrow('disk full');
  expect(layout.serving).toBe(0);
});

test('accepts only newer maps of the same cluster from peers', async () => {
  const { tellMap, voteOnMap } = keeper.calls();
  for (const map of ['', '{}', encodeMap(mapWith(2, { clusterId: 'green' }))]) {
    const reply = await tellMap({ map }, context);
    expect(reply.$case).toBe(map === '' ? 'toldMap' : 'error');
  }
  expect(await voteOnMap({ number: 2, ballot: 1, map: encodeMap(mapWith(3)) }, context)).toMatchObject({
    $case: 'error',
  });
  const reported = tellMap({ map: encodeMap(mapWith(2)) }, context);
  await tick();
  writes[0]?.stored();
  expect(await reported).toEqual({ $case: 'toldMap', value: { map: encodeMap(mapWith(2)) } });
  await expect(keeper.take(mapWith(2, { lost: [1] }))).rejects.toThrow(
    'two different cluster maps have version 2',
  );
});

test('starts preparing for a map when it is proposed', async () => {
  const vote = { number: 2, ballot: 1, map: '' };
  await keeper.calls().voteOnMap(vote, context);
  expect(prepared).toEqual([]);
  await keeper.calls().voteOnMap({ ...vote, map: encodeMap(mapWith(2)) }, context);
  expect(prepared).toEqual([2]);
});
