/** Tests the bucket, topology and diagnostic services through a real client. */

import { afterAll, expect, test } from 'vitest';
import {
  type Clients,
  clientsOf,
  failureOf,
  startClientPort,
  testBucket,
} from '../../test/support/grpc/client-port.ts';
import { connectedPort } from '../../test/support/grpc/connected-port.ts';
import type { ReplicaView } from '../coordinator/operation.ts';
import type { Version, VersionedRecord } from '../core/causality/record.ts';
import { nodeId, replicaId } from '../core/identity.ts';
import { encodeValue } from '../key-value/stored-value.ts';
import { explain } from './diagnostic-service.ts';

const { port, clients, close } = await connectedPort({
  buckets: [
    { ...testBucket, name: 'a', conflictPolicy: 'last-write-wins', ttlMs: 1500 },
    { ...testBucket, name: 'z', blindWrite: 'reject', durability: 'buffered', readLevel: 'one' },
  ],
});
afterAll(close);

test('a bucket shows its effective settings', async () => {
  const { bucket } = await clients.buckets.getBucket({ name: 'a' });
  expect(bucket).toEqual({
    name: 'a',
    replication: 3,
    copies: {},
    leaderRegion: '',
    defaultRead: 5,
    defaultWrite: 5,
    defaultHandoff: 1,
    defaultDurability: 3,
    conflictPolicy: 2,
    defaultBlindWrite: 1,
    warnSiblings: 25,
    maxSiblings: 100,
    defaultTtl: { seconds: 1, nanos: 500_000_000 },
    maxValueBytes: 1_048_576,
  });
  expect((await clients.buckets.getBucket({})).bucket?.name).toBe('default');
  expect((await clients.buckets.getBucket({ name: 'z' })).bucket).toMatchObject({
    defaultRead: 2,
    defaultHandoff: 1,
    defaultDurability: 1,
    defaultBlindWrite: 3,
  });
  const unknown = await failureOf((options) => clients.buckets.getBucket({ name: 'nobody' }, options));
  expect(unknown).toMatchObject({ code: 5, detail: { reason: 22 } });
});

test('buckets are listed by name, page by page', async () => {
  const names: string[] = [];
  let pageToken = '';
  for (let pages = 0; pages < 10; pages++) {
    const page = await clients.buckets.listBuckets({ pageSize: 2, pageToken });
    names.push(...page.buckets.map(({ name }) => name));
    pageToken = page.nextPageToken;
    if (pageToken === '') break;
  }
  expect(names).toEqual(['a', 'default', 'z']);
  const whole = await clients.buckets.listBuckets({});
  expect([whole.buckets.length, whole.nextPageToken]).toEqual([3, '']);
  const bad = await failureOf((options) => clients.buckets.listBuckets({ pageToken: 'Ä' }, options));
  expect(bad).toMatchObject({ code: 3, detail: { field: 'page_token' } });
});

test('the topology reports the local view of every node', async () => {
  const { topology } = await clients.topology.getTopology({});
  expect(topology).toMatchObject({ clusterId: 'test', epoch: 1, hash: 'xxh64' });
  expect(topology?.nodes.map(({ id, state }) => `${id} ${state}`)).toEqual(['n1 2', 'n2 2', 'n3 4', 'n4 2']);
  expect(topology?.nodes[1]).toMatchObject({
    address: 'n2:7400',
    peerAddress: 'n2:7500',
    zone: 'zone-n2',
    weight: 1,
    tokens: [],
    clockSkew: { seconds: -1, nanos: -500_000_000 },
    upSince: { seconds: 1_700_000_000, nanos: 0 },
  });
  expect(topology?.nodes[1]).toMatchObject({ phi: 0, incarnation: 3, stateReason: '' });
  expect(topology?.nodes[1]?.lastHeartbeatAgo).toBeUndefined();
  expect(topology?.nodes[2]).toMatchObject({
    phi: 12.5,
    lastHeartbeatAgo: { seconds: 4, nanos: 200_000_000 },
    stateReason: 'both channels are broken (reset), and n2 does not reach it either',
  });
  expect(topology?.nodes[2]?.upSince).toBeUndefined();
  const owned = topology?.nodes.reduce((sum, { ownedFraction }) => sum + ownedFraction, 0);
  // Each key has three replicas.
  expect(owned).toBeCloseTo(3);
  const withTokens = await clients.topology.getTopology({ includeTokens: true });
  for (const { tokens } of withTokens.topology?.nodes ?? []) {
    expect(tokens).toHaveLength(160);
    expect(tokens).toEqual([...tokens].sort());
    expect(tokens[0]).toMatch(/^[0-9a-f]{16}$/);
  }
});

