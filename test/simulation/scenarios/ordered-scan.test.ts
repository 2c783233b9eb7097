/** Scans in byte order while replicas differ, fail, move or lack their key index. */

import { status } from '@grpc/grpc-js';
import { expect, test } from 'vitest';
import { partitionId } from '../../../src/core/identity.ts';
import { AccessMode, Verb } from '../../../src/gen/kindred/v1/access.ts';
import {
  ScanRequest_Content as Content,
  type KeyValueServiceClient,
} from '../../../src/gen/kindred/v1/kv.ts';
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { releasedProgram, thisRelease } from '../world/node-program.ts';
import { keyPrefix } from '../world/simulated-disk.ts';
import { at, collect, increment, keyOf, names, textOf, ttl } from './harness/requests.ts';
import { locks, noAntiEntropy } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

type Request = Parameters<KeyValueServiceClient['scan']>[0];

const delimiter = Buffer.from('/');

async function list(cluster: SimulatedCluster, via: string, request: Request = {}): Promise<string[]> {
  const messages = await collect(cluster.node(via).keyValue.scan({ range: {}, ...request }));
  return messages.flatMap(({ rows }) => rows.map(({ key }) => textOf(key?.key)));
}

async function putAll(cluster: SimulatedCluster, keys: readonly string[], bucket = 'default'): Promise<void> {
  await Promise.all(keys.map((key) => cluster.put('n1', `${bucket}:${key}`, key)));
}

const callsOf = (cluster: SimulatedCluster, name: string) =>
  cluster.traffic.calls.filter(({ call }) => call.$case === name).length;
const isIndexed = (cluster: SimulatedCluster) =>
  cluster.running.every(({ server }) => server.parts.store.keyIndex.isComplete);

/** Lets n3 miss what `change` does, and returns when it is back and n1, which holds its hints, is down. */
async function withStaleReplica(cluster: SimulatedCluster, change: () => Promise<void>): Promise<void> {
  await cluster.advance(1_000);
  await cluster.kill('n3');
  await change();
  await cluster.kill('n1');
  await cluster.start('n3');
}

test.each([
  ['default', Content.CONTENT_KEYS, false],
  ['default', Content.CONTENT_VERSIONS, true],
  ['locks', Content.CONTENT_KEYS, true],
])('a stale replica of %s neither adds nor hides a key or a folder', async (bucket, content, reverse) => {
  const cluster = await SimulatedCluster.start({
    buckets: [{ name: 'default' }, locks],
    settings: noAntiEntropy,
  });
  const deleted = [...names(40, 'gone/'), ...names(40, 'kept/a'), ...names(40, 'kept/z'), 'old'];
  await putAll(cluster, [...deleted, 'kept/m', 'same'], bucket);
  await withStaleReplica(cluster, async () => {
    for (const key of deleted) await cluster.delete('n1', `${bucket}:${key}`);
    await putAll(cluster, ['added', 'new/a'], bucket);
  });
  const sorted = (...rows: string[]) => (reverse ? rows.toReversed() : rows);
  const request = { range: { bucket }, content, reverse };
  expect(await list(cluster, 'n3', { ...request, delimiter })).toEqual(
    sorted('added', 'kept/', 'new/', 'same'),
  );
  expect(await list(cluster, 'n3', request)).toEqual(sorted('added', 'kept/m', 'new/a', 'same'));
});

test('does not list a linearizable key because of a stale value and a write that has not committed', async () => {
  const cluster = await SimulatedCluster.start({ buckets: [locks], settings: noAntiEntropy });
  await cluster.put('n1', 'locks:k', 'old');
  await cluster.inSync('locks:k');
  const steps = () => cluster.traffic.calls.filter(({ call }) => call.$case === 'askOwner');
  const leader = steps().at(-1)?.from as string;
  const [stale, other] = cluster.ids.filter((id) => id !== leader) as [string, string];
  const isStep = ({ call }: { call: { $case: string } }) => call.$case === 'askOwner';
  const toStale = cluster.hold((call) => isStep(call) && call.to === stale);
  await cluster.delete(leader, 'locks:k');
  const tombstone = cluster.node(leader).stored('locks:k')?.join();
  const toOther = cluster.hold((call) => isStep(call) && call.to === other);
  const put = cluster.put(leader, 'locks:k', 'new');
  await cluster.until(() => cluster.node(leader).stored('locks:k')?.join() !== tombstone);
  // The scan then reads the two replicas that have a value.
  cluster.slowDown(other, 50);
  await cluster.advance(1_500);
  const listed = await list(cluster, stale, { range: { bucket: 'locks' } });
  // The scan may finish the write, as a get would. The value is then on a majority.
  const isCommitted =
    cluster.node(stale).stored('locks:k')?.join() === cluster.node(leader).stored('locks:k')?.join();
  expect(listed).toEqual(isCommitted ? ['k'] : []);
  toStale.release();
  toOther.release();
  await Promise.allSettled([put]);
});

