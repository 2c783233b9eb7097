/** The contents of a node's data directory decide whether it's still a member. */

import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { ControlledEngine } from '../../test/support/fakes/controlled-engine.ts';
import { LastingEngine } from '../../test/support/fakes/lasting-engine.ts';
import { MemoryNetwork } from '../../test/support/fakes/memory-network.ts';
import { localMember } from '../../test/support/services/local-member.ts';
import { configOf as parsedConfig } from '../../test/support/services/wired-node.ts';
import type { Config } from '../config/config.ts';
import { type ClusterMap, encodeMap } from '../core/cluster-map/cluster-map.ts';
import { nodeId, partitionId } from '../core/identity.ts';
import { recordKeyOf, recordKeysOf } from '../core/layout/record-key.ts';
import { systemEnv } from '../env/system-env.ts';
import { silentLogger } from '../observe/log.ts';
import { EngineError } from '../storage/engine.ts';
import { joinCluster } from './join-cluster.ts';
import { type NodeParts, wireNode } from './wiring.ts';

let network: MemoryNetwork;
beforeEach(() => {
  network = new MemoryNetwork({ env: systemEnv() });
});

function configOf(node: string, members: readonly string[], join = false): Config {
  const settings = {
    'cluster.id': 'shop',
    'cluster.partitions': 64,
    'storage.engine': 'lsm',
    'storage.path': '/data',
    ...(join && { join: [{ host: '127.0.0.1', peer_port: 7501 }] }),
  };
  return parsedConfig({ self: node, members: members.map(localMember), settings });
}

/** A node without its client and HTTP ports. */
async function open(config: Config, engine: ControlledEngine, joined?: ClusterMap): Promise<NodeParts> {
  const parts = await wireNode(config, {
    network,
    openEngine: async () => engine,
    ...(joined && { joined }),
  });
  onTestFinished(() => close(parts));
  return parts;
}

async function close({ peers, store }: NodeParts): Promise<void> {
  await peers.stop();
  await store.close();
}

/** Stores a later map with the same members, after applying `change` to it. */
async function saveMap(parts: NodeParts, change: Partial<ClusterMap>): Promise<void> {
  await parts.store.identity.saveClusterMap(encodeMap({ ...parts.layout.map, number: 5, ...change }));
}

/** The next start finds that the directory is a copy. */
async function makeCopy({ store }: NodeParts): Promise<void> {
  await store.identity.retire(new EngineError('set-back', 'it was copied'));
}

test('rejects a removed node even if it starts with --join', async () => {
  const engine = new LastingEngine();
  const before = await open(configOf('n2', ['n1', 'n2']), engine);
  const { members, buckets } = before.layout.map.present;
  await saveMap(before, { present: { members: members.filter(({ id }) => id === 'n1'), buckets } });
  await close(before);
  const removed = {
    name: 'IdentityError',
    code: 'removed',
    message: expect.stringContaining('n2 was removed'),
  };
  await expect(open(configOf('n2', ['n1', 'n2']), engine)).rejects.toMatchObject(removed);
  const options = { log: silentLogger(), network, openEngine: async () => engine };
  const joining = joinCluster(configOf('n2', ['n2'], true), options, new Promise(() => {}));
  await expect(joining).rejects.toMatchObject(removed);
});

test('a copy of a lost store is rejected by its own map', async () => {
  const engine = new LastingEngine();
  const config = configOf('n2', ['n1', 'n2']);
  const before = await open(config, engine);
  await saveMap(before, { lost: [before.store.identity.replicaId] });
  await makeCopy(before);
  await close(before);
  await expect(open(config, engine)).rejects.toMatchObject({ name: 'IdentityError', code: 'removed' });
});

test('the members reject a copy of a lost store that has no map', async () => {
  const members = ['n1', 'n2'];
  const copied = new LastingEngine();
  const before = await open(configOf('n2', members), copied);
  const lost = [before.store.identity.replicaId];
  await makeCopy(before);
  await close(before);
  const n1 = await open(configOf('n1', members), new ControlledEngine());
  n1.layout.adopt({ ...n1.layout.map, number: 2, lost });
  await n1.peers.start(n1.peerCalls);
  const n2 = await open(configOf('n2', members), copied);
  const failure = new Promise((resolve) => n2.store.onFailure(resolve));
  await n2.peers.start(n2.peerCalls);
  expect(await failure).toMatchObject({
    code: 'left-behind',
    message: expect.stringContaining('n2 was declared lost'),
  });
});

test('an empty member whose configuration is newer than map 1 adopts the map and is accepted', async () => {
  const n1 = await open(configOf('n1', ['n1']), new ControlledEngine());
  const config = configOf('n2', ['n1', 'n2']);
  const { members, buckets } = config;
  n1.layout.adopt({ ...n1.layout.map, number: 2, present: { members, buckets } });
  await n1.peers.start(n1.peerCalls);
  const n2 = await open(config, new ControlledEngine());
  await n2.peers.start(n2.peerCalls);
  await expect.poll(() => n2.layout.version).toBe(2);
  await expect.poll(() => [n1.peers.isUp(nodeId('n2')), n2.peers.isUp(nodeId('n1'))]).toEqual([true, true]);
  await expect
    .poll(() => n1.peers.gossip.state.get('n2', 'layout'))
    .toBe(n1.peers.gossip.state.get('n1', 'layout'));
});

