// @module-tag slow

/** An import sends new keys to each replica in one call, and has the same results as if it merged every record alone. */

import { expect, test } from 'vitest';
import { nodeId } from '../../../src/core/identity.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { ReplicaError_Kind } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { ExportedRecord, type ImportResponse } from '../../../src/gen/kindred/v1/export.ts';
import { BlindWrite } from '../../../src/gen/kindred/v1/types.ts';
import { replicaError } from '../../../src/peer-link/peer-calls.ts';
import { OpenWatch, rangeOf } from './harness/open-watch.ts';
import { at, collect, keyOf, names, textOf, ttl } from './harness/requests.ts';
import { noAntiEntropy } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

let cluster: SimulatedCluster;
/** In the order of an export, which lets the replicas use their fast path. */
let keys: string[];

async function start(options?: ClusterOptions): Promise<void> {
  cluster = await SimulatedCluster.start({ settings: noAntiEntropy, ...options });
  const { records } = cluster.anyNode.server.parts;
  const partitionOf = (key: string): number =>
    records.place(recordKeyOf('default', Buffer.from(key))).partition;
  keys = names(40).sort();
  keys.sort((a, b) => partitionOf(a) - partitionOf(b));
}

/** Returns a record that a replica of another cluster wrote. */
function saved(key: string, value = 'saved', replica = 77): ExportedRecord {
  const dot = { replica, epoch: 1, counter: 1 };
  const body = { $case: 'value', value: { data: Buffer.from(value) } } as const;
  const versions = [{ version: { body, dot, writtenAt: { seconds: 1_700_000_000 } } }];
  return ExportedRecord.fromPartial({ key: keyOf(key), clock: { entries: [dot] }, versions });
}

async function restore(records = keys.map((key) => saved(key))): Promise<ImportResponse> {
  async function* messages(): AsyncGenerator<{ records: ExportedRecord[] }> {
    yield { records };
  }
  return (await collect(cluster.anyNode.exports.import(messages())))[0] as ImportResponse;
}

/** Returns the calls that have carried keys since the last use of this function. */
function takeCalls(): string[] {
  const kinds = ['read', 'merge', 'relay', 'readDigests', 'mergeRecords'];
  return cluster.traffic.calls
    .splice(0)
    .flatMap(({ call }) => (kinds.includes(call.$case) ? call.$case : []));
}

const allMerged = { merged: 40, contained: 0, failures: [] };

test('new keys take one call to read and one to write, and are on the disks of all replicas when the import responds', async () => {
  await start();
  expect(await restore()).toMatchObject(allMerged);
  expect(takeCalls()).toEqual(['readDigests', 'mergeRecords', 'mergeRecords']);
  await cluster.powerOff('n');
  await cluster.start('n');
  expect(await cluster.divergent(keys)).toEqual([]);

  takeCalls();
  expect(await restore()).toMatchObject({ merged: 40, contained: 40 });
  expect(takeCalls()).toEqual(['readDigests']);
});

test('the import waits for a replica that lags, but not for long', async () => {
  await start();
  const held = cluster.hold(({ to, call }) => to === 'n3' && call.$case === 'mergeRecords');
  const startMs = cluster.nowMs;
  expect(await restore()).toMatchObject(allMerged);
  expect(cluster.nowMs - startMs).toBeGreaterThanOrEqual(2_000);
  expect(cluster.nowMs - startMs).toBeLessThan(3_000);
  held.release();
  await cluster.inSync(...keys);
});

test('a key that only one replica of the quorum has is compared before anything is written', async () => {
  await start();
  const [edited = ''] = keys;
  await cluster.kill('n1');
  await restore([saved(edited, 'original')]);
  // Without its hint, n1 can't learn of the record.
  const hints = cluster.hold(({ channel }) => channel === 'background');
  await cluster.start('n1');
  const { merged, failures } = await restore();
  expect(merged).toBe(39);
  expect(failures).toMatchObject([{ index: 0, status: { message: expect.stringContaining('was edited') } }]);
  hints.release();
  expect(await cluster.get('n1', edited, at('all'))).toEqual(['original']);
});

test('deleted keys stay deleted, and a key may appear twice', async () => {
  await start();
  const [deleted = '', twice = ''] = keys;
  await restore([saved(deleted)]);
  await cluster.delete('n1', deleted, at('all'));
  const response = await restore([...keys.map((key) => saved(key)), saved(twice, 'other', 78)]);
  expect(response).toMatchObject({ merged: 41, contained: 1, failures: [] });
  expect(await cluster.get('n2', deleted)).toEqual([]);
  expect(await cluster.get('n2', twice)).toEqual(['other', 'saved']);
});