test('lists expiring values, counters and siblings only while a get finds them', async () => {
  const cluster = await SimulatedCluster.start();
  const { keyValue } = cluster.node('n1');
  for (const key of ['brief', 'renewed', 'touched']) await cluster.put('n1', key, 'v', ttl(5));
  await cluster.put('n1', 'renewed', 'v', ttl(500));
  await keyValue.touch({ key: keyOf('touched'), ...ttl(500) });
  for (const key of ['counter', 'reset']) await keyValue.update({ key: keyOf(key), changes: increment() });
  await cluster.delete('n1', 'reset');
  expect(await list(cluster, 'n2')).toEqual(['brief', 'counter', 'renewed', 'touched']);
  await cluster.advance(5_100);
  expect(await list(cluster, 'n2')).toEqual(['counter', 'renewed', 'touched']);
});

test.each(['default', 'locks'])(
  'a listing of %s costs one call for each node, and reads no key',
  async (bucket) => {
    const cluster = await SimulatedCluster.start({ nodes: 5, buckets: [{ name: 'default' }, locks] });
    const keys = names(20, 'f').flatMap((folder) => names(10, `${folder}/`));
    await putAll(cluster, keys, bucket);
    await putAll(cluster, keys, bucket);
    await cluster.advance(1_000);
    for (const request of [{}, { delimiter }, { content: Content.CONTENT_VERSIONS }]) {
      cluster.traffic.calls.length = 0;
      const rows = await list(cluster, 'n2', { range: { bucket }, ...request });
      expect(rows).toEqual(
        'delimiter' in request
          ? names(20, 'f')
              .map((name) => `${name}/`)
              .sort()
          : keys.toSorted(),
      );
      expect(callsOf(cluster, 'scanKeys')).toBeLessThan(5);
      expect(callsOf(cluster, 'read') + callsOf(cluster, 'leadKey')).toBe(0);
    }
  },
);

test('reads each large value once on each replica, and reports its progress', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 4 });
  const keys = [...'abcdefghijkl'];
  for (const key of keys) await cluster.put('n1', key, key.repeat(600_000), at('all'));
  let lookups = 0;
  for (const { recordCache } of cluster.nodes.map(({ server }) => server.parts)) {
    const peek = recordCache.peek.bind(recordCache);
    recordCache.peek = (key) => {
      // The cache observer peeks too.
      if (new Error().stack?.includes('key-pages')) lookups++;
      return peek(key);
    };
  }
  const scan = cluster.node('n2').keyValue.scan({ range: {}, content: Content.CONTENT_VERSIONS });
  const messages = await collect(scan);
  expect(messages.flatMap(({ rows }) => rows.map(({ key }) => textOf(key?.key)))).toEqual(keys);
  expect(lookups).toBe(2 * keys.length);
  const fractions = messages.map(({ progress }) => progress?.fraction ?? -1);
  expect(fractions).toEqual(fractions.toSorted());
  expect(new Set(fractions).size).toBeGreaterThan(3);
});

test.each(['n2', 'n3'])('a scan switches replicas quickly if %s freezes', async (frozen) => {
  const cluster = await SimulatedCluster.start();
  await putAll(cluster, ['a', 'b']);
  cluster.node(frozen).process.suspend();
  const startMs = cluster.nowMs;
  expect(await list(cluster, 'n1')).toEqual(['a', 'b']);
  expect(cluster.nowMs - startMs).toBeLessThan(500);
});

test('a scan continues in order across a membership change', async () => {
  const cluster = await SimulatedCluster.start();
  const keys = names(60).sort();
  await putAll(cluster, keys);
  const found: string[] = [];
  let resumeToken: Uint8Array = new Uint8Array();
  const step = async (limit: number): Promise<void> => {
    for (const message of await collect(
      cluster.node('n2').keyValue.scan({ range: {}, limit, resumeToken }),
    )) {
      found.push(...message.rows.map(({ key }) => textOf(key?.key)));
      resumeToken = message.resumeToken;
    }
  };
  await cluster.during(cluster.change('n1', { add: ['n4', 'n5'] }), 300, () => step(1));
  await step(0);
  expect(found).toEqual(keys);
  expect(await list(cluster, 'n5')).toEqual(keys);
});

