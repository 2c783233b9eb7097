// @module-tag slow

/** Consistent reads that take one call to one peer, and the cases in which they must read their keys separately. */

import { expect, test } from 'vitest';
import { AskOwner_Step } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { bank, key, put } from '../../support/transaction-parts.ts';
import type { PeerCall } from './harness/peer-traffic.ts';
import { names, textOf, ttl, valuesOf } from './harness/requests.ts';
import { noAntiEntropy } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

let cluster: SimulatedCluster;

async function start(options?: ClusterOptions, keys: readonly string[] = ['a', 'b']): Promise<void> {
  cluster = await SimulatedCluster.start({ buckets: [bank], ...options });
  for (const name of keys) await cluster.put(cluster.anyNode.id, `bank:${name}`, name);
  await cluster.advance(500);
}

async function read(via: string, keys: readonly string[] = ['a', 'b']): Promise<string[]> {
  const { results } = await cluster.node(via).keyValue.transactGet({ keys: keys.map(key) });
  return results.map((result) => valuesOf(result).join());
}

function isJoint({ call }: PeerCall): boolean {
  return call.$case === 'askOwner' && call.value.otherKeys.length > 0;
}

function isStore({ call }: PeerCall, name: string): boolean {
  if (call.$case !== 'askOwner' || call.value.step !== AskOwner_Step.STEP_STORE) return false;
  return textOf(call.value.key).endsWith(name);
}

/** Returns the calls about linearizable keys that the nodes make during `work`. */
async function callsOf(work: () => Promise<unknown>): Promise<PeerCall[]> {
  const before = cluster.traffic.calls.length;
  await work();
  return cluster.traffic.calls
    .slice(before)
    .filter(({ call }) => ['askOwner', 'leadKey'].includes(call.$case));
}

async function ledBy(node: string): Promise<string[]> {
  const led: string[] = [];
  for (const name of names(30))
    if ((await cluster.anyNode.topology.locate({ key: key(name) })).replicas[0]?.nodeId === node)
      led.push(name);
  return led;
}

test('32 keys take one call, and have the revisions and contexts that single reads return', async () => {
  const keys = names(32);
  await start({}, keys.slice(1));
  await cluster.delete('n1', `bank:${keys[1]}`);
  await cluster.advance(50);
  const { keyValue } = cluster.node('n1');
  const singles: unknown[] = [];
  for (const name of keys) singles.push(await keyValue.get({ key: key(name) }));
  const calls = await callsOf(async () =>
    expect((await keyValue.transactGet({ keys: keys.map(key) })).results).toEqual(singles),
  );
  expect(calls).toHaveLength(1);
});

test('a read does not combine an outdated value with one that was committed later', async () => {
  await start({ settings: noAntiEntropy });
  const [a, b] = (await ledBy('n1')) as [string, string];
  for (const name of [a, b]) await cluster.put('n1', `bank:${name}`, 'old');
  await cluster.advance(50);
  // At first, only the reader's store has the new value of b.
  const storeB = cluster.hold((call) => isStore(call, b));
  const putB = cluster.put('n1', `bank:${b}`, 'new');
  await cluster.advance(20);
  const show = cluster.hold(isJoint);
  const values = read('n1', [a, b]);
  await cluster.until(show.hasCaught);
  const peer = cluster.traffic.calls.findLast(isJoint)?.to;
  cluster.hold((call) => call.to === peer && isStore(call, a));
  await cluster.put('n1', `bank:${a}`, 'new');
  storeB.release();
  await putB;
  await cluster.advance(20);
  show.release();
  expect(await values).toEqual(['new', 'new']);
});

test('a node that has missed a write does not return its own record', async () => {
  await start({ settings: noAntiEntropy });
  const [, b] = (await ledBy('n1')) as [string, string];
  cluster.hold((call) => call.to === 'n2' && isStore(call, b));
  await cluster.put('n1', `bank:${b}`, 'new');
  expect(await read('n2', ['a', b])).toEqual(['a', 'new']);
});

