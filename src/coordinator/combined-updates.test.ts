import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { CoordinatedCluster, queued, recordOf } from '../../test/support/clusters/coordinated-cluster.ts';
import { contextOf, type VersionedRecord } from '../core/causality/record.ts';
import { encodeRecord } from '../core/causality/record-codec.ts';
import { decide } from '../core/causality/write-decision.ts';
import type { UpdateIntent } from '../core/causality/write-intent.ts';
import type { ConsistencyLevel, Strength } from '../core/consistency-level.ts';
import { type Change, valuesOf } from '../core/crdt/fields.ts';
import { replicaId } from '../core/identity.ts';
import { EngineError } from '../storage/engine.ts';
import type { WriteOperation, WriteResult } from './operation.ts';

/** A cluster whose node `a` stores one key on a disk that the test controls. */
class SlowCounter extends CoordinatedCluster {
  record: VersionedRecord | undefined;
  /** One entry per record write. */
  readonly disk: PromiseWithResolvers<void>[] = [];
  #time = 0;

  constructor(replicas = 'abc') {
    super(replicas);
    this.coordinate = (key, intent) => {
      const decision = decide(this.record, intent, {
        bucket: key.bucket,
        own: { replica: replicaId(1), epochFloor: 0, nextEpoch: () => 1 },
        nowMicros: 1,
        membersMax: 3,
        tick: (after) => {
          this.#time = Math.max(this.#time, after) + 1;
          return this.#time;
        },
      });
      if (decision.kind === 'rejected')
        return queued({ kind: 'rejected', why: decision.why, record: this.record });
      const bytes = encodeRecord(decision.record, crc32);
      this.record = decision.record;
      const disk = Promise.withResolvers<void>();
      this.disk.push(disk);
      return queued(
        { ...decision, kind: 'written', bytes, replayed: decision.kind === 'replayed' },
        disk.promise,
      );
    };
  }

  update(changes: readonly Change[], more: Partial<WriteOperation> = {}, intent: Partial<UpdateIntent> = {}) {
    const running = this.write('quorum', {
      intent: {
        kind: 'update',
        changes,
        context: undefined,
        expiresAt: undefined,
        setsExpiry: false,
        requestId: undefined,
        fingerprint: 0,
        isRetry: false,
        ...intent,
      },
      ...more,
    });
    // Some updates fail before the test awaits them.
    running.catch(() => undefined);
    return running;
  }

  /** Waits until the record has been queued for the disk this often. */
  written(count: number) {
    return expect.poll(() => this.disk.length, { interval: 1 }).toBe(count);
  }

  add(amount = 1n, ...more: [Partial<WriteOperation>?, Partial<UpdateIntent>?]) {
    return this.update([{ path: [], type: 'count', change: amount }], ...more);
  }
}

function countOf(result: unknown): unknown {
  return valuesOf((result as Extract<WriteResult, { kind: 'written' }>).state?.fields ?? [])[0]?.value;
}

test('updates that arrive while the disk is busy share one write, and each returns its own count', async () => {
  const cluster = new SlowCounter();
  const first = cluster.add();
  const others = Array.from({ length: 20 }, () => cluster.add());
  await cluster.written(1);
  cluster.disk[0]?.resolve();
  expect(countOf(await cluster.end(first))).toBe(1n);
  await cluster.written(2);
  cluster.disk[1]?.resolve();
  const responses = (await cluster.end(Promise.all(others))) as readonly WriteResult[];
  expect(responses.map(countOf)).toEqual(others.map((_, index) => BigInt(index + 2)));
  expect(responses.map((response) => response.kind === 'written' && response.dot.counter)).toEqual(
    others.map((_, index) => index + 2),
  );
  expect(cluster.of('b').calls.filter((call) => call !== 'read')).toEqual([
    'digest',
    'merge',
    'digest',
    'merge',
  ]);
  // No state is kept for an idle key.
  const last = cluster.add();
  await cluster.written(3);
  cluster.disk[2]?.resolve();
  expect(countOf(await cluster.end(last))).toBe(22n);
  // The updates share three timers: two for deadlines, and one for checking the disk.
  expect(cluster.env.timersPending).toBeLessThanOrEqual(3);
});

test('a full batch starts without waiting for the disk', async () => {
  const cluster = new SlowCounter();
  for (let count = 0; count < 33; count++) cluster.add();
  await cluster.written(2);
  expect(cluster.record?.clock[0]?.counter).toBe(33);
});