test('founding members with --join restart after a full shutdown and fetch the maps that they missed', async () => {
  const members = ['n1', 'n2'];
  const engines = [new LastingEngine(), new LastingEngine()] as const;
  for (const [index, engine] of engines.entries()) {
    const before = await open(configOf(`n${index + 1}`, members), engine);
    await before.store.identity.saveHighWater(1_000);
    await close(before);
  }
  const join = (node: string, engine: ControlledEngine): ReturnType<typeof joinCluster> => {
    const options = { log: silentLogger(), network, openEngine: async () => engine };
    return joinCluster(configOf(node, members, true), options, new Promise(() => {}));
  };
  const { config } = await join('n1', engines[0]);
  expect(config.members.map(({ id }) => id)).toEqual(members);
  const n1 = await open(config, engines[0]);
  n1.layout.adopt({ ...n1.layout.map, number: 2 });
  await n1.peers.start(n1.peerCalls);

  const { config: second, joined } = await join('n2', engines[1]);
  expect(joined?.number).toBe(2);
  const n2 = await open(second, engines[1], joined);
  expect(n2.layout.version).toBe(2);
});

test('a node that knows only itself stops when the cluster has grown, and comes back with --join', async () => {
  const { members, buckets } = configOf('n2', ['n1', 'n2']);
  const n2 = await open(configOf('n2', ['n1', 'n2']), new ControlledEngine());
  const { origin } = (await open(configOf('n1', ['n1']), new ControlledEngine())).layout.map;
  n2.layout.adopt({ ...n2.layout.map, number: 4, origin, present: { members, buckets } });
  const emptied = new LastingEngine();
  const n1 = await open(configOf('n1', ['n1']), emptied);
  const failure = new Promise((resolve) => n1.store.onFailure(resolve));
  await n1.peers.start(n1.peerCalls);
  await n1.store.identity.saveHighWater(1_000);
  await n2.peers.start(n2.peerCalls);
  expect(await failure).toMatchObject({
    name: 'EngineError',
    code: 'left-behind',
    message: expect.stringContaining('start it with --join'),
  });
  await expect(n1.store.identity.saveHighWater(2_000)).rejects.toMatchObject({ code: 'left-behind' });
  await close(n1);

  const options = { log: silentLogger(), network, openEngine: async () => emptied };
  const alone = { ...configOf('n1', ['n1'], true), join: [{ host: '127.0.0.1', peerPort: 7502 }] };
  const { config, joined } = await joinCluster(alone, options, new Promise(() => {}));
  const again = await open(config, emptied, joined);
  await again.peers.start(again.peerCalls);
  expect(again.layout.version).toBe(4);
  await expect.poll(() => n2.peers.isUp(nodeId('n1'))).toBe(true);
});

test('a founding member that skips from map 1 to a later map drops the partitions that have moved', async () => {
  const engine = new LastingEngine();
  const config = configOf('n1', ['n1']);
  const before = await open(config, engine);
  const partitions = Array.from({ length: 64 }, (_, id) => partitionId(id));
  const key = recordKeyOf('default', Buffer.from('k'));
  await Promise.all(partitions.map((id) => before.store.records.write(id, key, key, { sync: true })));
  await before.store.identity.saveHighWater(1_000);
  await close(before);

  const { map } = before.layout;
  const present = { ...map.present, members: configOf('n1', ['n1', 'n2']).members };
  const { store, layout } = await open(config, engine, { ...map, number: 5, present });
  const held: number[] = [];
  for (const id of partitions)
    for await (const _ of store.records.keysIn(id, recordKeysOf('default'))) held.push(id);
  const placement = layout.placementFor(layout.defaultClass);
  expect(held).toEqual(partitions.filter((id) => placement.isReplica(id, nodeId('n1'))));
  expect(store.identity.clusterMap).toBe(encodeMap(layout.map));
});

/** Runs `joinCluster` for n2 with n1 as its seed, under this cluster ID. */
function joinAs(id: string, engine: ControlledEngine, copyOf?: string): ReturnType<typeof joinCluster> {
  const { cluster, storage, founding, ...rest } = configOf('n2', ['n1', 'n2'], true);
  const named = { cluster: { ...cluster, id } };
  const config = {
    ...rest,
    ...named,
    ...(founding && { founding: { ...founding, ...named } }),
    storage: { ...storage, copyOf },
  };
  const options = { log: silentLogger(), network, openEngine: async () => engine };
  return joinCluster(config, options, new Promise(() => {}));
}

test('an empty node joins only the cluster that it names, or any cluster if it names none', async () => {
  const n1 = await open(configOf('n1', ['n1', 'n2']), new ControlledEngine());
  await n1.peers.start(n1.peerCalls);
  await expect(joinAs('staging', new LastingEngine())).rejects.toThrow('called "shop", not "staging"');
  for (const id of ['shop', 'kindred'])
    expect((await joinAs(id, new LastingEngine())).config.cluster.id).toBe('shop');
});

test("a node with --join rejects another cluster's data, unless it is declared a copy", async () => {
  const engine = new LastingEngine();
  const before = await open(configOf('n2', ['n1', 'n2']), engine);
  await saveMap(before, {});
  await close(before);
  await expect(joinAs('staging', engine)).rejects.toMatchObject({ code: 'other-cluster' });
  expect((await joinAs('staging', engine, 'shop')).config.cluster.id).toBe('staging');
  expect((await joinAs('kindred', engine)).config.cluster.id).toBe('shop');
});

test("a clone whose seed is still in the original cluster doesn't take that cluster's map", async () => {
  const engine = new LastingEngine();
  const before = await open(configOf('n2', ['n1', 'n2']), engine);
  await before.store.identity.saveHighWater(1_000);
  await close(before);
  const n1 = await open(configOf('n1', ['n1', 'n2']), new ControlledEngine());
  await n1.peers.start(n1.peerCalls);
  const { config, joined } = await joinAs('staging', engine, 'shop');
  expect([config.cluster.id, joined]).toEqual(['staging', undefined]);
});