test('WatchTopology sends the topology immediately and after every change until the node drains', async () => {
  const watched = await startClientPort();
  const watcher = clientsOf(watched.address);
  const seen: string[] = [];
  const failure = failureOf(async (options) => {
    for await (const { topology } of watcher.topology.watchTopology({}, options)) {
      seen.push(topology?.nodes.map(({ id, state }) => `${id} ${state}`).join() ?? 'none');
    }
  });
  await expect.poll(() => seen).toEqual(['n1 2,n2 2,n3 4,n4 2']);
  // Nothing has changed.
  watched.see(['n3']);
  watched.see([]);
  await expect.poll(() => seen.slice(1)).toEqual(['n1 2,n2 2,n3 2,n4 2']);
  // A burst of changes is coalesced into the final state.
  for (let i = 0; i < 100; i++) watched.see(i % 2 === 0 ? ['n2'] : ['n4']);
  await expect.poll(() => seen.at(-1)).toBe('n1 2,n2 2,n3 2,n4 4');
  expect(seen.length).toBeLessThanOrEqual(4);
  // A watch is not an in-flight request, so a drain doesn't wait for it.
  expect(watched.server.requestsInFlight).toBe(0);
  expect(await watched.server.drain(10_000)).toBe(true);
  expect(await failure).toMatchObject({ code: 14, detail: { reason: 23, safeToRetry: true } });
  await expect.poll(() => watched.viewListeners).toBe(0);
  watcher.channel.close();
  await watched.stop();
});

test('a watch ends when its client disconnects', async () => {
  const abort = new AbortController();
  const watching = (async () => {
    for await (const _ of clients.topology.watchTopology({}, { signal: abort.signal })) abort.abort();
  })();
  await expect(watching).rejects.toThrow(/abort/i);
  await expect.poll(() => port.viewListeners).toBe(0);
});

test('a node allows 1,000 watches and rejects more until one ends', { tags: 'gate' }, async () => {
  const watched = await startClientPort();
  const watchers = Array.from({ length: 5 }, () => clientsOf(watched.address));
  const [first] = watchers as [Clients, ...Clients[]];
  const aborts: AbortController[] = [];
  let shown = 0;
  const watch = async (through: Clients): Promise<unknown> => {
    const abort = new AbortController();
    aborts.push(abort);
    try {
      for await (const _ of through.topology.watchTopology({}, { signal: abort.signal })) shown++;
      return 'ended unexpectedly';
    } catch (error) {
      return abort.signal.aborted ? 'aborted' : error;
    }
  };
  const ended: Promise<unknown>[] = [];
  while (ended.length < 1_000) {
    for (const each of watchers) for (let opened = 0; opened < 10; opened++) ended.push(watch(each));
    await expect.poll(() => shown, { interval: 5 }).toBe(ended.length);
  }
  const rejected = await failureOf(async (options) => {
    for await (const _ of first.topology.watchTopology({}, options)) shown++;
  });
  expect(rejected).toMatchObject({ code: 8, detail: { reason: 13, safeToRetry: true } });
  expect(rejected.details).toContain('limit of 1,000 long-lived streams');
  aborts[0]?.abort();
  await expect.poll(() => watched.viewListeners).toBe(999);
  ended.push(watch(first));
  await expect.poll(() => shown).toBe(1_001);
  for (const abort of aborts) abort.abort();
  expect(new Set(await Promise.all(ended))).toEqual(new Set(['aborted']));
  await expect.poll(() => watched.viewListeners).toBe(0);
  for (const each of watchers) each.channel.close();
  await watched.stop();
});

test('Locate returns the token, replicas and fallback nodes of a key', async () => {
  const located = await clients.topology.locate({ key: { key: Buffer.from('k') } });
  expect(located.token).toMatch(/^[0-9a-f]{16}$/);
  expect(located.replicas.map(({ home: replica }) => replica)).toEqual([true, true, true, false]);
  expect(new Set(located.replicas.map((replica) => replica.nodeId)).size).toBe(4);
  expect(located.replicas.find((replica) => replica.nodeId === 'n3')?.state).toBe(4);
  const again = await clients.topology.locate({ key: { key: Buffer.from('k'), bucket: 'default' } });
  expect(again).toEqual(located);
  const other = await clients.topology.locate({ key: { key: Buffer.from('k'), bucket: 'a' } });
  expect(other.token).not.toBe(located.token);
  expect((await failureOf((options) => clients.topology.locate({}, options))).detail?.field).toBe('key');
});

test('the placement table of a bucket agrees with Locate', async () => {
  const placement = await clients.topology.getPlacement({});
  expect(placement).toMatchObject({ topologyEpoch: 1, hash: 'xxh64', replication: 3 });
  expect(placement.nodes).toEqual(['n1', 'n2', 'n3', 'n4'].map((id) => ({ id, address: `${id}:7400` })));
  expect(placement.homes).toHaveLength(3 * 2 ** placement.partitionBits);
  for (let i = 0; i < 50; i++) {
    const { token, replicas } = await clients.topology.locate({ key: { key: Buffer.from(`key-${i}`) } });
    const partition = Number(BigInt(`0x${token}`) >> BigInt(64 - placement.partitionBits));
    const primaries = placement.homes.slice(partition * 3, partition * 3 + 3);
    expect(primaries.map((index) => placement.nodes[index]?.id)).toEqual(
      replicas.filter(({ home: replica }) => replica).map((replica) => replica.nodeId),
    );
  }
  expect(await clients.topology.getPlacement({ bucket: 'a' })).toEqual(placement);
  const unknown = await failureOf((options) => clients.topology.getPlacement({ bucket: 'nobody' }, options));
  expect(unknown).toMatchObject({ code: 5, detail: { reason: 22, safeToRetry: true } });
  const bad = await failureOf((options) => clients.topology.getPlacement({ bucket: 'Ä' }, options));
  expect(bad).toMatchObject({ code: 3, detail: { field: 'bucket' } });
});

