import { expect, test } from 'vitest';
import {
  bucket,
  CoordinatedCluster,
  recordKey,
  recordOf,
  timeoutMs,
} from '../../test/support/clusters/coordinated-cluster.ts';
import { nodeId } from '../core/identity.ts';

test('fails before sending anything if too few replicas are up', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.down.add(nodeId('b')).add(nodeId('c'));
  const expected = { kind: 'not-enough-replicas', required: 2, alive: 1 };
  expect(await cluster.end(cluster.write('quorum'))).toEqual(expected);
  expect(await cluster.end(cluster.read('quorum'))).toEqual(expected);
  expect(cluster.replicas.flatMap(({ calls }) => calls)).toEqual([]);
});

test('works with replication factors 1 and 2', async () => {
  const alone = new CoordinatedCluster('a');
  alone.of('a').record = recordOf(5);
  expect(await alone.end(alone.read('quorum'))).toMatchObject({ record: recordOf(5) });
  expect(await alone.end(alone.write('all'))).toMatchObject({ report: { acked: 1 } });
  // The bucket had a higher replication factor when the write arrived.
  expect(await alone.end(alone.write('two'))).toMatchObject({ report: { acked: 1 } });
  expect(await alone.end(alone.read('any'))).toMatchObject({ kind: 'invalid' });
  alone.of('a').reading = 'record-corrupt';
  expect(await alone.end(alone.read('one'))).toMatchObject({ kind: 'replica-failure', answered: 0 });

  const pair = new CoordinatedCluster('ab');
  pair.of('b').record = recordOf(5);
  expect(await pair.end(pair.read('quorum'))).toMatchObject({ record: recordOf(5), report: { answered: 2 } });
  expect(pair.of('a').record).toEqual(recordOf(5));
  const strength = { kind: 'replicas', count: 2 } as const;
  expect(await pair.end(pair.write('one', { strength }))).toMatchObject({
    report: { acked: 2, achieved: strength },
  });
});

test('inspects every replica, including those that are down', async () => {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').record = recordOf(5);
  cluster.of('c').reading = 'not-sent';
  cluster.down.add(nodeId('c'));
  const views = await cluster.coordinator.inspect(recordKey, bucket, timeoutMs);
  expect(views.map(({ node, response }) => `${node} ${response.kind}`)).toEqual([
    'a absent',
    'b found',
    'c unreachable',
  ]);
});
