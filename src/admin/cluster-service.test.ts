/** Tests ClusterService through a real gRPC server. */

import { createChannel, createClientFactory, type Metadata } from 'nice-grpc';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { FakeAdministration, startClusterPort } from '../../test/support/fakes/fake-administration.ts';
import { failureOf } from '../../test/support/grpc/client-port.ts';
import { parseConfig } from '../config/parse-config.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { ChangeProgress } from '../gen/kindred/peer/v1/peer.ts';
import { type ClusterServiceClient, ClusterServiceDefinition } from '../gen/kindred/v1/cluster.ts';
import { ErrorReason, WriteOutcome } from '../gen/kindred/v1/types.ts';
import type { Rejection } from '../reconfiguration/core/rejection.ts';
import { EngineError } from '../storage/engine.ts';

type CallOptions = { readonly onTrailer: (trailer: Metadata) => void };

let administration: FakeAdministration;
let client: ClusterServiceClient;
let close: () => Promise<void>;

beforeEach(async () => {
  administration = new FakeAdministration();
  const port = await startClusterPort(administration);
  const channel = createChannel(port.address);
  client = createClientFactory().create(ClusterServiceDefinition, channel);
  close = async () => {
    channel.close();
    await port.close();
  };
});

afterEach(() => close());

test('PlanChange forwards every requested change and reports the data that will move', async () => {
  const { plan } = await client.planChange({
    add: ['n4'],
    replace: [{ oldId: 'n2', newId: 'n5' }],
    weights: { n1: 2 },
    zones: { n3: 'rack-b' },
    lost: ['n2'],
  });
  expect(administration.wishes).toEqual([
    {
      add: ['n4'],
      remove: [],
      replace: [['n2', 'n5']],
      weights: { n1: 2 },
      zones: { n3: 'rack-b' },
      lost: ['n2'],
    },
  ]);
  expect(plan).toMatchObject({ id: '7f3a00', mapNumber: 1, copies: 192 });
  expect(plan?.members.map(({ id }) => id)).toEqual(['n1', 'n2', 'n3', 'n4', 'n5']);
  const received = plan?.members.reduce((sum, { copiesReceived }) => sum + copiesReceived, 0);
  expect(received).toBe(plan?.copiesMoved);
  expect(plan?.notes.join()).toContain('writes stored only on n2 will be lost');
});

test('the status tracks a joining node from waiting to member', async () => {
  const stateOf = async (id: string) =>
    (await client.getClusterStatus({})).status?.members.find((member) => member.id === id);
  expect(await stateOf('n4')).toMatchObject({ state: 2, peerAddress: '127.0.0.1:7504', ownedFraction: 0 });
  expect((await client.getClusterStatus({})).status).toMatchObject({
    clusterId: 'shop-eu',
    mapNumber: 1,
    change: undefined,
  });

  const { plan } = await client.planChange({ add: ['n4'] });
  expect(await client.applyChange({ planId: plan?.id ?? '' })).toEqual({ mapNumber: 2 });
  administration.progress = new Map([
    ['n4', ChangeProgress.create({ partitions: 48, partitionsDone: 12, bytes: 9 })],
  ]);
  administration.waitsFor = ['n3 is down: start it'];
  const joining = await stateOf('n4');
  expect(joining).toMatchObject({
    state: 3,
    decides: false,
    progress: { partitions: 48, partitionsDone: 12 },
  });
  expect(joining?.ownedFraction).toBeCloseTo(0.75, 1);
  expect((await client.getClusterStatus({})).status).toMatchObject({
    mapNumber: 2,
    change: { state: 1, step: 1, mapNumber: 2 },
    waitsFor: ['n3 is down: start it'],
  });

  administration.finish();
  expect(await stateOf('n4')).toMatchObject({ state: 1 });
  expect((await client.getClusterStatus({})).status?.change).toEqual({
    buckets: [],
    state: 2,
    step: 0,
    mapNumber: 3,
    duration: { seconds: 65, nanos: 0 },
  });
});

