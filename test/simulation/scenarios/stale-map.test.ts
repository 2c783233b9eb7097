/** A node that may have missed a cluster map sends clients elsewhere, instead of denying what that map has. */

import { status } from '@grpc/grpc-js';
import { expect, test, vi } from 'vitest';
import type { AccessChange } from '../../../src/access/core/change-access.ts';
import { newToken } from '../../../src/cli/new-token.ts';
import type { ItemStatus } from '../../../src/gen/kindred/v1/types.ts';
import { at, collect, increment, keyOf } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';
import type { SimulatedNode } from './harness/simulated-node.ts';

async function* once<Message>(message: Message): AsyncIterable<Message> {
  yield message;
}

/** Returns the status code that each kind of request gets for a bucket. */
async function codesOf(node: SimulatedNode, bucket: string): Promise<Record<string, string | undefined>> {
  const { keyValue, admin, exports } = node;
  const key = keyOf(`${bucket}:k`);
  const range = { bucket };
  const mutations = [{ op: { $case: 'put', value: { key, value: {} } } } as const];
  const calls: Record<string, () => Promise<ItemStatus | undefined | object>> = {
    get: () => keyValue.get({ key }),
    put: () => keyValue.put({ key, value: {} }),
    update: () => keyValue.update({ key, changes: increment() }),
    batchGet: async () => (await collect(keyValue.batchGet({ keys: [key] })))[0]?.status,
    pipeline: async () =>
      (
        await collect(
          keyValue.pipeline(once({ operations: [{ op: { $case: 'get', value: { key } } } as const] })),
        )
      )[0]?.results[0]?.status,
    transact: () => keyValue.transact({ mutations }),
    transactGet: () => keyValue.transactGet({ keys: [key] }),
    scan: () => collect(keyValue.scan({ range })),
    watch: () => collect(node.watches.watch({ target: { $case: 'key', value: key } })),
    export: () => collect(exports.export({ range })),
    import: async () => (await collect(exports.import(once({ records: [{ key }] }))))[0]?.failures[0]?.status,
    rewind: () => exports.rewind({ record: { key } }),
    startDelete: () => node.operations.startDelete({ range }),
    locate: () => node.topology.locate({ key }),
    getBucket: () => node.buckets.getBucket({ name: bucket }),
    updateBucket: () => admin.updateBucket({ name: bucket, settings: { siblings_warn: '5' } }),
    deleteBucket: () => admin.deleteBucket({ name: bucket }),
  };
  const codes: Record<string, string | undefined> = {};
  for (const [name, call] of Object.entries(calls)) {
    const { code = status.OK } = ((await call().catch((error) => error)) ?? {}) as { readonly code?: status };
    codes[name] = status[code];
  }
  return codes;
}

function expectAll(codes: Record<string, string | undefined>, code: string, except = {}): void {
  expect(codes).toEqual({ ...Object.fromEntries(Object.keys(codes).map((name) => [name, code])), ...except });
}

test('a node that is cut off denies no bucket, while the majority promptly reports a missing one', async () => {
  const cluster = await SimulatedCluster.start();
  const { admin } = cluster.node('n1');
  await admin.createBucket({ name: 'first' });
  await cluster.cut('n3');
  await admin.createBucket({ name: 'orders' });
  const begunMs = cluster.nowMs;
  expectAll(await codesOf(cluster.node('n3'), 'orders'), 'UNAVAILABLE');
  expectAll(await codesOf(cluster.node('n1'), 'missing'), 'NOT_FOUND', { deleteBucket: 'INVALID_ARGUMENT' });
  expect(cluster.nowMs - begunMs).toBeLessThan(500);
});

test('a node with a new disk denies no bucket before it has the map', { tags: 'slow' }, async () => {
  const cluster = await SimulatedCluster.start();
  const n3 = cluster.node('n3');
  await cluster.node('n1').admin.createBucket({ name: 'orders' });
  await cluster.put('n1', 'orders:k', 'paid', at('all'));
  await cluster.wipe('n3');
  cluster.separate(['n3'], ['n1', 'n2']);
  n3.start();
  await cluster.advance(10_000);
  expectAll(await codesOf(n3, 'orders'), 'UNAVAILABLE');
  await expect(n3.buckets.listBuckets({})).rejects.toThrow('UNAVAILABLE');

  cluster.reconnect();
  const errors = new Set<status>();
  const read = () => cluster.get('n3', 'orders:k').catch(({ code }) => void errors.add(code));
  while ((await read()) === undefined) await cluster.advance(1);
  // Once it has the map, its empty store can't complete a quorum with the first peer that it reaches.
  errors.delete(status.ABORTED);
  expect([...errors]).toEqual([status.UNAVAILABLE]);
  expect(await read()).toEqual(['paid']);
});