test('queued updates are not starved by a stream of other writes', async () => {
  const cluster = new SlowCounter();
  cluster.add();
  const waits = cluster.add();
  // A touch is applied immediately and is never batched.
  cluster.update([]);
  await cluster.written(2);
  cluster.disk[0]?.resolve();
  await cluster.written(3);
  cluster.disk[2]?.resolve();
  expect(countOf(await cluster.end(waits))).toBe(2n);
});

const inEu = (level: ConsistencyLevel): Strength => ({ kind: 'level', level, region: 'eu' });

test.each<[string, Strength, Partial<UpdateIntent>]>([
  ['at QUORUM', inEu('quorum'), {}],
  ['from a region without copies', { ...inEu('local-quorum'), region: 'ap' }, {}],
  ['whose context is missing', inEu('local-quorum'), { context: contextOf(recordOf(5)) }],
])('local updates do not queue behind an update %s that waits for another region', async (...row) => {
  const [, strength, intent] = row;
  const cluster = new SlowCounter('abxy');
  cluster.layout.region = 'eu';
  cluster.layout.regionOf = (node) => (node < 'x' ? 'eu' : 'us');
  for (const name of 'xy') cluster.of(name).reading = 'silent';
  cluster.add(100n, { strength }, intent);
  const local = [1, 2, 3].map(() => cluster.add(1n, { strength: inEu('local-quorum') }));
  await cluster.written(1);
  cluster.disk[0]?.resolve();
  // They still share a write with each other.
  await cluster.written(2);
  cluster.disk[1]?.resolve();
  expect((await Promise.all(local)).map(countOf)).toEqual([1n, 2n, 3n]);
});

test('an invalid update fails without affecting its batch', async () => {
  const cluster = new SlowCounter();
  const members = ['a', 'b', 'c', 'd'].map((text) => new TextEncoder().encode(text));
  const first = cluster.add();
  const tooMany = cluster.update([{ path: [], type: 'set', change: { add: members, remove: [] } }]);
  const good = cluster.add();
  await cluster.written(1);
  cluster.disk[0]?.resolve();
  expect(countOf(await cluster.end(first))).toBe(1n);
  expect(await cluster.end(tooMany)).toMatchObject({ kind: 'invalid', reason: 'too-large' });
  await cluster.written(2);
  cluster.disk[1]?.resolve();
  expect(countOf(await cluster.end(good))).toBe(2n);
});

test('at the deadline, a queued update is not applied and an update being stored has an unknown outcome', async () => {
  const cluster = new SlowCounter();
  const now = cluster.env.clock.monotonicMs();
  const stored = cluster.add(1n, { deadlineMs: now + 900 });
  const waits = cluster.add(1n, { deadlineMs: now + 50 });
  expect(await cluster.end(waits)).toEqual({ kind: 'expired', outcome: 'not-applied' });
  const next = [cluster.add(1n, { deadlineMs: now + 1_000 }), cluster.add(1n, { deadlineMs: now + 200 })];
  cluster.disk[0]?.resolve();
  await cluster.end(stored);
  await cluster.written(2);
  expect(await cluster.end(next[1] as Promise<unknown>)).toEqual({ kind: 'expired', outcome: 'unknown' });
  cluster.disk[1]?.resolve();
  expect(countOf(await cluster.end(next[0] as Promise<unknown>))).toBe(2n);
  expect(cluster.record?.clock[0]?.counter).toBe(3);
});

test('after a process pause, expired queued updates are not applied', async () => {
  const cluster = new SlowCounter();
  const first = cluster.add();
  const waits = [cluster.add(), cluster.add()];
  await cluster.written(1);
  cluster.env.stall(60_000);
  cluster.disk[0]?.resolve();
  for (const update of waits)
    expect(await cluster.end(update)).toEqual({ kind: 'expired', outcome: 'not-applied' });
  await cluster.end(first);
  expect(cluster.disk.length).toBe(1);
  expect(cluster.record?.clock[0]?.counter).toBe(1);
});

test('a disk failure fails the whole batch', async () => {
  const cluster = new SlowCounter();
  const first = cluster.add();
  const others = [cluster.add(), cluster.add()];
  await cluster.written(1);
  cluster.disk[0]?.resolve();
  await cluster.end(first);
  await cluster.written(2);
  cluster.disk[1]?.reject(new EngineError('io-error', 'the disk is gone'));
  for (const other of others)
    expect(await cluster.end(other)).toMatchObject({ kind: 'storage-failed', outcome: 'unknown' });
});