test('AbortChange forwards the list of lost joining nodes', async () => {
  const { plan } = await client.planChange({ add: ['n4'] });
  await client.applyChange({ planId: plan?.id ?? '' });
  expect(await client.abortChange({ lost: ['n4'] })).toEqual({ mapNumber: 3 });
  expect(administration.lost).toEqual(['n4']);
  expect((await client.getClusterStatus({})).status?.change?.state).toBe(3);
});

test.each([
  [{ cause: 'request' }, 3, 3, WriteOutcome.WRITE_OUTCOME_NOT_APPLIED],
  [{ cause: 'state' }, 9, 9, WriteOutcome.WRITE_OUTCOME_NOT_APPLIED],
  [{ cause: 'unreachable' }, 14, 14, WriteOutcome.WRITE_OUTCOME_NOT_APPLIED],
  [{ cause: 'unreachable', mayFollow: true }, 14, 10, WriteOutcome.WRITE_OUTCOME_UNKNOWN],
] as const)('maps the rejection %o to its own status code', async (why, planCode, applyCode, outcome) => {
  const rejection: Rejection = { kind: 'rejected', ...why, reason: 'n9 is no member: do something else' };
  administration.rejection = rejection;
  const planned = await failureOf((options: CallOptions) => client.planChange({ add: ['n9'] }, options));
  expect([planned.code, planned.details]).toEqual([planCode, rejection.reason]);
  const applied = await failureOf((options: CallOptions) => client.applyChange({ planId: 'x' }, options));
  expect([applied.code, applied.details]).toEqual([applyCode, rejection.reason]);
  expect(applied.detail?.writeOutcome).toBe(outcome);
});

test('ApplyChange requires a plan ID', async () => {
  const failure = await failureOf((options: CallOptions) => client.applyChange({}, options));
  expect(failure).toMatchObject({ code: 3, detail: { field: 'plan_id' } });
});

test('the exported configuration is a valid configuration file', async () => {
  const { configuration } = await client.exportConfiguration({});
  const file = { name: 'exported.yaml', text: configuration };
  const { config } = parseConfig({ file, flags: [{ path: 'node', value: 'n1', name: '--node' }] });
  const { map } = administration.layout;
  expect(config.cluster).toEqual({ id: 'shop-eu', replication: 3, partitions: 64 });
  expect([config.members, config.buckets]).toEqual([map.present.members, map.present.buckets]);
});

test('creates and updates a bucket with configuration file settings', async () => {
  const settings = { ttl_ms: '1800000', conflict_policy: 'last-write-wins', read_level: 'one' };
  expect(await client.createBucket({ name: 'sessions', settings })).toEqual({ mapNumber: 2 });
  expect(administration.layout.buckets.get('sessions')).toMatchObject({
    ...{
      replication: 3,
      ttlMs: 1_800_000,
      conflictPolicy: 'last-write-wins',
      readLevel: 'one',
      siblingsMax: 100,
    },
  });
  await client.updateBucket({ name: 'sessions', settings: { ttl_ms: '', siblings_max: '50' } });
  expect(administration.layout.buckets.get('sessions')).toMatchObject({
    ...{ ttlMs: undefined, siblingsMax: 50, conflictPolicy: 'last-write-wins', readLevel: 'one' },
  });
});

test.each([
  [{ name: 'sessions', settings: { ttl: '1' } }, 3, 'settings: ttl: no such field; valid fields: name'],
  [
    { name: 'sessions', settings: { siblings_max: '5' } },
    3,
    'siblings_max: is 5, less than siblings_warn 25',
  ],
  [
    { name: 'sessions', settings: { replication: '4' } },
    9,
    'a replication factor of 4 requires at least 4 members, but the cluster has 3',
  ],
  [{ name: 'Sessions', settings: {} }, 3, /^name: .* 1 to 64 lowercase/],
  [{ name: 'default', settings: {} }, 9, 'bucket default already exists'],
])('rejects the new bucket %j', async (request, code, message) => {
  const failure = await failureOf((options: CallOptions) => client.createBucket(request, options));
  expect([failure.code, failure.details]).toEqual([code, expect.stringMatching(message)]);
});

