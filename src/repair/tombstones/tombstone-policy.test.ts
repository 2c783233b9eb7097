import { crc32 } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { encodeRecord } from '../../core/causality/record-codec.ts';
import { nextReplicaId, nodeId, partitionId, replicaId } from '../../core/identity.ts';
import { type HintedPlace, TombstonePolicy, type TombstonePolicyDependencies } from './tombstone-policy.ts';

const [self, replica, stranger] = [1, 2, 3];
const place: HintedPlace = {
  recordKey: Uint8Array.of(1),
  partition: partitionId(0),
  bucket: { replication: 2, conflictPolicy: 'siblings' },
};
const lastWriteWins: HintedPlace = {
  ...place,
  bucket: { ...place.bucket, conflictPolicy: 'last-write-wins' },
};

/** A policy on node `a`. The test may keep changing `layout`. */
function policyWith(
  dependencies: { readonly exchanges?: object; readonly [name: string]: unknown },
  layout: object = {},
): TombstonePolicy {
  const defaults = {
    self: { id: nodeId('a') },
    map: {},
    buckets: new Map(),
    partitions: 1,
    hash64: () => ({ high: 0, low: 0 }),
    placementFor: () => ({ replicas: () => [nodeId('a'), nodeId('b')] }),
  };
  const all = {
    layout: Object.setPrototypeOf(layout, defaults),
    identity: { replicaId: self },
    strandedWrites: { mayPrecede: () => false },
    clock: { now: 1e12 },
    clusterMicros: () => 1e12,
    runningMs: () => 0,
    ...dependencies,
    exchanges: Object.setPrototypeOf(dependencies.exchanges ?? {}, {
      ownersSinceMs: 0,
      bucketsSinceMs: new Map(),
    }),
  };
  return new TombstonePolicy(all as unknown as TombstonePolicyDependencies, 1_000);
}

/** The replicas are `a` with store 1 and `b` with store 2. Store 3 belongs to another member. */
const check = policyWith(
  {
    exchanges: {
      isElsewhere: (id: number, replicas: readonly string[]) => id === stranger && replicas.join() === 'b',
    },
  },
  { map: { settled: [{ store: stranger, newest: 2 }] } },
);

const writtenAt = 5_000;
const collected = { mark: 1, diedMicros: writtenAt - 1 };
const collectedLater = { mark: 1, diedMicros: writtenAt };

/** Returns a record with one version per store, each of which has seen one write of this node. */
function recordOf(...stores: readonly number[]): Uint8Array {
  return recordUnder(3, ...stores);
}

function recordUnder(epoch: number, ...stores: readonly number[]): Uint8Array {
  const dots = stores.map((id) => ({ replica: replicaId(id), epoch, counter: 1 }));
  const seen = { replica: replicaId(self), epoch: 1, counter: 1 };
  const versions = dots.map((dot) => ({
    dot,
    clock: [seen],
    value: Uint8Array.of(7),
    writtenAt,
    expiresAt: undefined,
    requestId: undefined,
  }));
  return encodeRecord({ clock: [seen, ...dots], versions }, crc32);
}

function deletionBy(id: number): Uint8Array {
  const dot = { replica: replicaId(id), epoch: 1, counter: 1 };
  const version = {
    dot,
    clock: [],
    value: undefined,
    writtenAt,
    expiresAt: undefined,
    requestId: undefined,
  };
  return encodeRecord({ clock: [dot], versions: [version] }, crc32);
}

test('accepts a late hint only if it is newer than all collected tombstones and clock skew cannot matter', () => {
  expect(check.outlives(place, recordOf(stranger), collected)).toBe(true);
  expect(check.outlives(place, recordOf(stranger), collectedLater)).toBe(false);
  // This store was once a replica, so tombstones for its writes may have been collected.
  expect(check.outlives(place, recordUnder(2, stranger), collected)).toBe(false);
  for (const made of [[self], [replica], [replica, stranger]]) {
    expect(check.outlives(place, recordOf(...made), collected)).toBe(false);
    expect(check.outlives(lastWriteWins, recordOf(...made), collected)).toBe(true);
    expect(check.outlives(lastWriteWins, recordOf(...made), collectedLater)).toBe(false);
  }
});

test('collects a local deletion under any of the IDs of this store, even before all handshakes', () => {
  const compared = {
    confirmedBeforeMs: 1e9,
    collectableBeforeMs: 1e9,
    deletableBeforeMs: 1e9,
    collectedMark: 1,
  };
  const map = { settled: [] as object[] };
  const alone = policyWith(
    {
      exchanges: { of: () => compared, mayBeElsewhere: () => true },
      index: { arrivalOf: () => ({ arrivedAtMs: 1 }) },
      runningMs: () => 1e9,
    },
    { map },
  );
  expect(alone.stateOf(place, deletionBy(self)).kind).toBe('deletable');
  expect(alone.stateOf(place, deletionBy(nextReplicaId(self))).kind).toBe('deletable');
  expect(alone.stateOf(place, deletionBy(stranger)).kind).toBe('waiting');
  // That store was a replica when it wrote the deletion, or has replayed its hints since.
  map.settled = [{ store: stranger, newest: 1 }];
  expect(alone.stateOf(place, deletionBy(stranger)).kind).toBe('deletable');
});