test('a node that seems to be connected asks the others before it denies a bucket', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start();
  const { admin } = cluster.node('n1');
  await admin.createBucket({ name: 'first' });
  const held = cluster.hold(
    ({ call, from, to }) => call.$case === 'tellMap' && (from === 'n3' || to === 'n3'),
  );
  await admin.createBucket({ name: 'orders' });
  await expect(cluster.get('n3', 'orders:k')).rejects.toThrow('UNAVAILABLE');
  held.release();
  expect(await cluster.eventually(() => cluster.get('n3', 'orders:k'))).toEqual([]);
});

test('a node that missed a policy neither rejects its tokens permanently nor serves callers without one', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start();
  const [first, second] = [newToken(), newToken()];
  const change = (...changes: readonly AccessChange[]) =>
    cluster.wait(partsOf('n1').reconfiguration.administration.changeAccess(changes, () => true));
  const partsOf = (id: string) => cluster.node(id).server.parts;
  const tokenOf = ({ id, hash }: typeof first) =>
    ({
      kind: 'token',
      token: { id, identity: 'ann', hash: Buffer.from(hash).toString('hex'), createdAt: 0 },
    }) as const;
  const objectionAt = (id: string, token: string) =>
    partsOf(id)
      .access.control.rightsOf({
        authorization: `Bearer ${token}`,
        certificate: undefined,
        address: '10.0.0.1',
      })
      .objection()?.kind;
  await cluster.put('n1', 'secret', 'v', at('all'));
  await change(
    { kind: 'identity', identity: { name: 'ann', roles: ['admin'], certificates: [] } },
    tokenOf(first),
    { kind: 'mode', mode: 'enforce' },
  );

  cluster.node('n3').process.suspend();
  await change(tokenOf(second));
  await cluster.advance(5_000);
  expect([objectionAt('n3', first.text), objectionAt('n3', second.text)]).toEqual([undefined, 'stale-map']);
  expect([objectionAt('n1', second.text), objectionAt('n1', newToken().text)]).toEqual([
    undefined,
    'unauthenticated',
  ]);
  cluster.node('n3').process.resume();

  const n3 = cluster.node('n3');
  n3.kill();
  await cluster.advance(100);
  n3.disk.wipe();
  cluster.separate(['n3'], ['n1', 'n2']);
  n3.start();
  await cluster.advance(10_000);
  await expect(cluster.put('n3', 'secret', 'w', at('one'))).rejects.toThrow('UNAVAILABLE');
  cluster.hold(({ call }) => call.$case === 'tellMap');
  cluster.reconnect();
  await cluster.eventually(() => expect(cluster.get('n3', 'secret')).rejects.toThrow('UNAUTHENTICATED'));
});

test('a node that has been cut off for a day grants no access to keys, until it is back', async () => {
  const cluster = await SimulatedCluster.start();
  const { parts } = cluster.node('n3').server;
  const identity = { name: 'anonymous', roles: ['admin'], certificates: [] };
  const changes = [
    { kind: 'identity', identity },
    { kind: 'mode', mode: 'enforce' },
  ] as const;
  await cluster.wait(parts.reconfiguration.administration.changeAccess(changes, () => true));
  const rights = parts.access.control.rightsOf({
    authorization: undefined,
    certificate: undefined,
    address: '',
  });
  const rejectionsAfter = (hours: number) => {
    const { clock } = parts.env;
    const later = vi.spyOn(clock, 'monotonicMs').mockReturnValue(clock.monotonicMs() + hours * 3_600_000);
    const kinds = (['read', 'administer'] as const).map(
      (verb) => rights.rejection(verb, { kind: 'cluster' })?.kind,
    );
    later.mockRestore();
    return kinds;
  };
  expect(rejectionsAfter(25)).toEqual([undefined, undefined]);
  await cluster.cut('n3');
  expect(rejectionsAfter(23)).toEqual([undefined, undefined]);
  expect(rejectionsAfter(25)).toEqual(['stale-map', undefined]);
  cluster.reconnect();
  await cluster.settled();
  expect(rejectionsAfter(25)).toEqual([undefined, undefined]);
});
