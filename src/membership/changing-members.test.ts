/** Tests the links, heartbeats and gossip of several nodes while members join, leave and move, in simulated time. */

import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { MemoryNetwork } from '../../test/support/fakes/memory-network.ts';
import { localMember } from '../../test/support/services/local-member.ts';
import { adoptMap, bucketOf, configOf, replace, wiredNode } from '../../test/support/services/wired-node.ts';
import { type NodeId, nodeId } from '../core/identity.ts';
import type { Network } from '../env/network.ts';
import { Origin, ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import type { CallOutcome } from '../peer-link/call-outcome.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import type { Peers } from './peers.ts';

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'].map(nodeId) as [NodeId, NodeId, NodeId, NodeId];
const storedMark = 77;
const latencyMs = 3;

interface TestNode {
  readonly peers: Peers;
  /** The channels and ports dialed since the test last cleared the list, such as `gossip 7503`. */
  readonly dialled: string[];
  /** Switches to the next map, which lists these members. */
  adopt(members: readonly NodeId[], peerPorts?: Readonly<Record<string, number>>): void;
}

class World {
  readonly env: FakeEnv = new FakeEnv();
  readonly #network = new MemoryNetwork({ env: this.env }, { latencyMs });
  /** The configuration that the cluster was founded with. */
  #origin: string | undefined;

  /** Starts a node whose first map lists these members. */
  async start(
    id: NodeId,
    members: readonly NodeId[],
    options: {
      readonly mapVersion?: number;
      readonly port?: number;
      readonly watchedMax?: number;
    } = {},
  ): Promise<TestNode> {
    const { env } = this;
    const { port, watchedMax = 32 } = options;
    const dialled: string[] = [];
    const network: Network = {
      listen: (address, accept) => this.#network.listen(address, accept),
      dial: (address, channel) => {
        dialled.push(`${channel} ${address.port}`);
        return this.#network.dial(address, channel);
      },
    };
    const { peers, layout, store, reconfiguration, peerCalls } = await wiredNode({
      self: id,
      members: entriesOf(members, port === undefined ? {} : { [id]: port }),
      buckets: [bucketOf('default', 1)],
      settings: { 'failure_detector.watched_max': watchedMax },
      env,
      network,
    });
    this.#origin ??= layout.map.origin;
    const origin = this.#origin;
    store.onFailure((error) => expect.unreachable(error.message));
    replace(store.identity, { storedMark });
    // Only the test decides when a node gets a map.
    replace(reconfiguration.fetcher, { learnFrom: async () => {} });
    const adopt = (ids: readonly NodeId[], peerPorts: Readonly<Record<string, number>> = {}): void => {
      const { members } = configOf({ self: id, members: entriesOf(ids, peerPorts) });
      adoptMap({ layout }, { origin, present: { ...layout.map.present, members } });
    };
    // Adopt maps before starting, like a node that finds a later map on disk.
    while (layout.version < (options.mapVersion ?? 1)) adopt(members);
    await peers.start({
      ...peerCalls,
      find: () => ({ $case: 'found', value: { found: false, dot: undefined } }),
      merge: () => new Promise(() => {}),
    });
    return { peers, dialled, adopt };
  }

  /** Sends a call on the link and returns its outcome. */
  call(link: PeerLink): CallOutcome | undefined {
    let outcome: CallOutcome | undefined;
    const value = { key: new Uint8Array(), requestId: new Uint8Array() };
    link.call({ $case: 'find', value }, 1_000, (ended) => {
      outcome = ended;
    });
    this.env.advance(2 * latencyMs + 1);
    return outcome;
  }
}

const portOf = (id: NodeId): number => 7500 + Number(id.slice(1));

const entriesOf = (ids: readonly NodeId[], peerPorts: Readonly<Record<string, number>>) =>
  ids.map((id) => ({ ...localMember(id), peer_port: peerPorts[id] ?? portOf(id) }));

const responded = expect.objectContaining({ kind: 'reply' });
const closed = { kind: 'not-sent', reason: 'closed' };

test('a new member is connected, monitored and served without disturbing the other links', async () => {
  const world = new World();
  const first = await world.start(n1, [n1, n2]);
  const second = await world.start(n2, [n1, n2]);
  world.env.advance(3_000);
  const before = first.peers.link(n2);
  expect(before.connected).toBe(true);
  expect(world.call(first.peers.link(n3))).toEqual(closed);

  for (const node of [first, second]) node.adopt([n1, n2, n3]);
  expect(first.peers.liveness.state(n3)).toBe('suspect');
  const third = await world.start(n3, [n1, n2, n3], { mapVersion: 2 });
  world.env.advance(1_000);
  for (const node of [first, second]) {
    expect(node.peers.isUp(n3)).toBe(true);
    expect(world.call(node.peers.link(n3))).toEqual(responded);
    expect(world.call(node.peers.background(n3))).toEqual(responded);
    expect(node.peers.storedMarkOf(n3)).toBe(storedMark);
  }
  expect(world.call(third.peers.link(n1))).toEqual(responded);
  world.env.advance(5_000);
  expect(first.peers.gossip.state.get(n3, 'address')).toContain(String(portOf(n3)));
  expect(first.peers.link(n2)).toBe(before);
  expect(before.counters).toMatchObject({ connects: 1, disconnects: 0 });
});

test('a member that leaves is forgotten, and calls to it are not sent', async () => {
  const world = new World();
  const first = await world.start(n1, [n1, n2, n3]);
  const second = await world.start(n2, [n1, n2, n3]);
  const third = await world.start(n3, [n1, n2, n3]);
  world.env.advance(5_000);
  const held = first.peers.link(n3);
  expect(world.call(held)).toEqual(responded);
  expect(first.peers.gossip.state.get(n3, 'address')).toBeDefined();

  for (const node of [first, second]) {
    node.adopt([n1, n2]);
    node.dialled.length = 0;
  }
  expect(world.call(held)).toEqual(closed);
  expect(world.call(first.peers.link(n3))).toEqual(closed);
  expect(world.call(first.peers.background(n3))).toEqual(closed);
  expect(first.peers.liveness.viewOf(n3)).toBeUndefined();
  expect(first.peers.isUp(n3)).toBe(false);
  expect(first.peers.storedMarkOf(n3)).toBe(0);
  expect(first.peers.gossip.state.get(n3, 'address')).toBeUndefined();
  // The former member stays connected for a while. Its calls are rejected, which tells it that there is a newer map.
  expect(world.call(third.peers.link(n1))).toMatchObject({ reply: { $case: 'error' } });
  world.env.advance(30_000);
  expect(third.peers.link(n1).connected).toBe(false);
  expect(first.peers.storedMarkOf(n3)).toBe(0);
  expect([...first.dialled, ...second.dialled].filter((each) => each.endsWith(String(portOf(n3))))).toEqual(
    [],
  );
  expect(world.call(first.peers.link(n2))).toEqual(responded);
});

// The new node is rejected after 3 ms, and receives the rejection after 6 ms.
test.each([3, 4, 5, 6, 7, 40, 900, 4_000])(
  'a new node connects without backoff to a member that adopts the map %d ms after being dialed',
  async (laterMs) => {
    const world = new World();
    const first = await world.start(n1, [n1, n2]);
    const second = await world.start(n2, [n1, n2]);
    world.env.advance(3_000);
    first.adopt([n1, n2, n3]);
    const third = await world.start(n3, [n1, n2, n3], { mapVersion: 2 });
    world.env.advance(laterMs);
    expect(third.peers.link(n2).connected).toBe(false);
    second.adopt([n1, n2, n3]);
    world.env.advance(300);
    expect(world.call(second.peers.link(n3))).toEqual(responded);
    expect(world.call(third.peers.link(n2))).toEqual(responded);
    expect(world.call(third.peers.background(n2))).toEqual(responded);
    expect(third.peers.liveness.state(n2)).toBe('up');
    expect(second.peers.liveness.state(n3)).toBe('up');
  },
);

test('a member that has moved is reached at its new address', async () => {
  const world = new World();
  const first = await world.start(n1, [n1, n2]);
  const former = await world.start(n2, [n1, n2]);
  world.env.advance(3_000);
  await former.peers.stop();
  world.env.advance(3_000);
  first.dialled.length = 0;
  first.adopt([n1, n2], { n2: 7700 });
  const moved = await world.start(n2, [n1, n2], { port: 7700, mapVersion: 2 });
  world.env.advance(3_000);
  expect(world.call(first.peers.link(n2))).toEqual(responded);
  expect(world.call(moved.peers.link(n1))).toEqual(responded);
  expect(first.peers.liveness.state(n2)).toBe('up');
  expect(first.dialled).toEqual(
    expect.arrayContaining(['data 7700', 'background 7700', 'control 7700', 'gossip 7700']),
  );
  first.dialled.length = 0;
  world.env.advance(10_000);
  expect(first.dialled).toEqual([]);
});

test('a member that announces a new address is found without a new map', async () => {
  const world = new World();
  const first = await world.start(n1, [n1, n2]);
  await world.start(n2, [n1, n2], { port: 7700 });
  world.env.advance(5_000);
  expect(world.call(first.peers.link(n2))).toEqual(responded);
});

test('the monitored peers are reselected, and heartbeats follow the selection', async () => {
  const world = new World();
  const ids = Array.from({ length: 100 }, (_, i) => nodeId(`n${i + 1}`));
  const node = await world.start(n1, ids.slice(0, 60));
  const controlPorts = (): number => new Set(node.dialled.filter((each) => each.startsWith('control'))).size;
  world.env.advance(10);
  expect(controlPorts()).toBe(59);
  node.adopt(ids);
  node.dialled.length = 0;
  world.env.advance(5_000);
  expect(controlPorts()).toBe(32);
  node.adopt(ids.slice(0, 4));
  node.dialled.length = 0;
  world.env.advance(5_000);
  expect(controlPorts()).toBe(3);
  expect(node.peers.liveness.view().map((each) => each.node)).toEqual([n2, n3, n4]);
});

test('no live member is declared failed during membership changes when each node monitors only a subset', {
  tags: 'gate',
}, async () => {
  const world = new World();
  const ids = Array.from({ length: 14 }, (_, i) => nodeId(`n${i + 1}`));
  const nodes = new Map<NodeId, TestNode>();
  const failed: string[] = [];
  const start = async (id: NodeId, members: readonly NodeId[], mapVersion: number): Promise<void> => {
    const node = await world.start(id, members, { mapVersion, watchedMax: 4 });
    node.peers.liveness.onChange((change) => {
      if (change.to === 'failed') failed.push(`${id}: ${change.node} ${change.reason}`);
    });
    nodes.set(id, node);
  };
  /** Each node adopts the map one second after the previous node. */
  const adopt = (by: readonly NodeId[], members: readonly NodeId[]): void => {
    for (const id of by) {
      nodes.get(id)?.adopt(members);
      world.env.advance(1_000);
    }
  };
  const states = (): Set<string> =>
    new Set([...nodes.values()].flatMap(({ peers }) => peers.liveness.view().map(({ state }) => state)));
  const ten = ids.slice(0, 10);
  for (const id of ten) await start(id, ten, 1);
  world.env.advance(5_000);
  for (const id of ids.slice(10)) await start(id, ids, 2);
  adopt(ten, ids);
  world.env.advance(10_000);
  expect(states()).toEqual(new Set(['up']));
  const last = ids.slice(3);
  adopt(last, last);
  for (const id of ids.slice(0, 3)) {
    await nodes.get(id)?.peers.stop();
    nodes.delete(id);
  }
  world.env.advance(10_000);
  expect(states()).toEqual(new Set(['up']));
  // A new node can't connect to nodes that lack the map, and a former member can't connect to any node.
  const throughout = ids.slice(3, 10);
  expect(failed.filter((each) => throughout.some((id) => each.startsWith(`${id}:`)))).toEqual([]);

  const [dead] = last as [NodeId];
  await nodes.get(dead)?.peers.stop();
  nodes.delete(dead);
  world.env.advance(10_000);
  for (const { peers } of nodes.values()) expect(peers.liveness.state(dead)).toBe('failed');
});

test('limits the memory used by calls that wait for a newer map', async () => {
  const world = new World();
  const first = await world.start(n1, [n1, n2]);
  await world.start(n2, [n1, n2]);
  world.env.advance(3_000);
  first.adopt([n1, n2]);
  const link = first.peers.link(n2);
  const value = {
    key: new Uint8Array(),
    record: new Uint8Array(1024 * 1024),
    sync: false,
    origin: Origin.ORIGIN_WRITE,
    receiverMark: 0,
  };
  const outcomes: CallOutcome[] = [];
  for (let i = 0; i < 100; i++) {
    link.call({ $case: 'merge', value }, 10_000, (outcome) => void outcomes.push(outcome));
    world.env.advance(2 * latencyMs);
  }
  const overloaded = { reply: { $case: 'error', value: { kind: ReplicaError_Kind.KIND_OVERLOADED } } };
  expect(outcomes.length).toBeGreaterThan(20);
  for (const outcome of outcomes) expect(outcome).toMatchObject(overloaded);
});