test('the node status includes the node, its gauges and its alarms', async () => {
  const response = await clients.diagnostic.getNodeStatus({});
  expect(response.node?.id).toBe('n1');
  expect(response.gauges).toEqual({ requests_in_flight: 1 });
  expect(response.alarms).toEqual(['n3 is failed']);
});

// ---- inspecting a key ----------------------------------------------------------------------

const now = 1_000_000;

function version(replica: number, body: 'live' | 'deleted' | 'expired'): Version {
  return {
    dot: { replica: replicaId(replica), epoch: 1, counter: 1 },
    clock: [],
    value:
      body === 'deleted'
        ? undefined
        : encodeValue({ data: Buffer.from('secret'), contentType: '', metadata: {} }),
    writtenAt: replica,
    expiresAt: body === 'expired' ? now : undefined,
    requestId: undefined,
  };
}

function record(...versions: Version[]): VersionedRecord {
  return { clock: versions.map(({ dot }) => dot), versions };
}

function view(node: string, response: VersionedRecord | 'absent' | 'corrupt' | 'unreachable'): ReplicaView {
  if (response === 'absent' || response === 'corrupt')
    return { node: nodeId(node), response: { kind: response } };
  if (response === 'unreachable')
    return { node: nodeId(node), response: { kind: response, why: 'no route' } };
  return { node: nodeId(node), response: { kind: 'found', record: response, bytes: 77 } };
}

test('InspectKey returns each replica and their merged state', async () => {
  const { replicas } = await clients.topology.locate({ key: { key: Buffer.from('k') } });
  const [first, second, third] = replicas.map((replica) => replica.nodeId) as [string, string, string];
  port.coordination.views = [
    view(first, record(version(1, 'live'), version(2, 'live'))),
    view(second, record(version(1, 'live'))),
    view(third, 'unreachable'),
  ];
  const response = await clients.diagnostic.inspectKey({ key: { key: Buffer.from('k') } });
  expect(response.merged).toHaveLength(2);
  expect(response.replicas.map(({ nodeId: id, home: replica }) => [id, replica])).toEqual([
    [first, true],
    [second, true],
    [third, true],
  ]);
  expect(response.replicas[0]).toMatchObject({ storedBytes: 77, damaged: false, error: undefined });
  expect(response.replicas[0]?.contextText).toBe('{00000000000001:1:1, 00000000000002:1:1}');
  expect(response.replicas.map(({ clock }) => clock?.entries.length)).toEqual([2, 1, undefined]);
  expect(response.replicas.map(({ replicaId: id }) => `n${id}`)).toEqual([first, second, third]);
  expect(response.replicas[2]?.error).toMatchObject({ code: 14, message: 'no route' });
  expect(JSON.stringify(response.merged)).not.toContain(JSON.stringify([...Buffer.from('secret')]));
  const body = response.merged[0]?.body;
  expect(body?.$case === 'value' && body.value.data.length).toBe(0);
  const withData = await clients.diagnostic.inspectKey({ key: { key: Buffer.from('k') }, includeData: true });
  const full = withData.merged[0]?.body;
  expect(full?.$case === 'value' && Buffer.from(full.value.data).toString()).toBe('secret');
});

test.each([
  [['absent', 'absent', 'absent'], 'None of the replicas that responded has a record of the key.'],
  [
    ['unreachable', 'unreachable'],
    'No replica responded, so the state of the key is unknown. n1 and n2 did not respond.',
  ],
  [[record(version(1, 'live'))], 'The key holds one version. It has one replica.'],
  [
    [record(version(1, 'live')), record(version(1, 'live'))],
    'The key holds one version. All 2 replicas agree.',
  ],
  [[record(version(1, 'deleted'))], 'The key is deleted. It has one replica.'],
  [[record(version(1, 'expired'))], 'The key has expired. It has one replica.'],
  [
    [record(version(1, 'live')), 'absent', 'unreachable'],
    'The key holds one version. n2 is out of date. To repair the key, run "kindred repair b". n3 did not respond.',
  ],
  [
    [record(version(1, 'live'), version(2, 'deleted')), 'corrupt'],
    'The key holds 2 concurrent versions, 1 of them deleted or expired. Read them, merge them, and put the result with the ' +
      'context. The record on n2 failed its checksum and is not served. The next read or write restores it from the other replicas.',
  ],
] as const)('explanation %#', (responses, sentence) => {
  const views = responses.map((response, index) => view(`n${index + 1}`, response));
  const merged = responses.find((response) => typeof response === 'object');
  expect(explain(views, merged, now, { name: 'b', conflictPolicy: 'siblings' })).toBe(sentence);
});