test('a cluster with 1,000 buckets rejects another one, and can still update its buckets', async () => {
  const { layout } = administration;
  const { present, number } = layout.map;
  const first = present.buckets[0] as Bucket;
  const more = Array.from({ length: 1_000 - present.buckets.length }, (_, at) => ({
    ...first,
    name: `z${at}`,
  }));
  layout.adopt({
    ...layout.map,
    number: number + 1,
    present: { ...present, buckets: [...present.buckets, ...more] },
  });
  const failure = await failureOf((options: CallOptions) => client.createBucket({ name: 'more' }, options));
  expect([failure.code, failure.details]).toEqual([9, expect.stringContaining('the limit is 1,000')]);
  await client.updateBucket({ name: 'z1', settings: { ttl_ms: '5000' } });
  expect(layout.buckets.get('z1')?.ttlMs).toBe(5_000);
});

test.each(['x', ' ', '€', '😀'])('a very long error made of %j reaches the client', async (character) => {
  administration.rejection = {
    kind: 'rejected',
    cause: 'state',
    reason: `problem ${character.repeat(100_000)} advice`,
  };
  const failure = await failureOf((options: CallOptions) => client.applyChange({ planId: 'x' }, options));
  expect(failure).toMatchObject({
    code: 9,
    detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
  });
  expect(failure.details).toMatch(/^problem [^\ufffd]+ \[\.\.\.\] [^\ufffd]+ advice$/);
  expect(encodeURI(failure.details).length).toBeLessThanOrEqual(2_400);
});

test('concurrent updates of different bucket settings both take effect', async () => {
  const updateBucket = administration.updateBucket.bind(administration);
  administration.updateBucket = async (name, settings) => {
    await updateBucket(name, { ttlMs: 5_000 });
    return await updateBucket(name, settings);
  };
  await client.updateBucket({ name: 'default', settings: { siblings_max: '50' } });
  expect(administration.layout.buckets.get('default')).toMatchObject({ ttlMs: 5_000, siblingsMax: 50 });
});

test('rejects changes to immutable bucket settings', async () => {
  const request = { name: 'default', settings: { conflict_policy: 'last-write-wins' } };
  const failure = await failureOf((options: CallOptions) => client.updateBucket(request, options));
  expect(failure).toMatchObject({
    code: 3,
    details: expect.stringContaining('conflict_policy cannot be changed'),
  });
});

test('a new replication factor starts a change and is limited by the frame size', async () => {
  const update = (settings: Readonly<Record<string, string>>) =>
    client.updateBucket({ name: 'default', settings });
  expect(await update({ replication: '3', siblings_max: '50' })).toEqual({ mapNumber: 2, isCopied: false });
  expect(await update({ replication: '1' })).toEqual({ mapNumber: 3, isCopied: true });
  const { status } = await client.getClusterStatus({});
  expect(status?.change).toMatchObject({
    step: 1,
    buckets: [{ name: 'default', copiesBefore: 3, copiesAfter: 1 }],
  });
  expect(JSON.parse((await client.exportConfiguration({})).configuration).buckets[0].replication).toBe(3);
  const wrong = (settings: Readonly<Record<string, string>>) =>
    failureOf((options: CallOptions) => client.updateBucket({ name: 'default', settings }, options));
  expect(await wrong({ replication: '5' })).toMatchObject({ code: 9 });
  expect(await wrong({ replication: 'many' })).toMatchObject({ code: 3 });
  // The level would be invalid for the new replication factor.
  expect(await wrong({ replication: '1', read_level: 'two' })).toMatchObject({ code: 3 });
});

test('a disk failure during a change reports an unknown outcome, not an internal error', async () => {
  administration.apply = () => Promise.reject(new EngineError('io-error', 'writing failed'));
  const failed = await failureOf((options: CallOptions) => client.applyChange({ planId: '7f3a00' }, options));
  expect(failed?.detail).toMatchObject({
    reason: ErrorReason.ERROR_REASON_STORAGE_FAILED,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN,
  });
});