test('a replica keeps a write that arrives between the two calls', async () => {
  await start();
  const [key = ''] = keys;
  const held = cluster.hold(({ call }) => call.$case === 'readDigests');
  const merges = cluster.hold(({ call }) => call.$case === 'mergeRecords');
  const restored = restore();
  await cluster.until(() => held.hasCaught());
  held.release();
  await cluster.until(() => merges.hasCaught());
  // An overwrite would replace the imported value if its read reached the importing node.
  const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;
  await cluster.put('n2', key, 'live', { ...at('all'), causality });
  merges.release();
  expect(await restored).toMatchObject(allMerged);
  expect(await cluster.divergent(keys)).toEqual([]);
  expect(await cluster.get('n3', key, at('one'))).toEqual(['live', 'saved']);
});

test('a replica merges a key that is in its batch twice', async () => {
  await start({ nodes: 1, replication: 1 });
  await restore([saved('a', 'one'), saved('b', 'two', 78)]);
  const { batchCalls, layout } = cluster.anyNode.server.parts;
  const key = recordKeyOf('default', Buffer.from('twice'));
  const entries = ['a', 'b'].map((name) => ({ key, record: cluster.anyNode.stored(name) as Uint8Array }));
  const context = { deadlineMs: Number.POSITIVE_INFINITY, mapVersion: layout.serving };
  await cluster.wait(batchCalls.mergeRecords({ entries, sync: true }, context));
  expect(await cluster.get('n1', 'twice')).toEqual(['one', 'two']);
});

test.each(['down', 'full'] as const)('a replica that is %s stores nothing, and gets hints', async (fault) => {
  await start();
  const { process } = cluster.node('n3');
  if (fault === 'down') await cluster.kill('n3');
  else process.diskLevel = 'full';
  await cluster.advance(4_000);
  expect(await restore()).toMatchObject(allMerged);
  expect(keys.filter((key) => cluster.holders(key).includes('n3'))).toEqual([]);
  if (fault === 'down') await cluster.start('n3');
  else process.diskLevel = 'ok';
  await cluster.inSync(...keys);
});

test.each(['readDigests', 'mergeRecords'] as const)(
  'peers that do not know %s get single calls',
  async (name) => {
    await start();
    const reply = replicaError(
      ReplicaError_Kind.KIND_INVALID,
      'this node does not support this kind of call',
    );
    for (const peer of ['n2', 'n3']) {
      const link = cluster.anyNode.server.parts.peers.link(nodeId(peer));
      const send = link.call.bind(link);
      link.call = (body, timeoutMs, done, ...rest) =>
        body.$case === name ? done({ kind: 'reply', reply }) : send(body, timeoutMs, done, ...rest);
    }
    expect(await restore()).toMatchObject(allMerged);
    expect(takeCalls().filter((call) => call === 'merge')).toHaveLength(80);
    await cluster.inSync(...keys);
  },
);

test('records that were routed before a membership change reach the new replicas', async () => {
  await start({ nodes: 4, replication: 3 });
  const held = cluster.hold(({ call }) => call.$case === 'mergeRecords');
  const restored = restore();
  await cluster.until(() => held.hasCaught());
  const before = cluster.anyNode.process.mapVersion;
  const changed = cluster.change('n1', { remove: ['n4'] });
  await cluster.until(() => cluster.nodes.every(({ process }) => process.mapVersion > before));
  held.release();
  expect(await restored).toMatchObject(allMerged);
  await changed;
  for (const key of keys) expect(cluster.holders(key)).toEqual(expect.arrayContaining(['n1', 'n2', 'n3']));
});

test('watches report the imported keys', async () => {
  await start();
  const watch = await OpenWatch.synced(cluster.node('n2'), rangeOf('default'));
  await restore();
  await watch.reports(Object.fromEntries(keys.map((key) => [key, 'saved'])));
});

test('each record crosses to another region once', async () => {
  const buckets = [{ name: 'default', copies: { eu: 3, us: 3 } }];
  await start({ regions: { eu: 3, us: 3 }, roundTripMs: 80, buckets, settings: {} });
  cluster.traffic.calls.length = 0;
  expect(await restore()).toMatchObject(allMerged);
  await cluster.inSync(...keys);
  const writes = cluster.traffic.calls.flatMap(({ from, to, call }) =>
    from === 'eu1' && to.startsWith('us') && ['relay', 'mergeRecords'].includes(call.$case) ? call.$case : [],
  );
  expect(writes).toEqual(Array(40).fill('relay'));
});

test('an export for a backup omits expired keys, but not deleted ones', async () => {
  await start();
  await cluster.put('n1', 'expired', 'v', { ...ttl(1), ...at('all') });
  await cluster.put('n1', 'live', 'v', { ...ttl(600), ...at('all') });
  await cluster.put('n1', 'deleted', 'v', at('all'));
  await cluster.delete('n1', 'deleted', at('all'));
  await cluster.advance(2_000);
  const exported = async (omitExpired: boolean): Promise<string[]> => {
    const messages = await collect(cluster.anyNode.exports.export({ range: {}, omitExpired }));
    return messages.flatMap(({ records }) => records.map(({ key }) => textOf(key?.key))).sort();
  };
  expect(await exported(false)).toEqual(['deleted', 'expired', 'live']);
  expect(await exported(true)).toEqual(['deleted', 'live']);
});