test('a corrupt index entry makes the node rebuild its index, and no key is missed', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 1, replication: 1 });
  const keys = names(30).sort();
  await putAll(cluster, keys);
  cluster.node('n1').disk.flipBits(3, keyPrefix.index, (key) => key.length > 1);
  expect(await list(cluster, 'n1')).toEqual(keys);
  await cluster.until(() => isIndexed(cluster));
  expect(await list(cluster, 'n1')).toEqual(keys);
  expect(isIndexed(cluster)).toBe(true);
});

test('an upgraded cluster builds its index, also after a rollback, and accepts earlier tokens', {
  tags: 'slow',
}, async () => {
  const previous = await releasedProgram(releaseCommits[previousRelease]);
  const cluster = await SimulatedCluster.start({ program: previous });
  const keys = names(40, 'a/');
  await putAll(cluster, keys);
  const [first] = await collect(cluster.node('n1').keyValue.scan({ range: {}, limit: 10 }));
  cluster.program = thisRelease;
  await cluster.restart('n1');
  expect((await list(cluster, 'n1')).sort()).toEqual(keys.toSorted());
  for (const [field, request] of Object.entries({ delimiter: { delimiter }, reverse: { reverse: true } }))
    await expect(list(cluster, 'n1', request)).rejects.toMatchObject({
      code: status.INVALID_ARGUMENT,
      detail: { field },
    });
  cluster.program = previous;
  await cluster.restart('n1');
  await putAll(cluster, ['b/late']);
  cluster.program = thisRelease;
  for (const id of cluster.ids) await cluster.restart(id);
  await cluster.until(() => isIndexed(cluster) && cluster.node('n1').server.parts.version.isUpgraded);
  expect(await list(cluster, 'n1', at('one'))).toEqual([...keys.toSorted(), 'b/late']);
  const rest = await list(cluster, 'n1', { resumeToken: first?.resumeToken ?? new Uint8Array() });
  const all = [...(first?.rows ?? []).map(({ key }) => textOf(key?.key)), ...rest];
  expect(all.filter((key) => key !== 'b/late').sort()).toEqual(keys.toSorted());
});

test('a caller sees only the folders that lead to keys that it may read', async () => {
  const cluster = await SimulatedCluster.start();
  await putAll(cluster, [
    'dev/x',
    'empty/secret',
    'prod/api/a',
    'prod/api/b/c',
    'prod/db/x',
    'prod/top',
    'prod/web1',
    'top',
  ]);
  const prefixes = ['empty/mine/', 'prod/api/', 'prod/api/b/', 'prod/none/', 'prod/web'];
  const grants = [
    ...prefixes.map((prefix) => ({
      verbs: [Verb.VERB_READ],
      bucket: 'default',
      keyPrefix: Buffer.from(prefix),
    })),
    { verbs: [Verb.VERB_WRITE, Verb.VERB_ADMINISTER], bucket: '*' },
  ];
  await cluster.anyNode.access.changeAccess({
    changes: [
      { change: { $case: 'role', value: { name: 'api', grants } } },
      { change: { $case: 'identity', value: { name: 'anonymous', roles: ['api'] } } },
      { change: { $case: 'mode', value: AccessMode.ACCESS_MODE_ENFORCE } },
    ],
  });
  const level = (prefix: string, reverse = false) =>
    list(cluster, 'n2', { range: { prefix: Buffer.from(prefix) }, delimiter, reverse });
  expect(await level('')).toEqual(['prod/']);
  expect(await level('prod/')).toEqual(['prod/api/', 'prod/web1']);
  expect(await level('prod/', true)).toEqual(['prod/web1', 'prod/api/']);
  expect(await level('prod/api/')).toEqual(['prod/api/a', 'prod/api/b/']);
  await expect(level('dev/')).rejects.toMatchObject({ code: status.PERMISSION_DENIED });
  await expect(list(cluster, 'n2')).rejects.toMatchObject({ code: status.PERMISSION_DENIED });

  // Tokens aren't signed. A scan by partition would read beyond the grants, and fail only if it found a key there.
  const request = { range: { start: Buffer.from('prod/api/x') }, delimiter };
  const [first] = await collect(cluster.node('n2').keyValue.scan(request));
  const { resumeTokens } = cluster.node('n2').server.parts.scans;
  const start = { position: { partition: partitionId(0), after: undefined }, rows: 0, bytes: 0 };
  const resumeToken = resumeTokens.encode(start, first?.resumeToken.subarray(1, 9) as Uint8Array);
  await expect(list(cluster, 'n2', { ...request, resumeToken })).rejects.toMatchObject({
    code: status.INVALID_ARGUMENT,
    detail: { field: 'resume_token' },
  });
});