test('a tombstone is overdue only until all other replicas have synced', () => {
  const arrivedAtMs = 5_000;
  let confirmedBeforeMs: number | undefined;
  const waiting = policyWith({
    // Collection relies on an earlier exchange, which says nothing about later records.
    exchanges: {
      of: () => ({ confirmedBeforeMs, collectableBeforeMs: 1, deletableBeforeMs: 1, collectedMark: 1 }),
      mayBeElsewhere: () => false,
    },
    index: { arrivalOf: () => ({ arrivedAtMs }) },
    runningMs: () => arrivedAtMs + 2_001,
  });
  const stateAfter = (comparedMs: number | undefined): unknown => {
    confirmedBeforeMs = comparedMs;
    return waiting.stateOf(place, deletionBy(self));
  };
  expect(stateAfter(undefined)).toEqual({ kind: 'waiting', overdue: true });
  expect(stateAfter(arrivedAtMs)).toEqual({ kind: 'waiting', overdue: true });
  expect(stateAfter(arrivedAtMs + 1)).toEqual({ kind: 'waiting', overdue: false });
});

test('nothing is aged or collectable during a membership change, and a new map resets the overdue timer', () => {
  let compared: number | undefined = 90_000;
  const nowMs = 100_000;
  const buckets = new Map([['default', { replication: 2 }]]);
  const layout = { buckets, step: undefined as string | undefined };
  const exchanges = {
    of: () => ({
      confirmedBeforeMs: compared,
      collectableBeforeMs: compared,
      deletableBeforeMs: compared,
      collectedMark: 1,
    }),
    mayBeElsewhere: () => false,
    ownersSinceMs: 0,
    bucketsSinceMs: new Map<string, number>(),
  };
  const changing = policyWith(
    { exchanges, index: { arrivalOf: () => ({ arrivedAtMs: 1 }) }, runningMs: () => nowMs },
    layout,
  );
  const recordKey = new TextEncoder().encode('default\0key');
  const says = (): readonly unknown[] => [
    changing.isAged(recordKey, deletionBy(self)),
    changing.isCollectable(place, deletionBy(self)),
    changing.stateOf(place, deletionBy(self)).kind,
  ];
  expect(says()).toEqual([true, true, 'deletable']);
  layout.step = 'joint';
  expect(says()).toEqual([false, false, 'waiting']);
  layout.step = undefined;
  expect(says()).toEqual([true, true, 'deletable']);

  // No exchange covered the leftover records of a deleted bucket until the bucket was recreated.
  const left = { ...place, recordKey: new TextEncoder().encode('again\0key') };
  buckets.set('again', { replication: 2 });
  exchanges.bucketsSinceMs.set('again', nowMs);
  expect(changing.stateOf(left, deletionBy(self)).kind).toBe('waiting');
  expect(says()).toEqual([true, true, 'deletable']);

  compared = undefined;
  expect(changing.stateOf(place, deletionBy(self))).toEqual({ kind: 'waiting', overdue: true });
  exchanges.ownersSinceMs = nowMs;
  expect(changing.stateOf(place, deletionBy(self))).toEqual({ kind: 'waiting', overdue: false });
});

test('does not recheck all pending tombstones on every write when the disk is slow', () => {
  let lookups = 0;
  const busy = policyWith({
    index: { put: async () => undefined },
    runningMs: () => 0,
    replica: {
      isPending: () => {
        lookups++;
        return true;
      },
    },
  });
  const count = 10_000;
  const deletion = deletionBy(self);
  for (let i = 0; i < count; i++)
    busy.changed(
      { recordKey: new TextEncoder().encode(`default\0${i}`), partition: place.partition },
      undefined,
      deletion,
    );
  expect(lookups).toBeLessThan(2 * count);
});

describe('a value with a TTL of 60 s that was written while the hybrid clock was ahead', () => {
  const aheadMicros = 1e12;
  const dot = { replica: replicaId(self), epoch: 1, counter: 1 };
  const version = {
    dot,
    clock: [],
    value: Uint8Array.of(7),
    writtenAt: aheadMicros,
    expiresAt: 60e6,
    requestId: undefined,
  };
  const record = encodeRecord({ clock: [dot], versions: [version] }, crc32);

  /** Returns a function that sets the running time and the wall clock, and returns the policy. */
  function holding(): (runningMs: number, wallMs?: number) => TombstonePolicy {
    let now = { runningMs: 1, wallMs: 1 };
    const compared = { confirmedBeforeMs: 2, collectableBeforeMs: 2, deletableBeforeMs: 2, collectedMark: 1 };
    const policy = policyWith({
      exchanges: { of: () => compared },
      index: { arrivalOf: () => ({ arrivedAtMs: 1 }) },
      runningMs: () => now.runningMs,
      clusterMicros: () => now.wallMs * 1_000,
    });
    return (runningMs, wallMs = runningMs) => {
      now = { runningMs, wallMs };
      return policy;
    };
  }

  test('is kept until a grace period after it expires', () => {
    const at = holding();
    expect(at(59_000).isCollectable(place, record)).toBe(false);
    expect(at(61_000).stateOf(place, record).kind).toBe('waiting');
    expect(at(61_001).stateOf(place, record).kind).toBe('deletable');
  });

  test('survives another forward step, unless the step outlasts the grace period', () => {
    const at = holding();
    for (const ms of [5_000, 5_999]) expect(at(ms, ms + 1e6).stateOf(place, record).kind).toBe('waiting');
    expect(at(6_000, 6_000 + 1e6).stateOf(place, record).kind).toBe('deletable');
  });

  test('still blocks late hints for the values that it replaced after it is collected', () => {
    const policy = holding()(70_000);
    const state = policy.stateOf(place, record);
    const replaced = { ...version, writtenAt: aheadMicros - 1, expiresAt: undefined };
    const hint = encodeRecord({ clock: [dot], versions: [replaced] }, crc32);
    if (state.kind !== 'deletable') throw new Error(`the record is ${state.kind}`);
    expect(policy.outlives(lastWriteWins, hint, state.collected)).toBe(false);
  });
});