test('a wiped node does not count its new store', async () => {
  await start({ settings: noAntiEntropy }, []);
  const [a, b] = (await ledBy('n1')) as [string, string];
  cluster.hold((call) => call.to === 'n3' && (isStore(call, a) || isStore(call, b)));
  for (const name of [a, b]) await cluster.put('n1', `bank:${name}`, 'new');
  await cluster.wipe('n2');
  cluster.traffic.blockedChannels.add('background');
  cluster.node('n2').start();
  const calls = await callsOf(async () =>
    expect(await cluster.eventually(() => read('n2', [a, b]))).toEqual(['new', 'new']),
  );
  expect(calls.filter(isJoint)).toEqual([]);
});

test('values that have expired or lost their lease are absent', async () => {
  await start();
  const { revision = 0 } = await cluster.put('n1', 'bank:lease', '', ttl(5));
  await cluster
    .node('n1')
    .keyValue.transact({ lease: { key: key('lease'), revision }, mutations: [put('b', '1')] });
  await cluster.put('n1', 'bank:c', '1', ttl(5));
  const readBoth = async () => [...(await read('n1', ['a', 'b'])), ...(await read('n1', ['a', 'c']))];
  expect(await readBoth()).toEqual(['a', '1', 'a', '1']);
  await cluster.advance(5_500);
  expect(await readBoth()).toEqual(['a', '', 'a', '']);
});

test('a read continues without a peer that does not respond', async () => {
  await start();
  const show = cluster.hold(isJoint);
  expect(await read('n1')).toEqual(['a', 'b']);
  expect(show.hasCaught()).toBe(true);
});

test('both nodes prefetch every key from a slow disk', async () => {
  await start();
  for (const id of ['n1', 'n2']) {
    const nodes = cluster.nodes.filter((node) => (node.id === 'n1') === (id === 'n1'));
    for (const node of nodes) {
      node.rarePaths['reads-seem-slow'] = 100;
      node.disk.holdPrefetches();
    }
    let isDone = false;
    const values = read('n1', ['a', `cold ${id}`]).finally(() => {
      isDone = true;
    });
    await cluster.advance(100);
    expect(isDone).toBe(false);
    for (const node of nodes) node.disk.releasePrefetches();
    expect(await values).toEqual(['a', '']);
  }
});

test('a read that exceeds the size limit fails without a joint call', async () => {
  await start();
  for (const name of names(5)) await cluster.put('n1', `bank:${name}`, 'x'.repeat(1_000_000));
  const calls = await callsOf(() => expect(read('n1', names(5))).rejects.toThrow('more than 4 MiB'));
  expect(calls.filter(isJoint)).toEqual([]);
});

test('in a larger cluster, only keys that share two replicas are read jointly', async () => {
  const keys = names(12);
  await start({ nodes: 5 }, keys);
  const expected: boolean[] = [];
  const actual: boolean[] = [];
  for (const name of keys.slice(1)) {
    const pair = [keys[0] as string, name];
    const [one, other] = [await cluster.replicas(`bank:${pair[0]}`), await cluster.replicas(`bank:${name}`)];
    const shared = one.filter((id) => other.includes(id));
    for (const via of cluster.ids) {
      const calls = await callsOf(async () => expect(await read(via, pair)).toEqual(pair));
      expected.push(shared.length >= 2 && shared.includes(via));
      actual.push(calls.some(isJoint));
    }
  }
  expect(actual).toEqual(expected);
  expect(new Set(actual).size).toBe(2);
});

test('a read takes one round trip between regions', async () => {
  const buckets = [{ ...bank, copies: { eu: 1, us: 1, ap: 1 } }];
  await start({ regions: { eu: 1, us: 1, ap: 1 }, roundTripMs: 100, buckets });
  const startedMs = cluster.nowMs;
  expect(await read('eu1')).toEqual(['a', 'b']);
  expect(Math.round((cluster.nowMs - startedMs) / 100)).toBe(1);
});
