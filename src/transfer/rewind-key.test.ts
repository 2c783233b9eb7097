// @module-tag gate

/** A caller chooses the record and the time of a rewind, but they give it no more power than ordinary writes do. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalNodes, startLocalNodes } from '../../test/support/clusters/local-nodes.ts';
import { ByteWriter } from '../core/binary.ts';
import { allWrites, type Dot } from '../core/causality/clocks.ts';
import { StateWriter } from '../core/crdt/state-codec.ts';
import { encodeState, updateState } from '../core/crdt/typed-state.ts';
import { replicaId } from '../core/identity.ts';
import type { DeepPartial, RewindRequest } from '../gen/kindred/v1/export.ts';
import type { MergedValue } from '../gen/kindred/v1/types.ts';
import { exportedVersions } from './exported-record.ts';

let cluster: LocalNodes;

beforeAll(async () => {
  const limits = { record_bytes_max: 8_192 };
  const buckets = [{ name: 'default', value_bytes_max: 1_024 }];
  cluster = await startLocalNodes(1, { cluster: { partitions: 8 }, limits, buckets });
});

afterAll(() => cluster.stop());

const dotOf = (counter: number): Dot => ({ replica: replicaId(7), epoch: 1, counter });

/** Returns a map with one counter for each name. */
function counters(
  names: readonly string[],
  dot: Dot,
  expiresAt?: number,
): ReturnType<typeof exportedVersions> {
  const changes = names.map((name) => ({ path: [Buffer.from(name)], type: 'count', change: 1n }) as const);
  const update = { changes, expiresAt, setsExpiry: true, requestId: undefined, fingerprint: 0 };
  const state = updateState(undefined, update, { dot, writtenAt: 1, hasSeen: () => true }, 1);
  const clock = [dot.counter === 1 ? dot : dotOf(allWrites)];
  return exportedVersions({ clock, versions: [], state });
}

async function rewind(name: string, request: DeepPartial<RewindRequest>): Promise<unknown> {
  const { keyValue, exports } = cluster.node('n1').clients;
  const key = { key: Buffer.from(name) };
  const { context } = await keyValue.get({ key });
  return await exports.rewind({ ...request, record: { ...request.record, key }, context });
}

test('a saved CRDT cannot name a write that a context could not', async () => {
  const record = counters(['a'], dotOf(2 ** 48 + 1));
  await expect(rewind('forged', { record })).rejects.toThrow('counter is too large');
  await expect(rewind('compacted', { record: counters(['a'], dotOf(5)) })).resolves.toEqual({});
});

test('the time of a rewind must fit in a context', async () => {
  await expect(rewind('late', { time: { seconds: 2 ** 33 } })).rejects.toThrow(
    'between the years 1970 and 2112',
  );
});

test('the history of a deletion counts toward the size limit of a record', async () => {
  const names = Array.from({ length: 90 }, (_, number) => `${number}`.padEnd(200, 'x'));
  await expect(rewind('padded', { record: counters(names, dotOf(1), 2) })).rejects.toThrow(
    'record size limit',
  );
  await expect(rewind('small', { record: counters(['a'], dotOf(1), 2) })).resolves.toEqual({});
});

type Saved = NonNullable<DeepPartial<RewindRequest>['record']>;

function recordOf(value: DeepPartial<MergedValue>): Saved {
  const version = { dot: dotOf(1), body: { $case: 'merged', value } } as const;
  return { clock: { entries: [dotOf(1)] }, versions: [{ version }] };
}

/** Returns a record whose `merge_state` has one field with this path. */
function stateOf(path: readonly Uint8Array[]): Saved {
  const update = {
    changes: [{ path, type: 'flag', change: true }],
    expiresAt: undefined,
    setsExpiry: true,
    requestId: undefined,
    fingerprint: 0,
  } as const;
  const state = updateState(undefined, update, { dot: dotOf(1), writtenAt: 1, hasSeen: () => true }, 1);
  const writer = new ByteWriter(2 ** 20);
  encodeState(state, new StateWriter(writer, [dotOf(1)]));
  return {
    clock: { entries: [dotOf(1)] },
    versions: [{ mergeState: writer.bytes.subarray(0, writer.length) }],
  };
}

const deep = Array.from({ length: 9 }).reduce<DeepPartial<MergedValue>>(
  (inner) => ({ fields: { a: inner } }),
  {},
);

// Building any of the first three records would fail with another error, because their items are invalid.
test.for<[string, Saved, string]>([
  ['members', recordOf({ set: { members: Array(1_000).fill(Buffer.alloc(0)) } }), 'members_max'],
  ['versions', { versions: Array(2_001).fill({}) }, 'has 2,001 items'],
  ['attempts', { versions: Array(33).fill({ requestId: Buffer.alloc(16) }) }, 'with one request ID'],
  ['nested maps', recordOf(deep), 'exceeds 8 names'],
  ['names in a state', stateOf(Array(9).fill(Buffer.from('a'))), 'more than 8 names'],
  ['items in a state', stateOf(Array(500_001).fill(Buffer.alloc(0))), 'too many fields'],
])('a record with too many %s is rejected before it is built', async ([, record, problem]) => {
  await expect(rewind('counted', { record })).rejects.toThrow(problem);
});
