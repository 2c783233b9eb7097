/** Checks that dropping removed counters from a map never changes a count. */

import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { decideUpdate } from '../../src/core/causality/coordinated-update.ts';
import { mergeRecords, type VersionedRecord } from '../../src/core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../../src/core/causality/record-codec.ts';
import { type Change, valuesOf } from '../../src/core/crdt/fields.ts';
import { replicaId } from '../../src/core/identity.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';

const membersMax = 2;
const histories = Number(process.env['KINDRED_HISTORIES'] ?? 100);

const add = (name: string, change: bigint): Change => ({ path: [Buffer.from(name)], type: 'count', change });
const remove = (name: string): Change => ({ path: [Buffer.from(name)], type: 'remove' });

function updated(local: VersionedRecord | undefined, replica: number, ...changes: Change[]): VersionedRecord {
  const options = { context: undefined, expiresAt: undefined, setsExpiry: false, requestId: undefined };
  let record = local;
  for (const change of changes) {
    const decision = decideUpdate(
      record,
      { kind: 'update', ...options, fingerprint: 0, isRetry: false, changes: [change] },
      {
        bucket: { conflictPolicy: 'siblings', siblingsMax: 10 },
        own: { replica: replicaId(replica), epochFloor: 0, nextEpoch: () => 1 },
        nowMicros: 1,
        tick: (after) => after + 1,
        membersMax,
        peers: 'quorum',
      },
    );
    if (decision.kind !== 'write') throw new Error(`the update was not applied: ${JSON.stringify(decision)}`);
    record = decodeRecord(encodeRecord(decision.record, crc32), crc32);
  }
  return record as VersionedRecord;
}

function merged(a: VersionedRecord, b: VersionedRecord): VersionedRecord {
  const both = mergeRecords(a, b, 'siblings');
  expect(encodeRecord(mergeRecords(b, a, 'siblings'), crc32)).toEqual(encodeRecord(both, crc32));
  return both;
}

function counts({ state }: VersionedRecord): Record<string, unknown> {
  return Object.fromEntries(
    valuesOf(state?.fields ?? []).map(({ path, value }) => [Buffer.from(path[0] ?? []).toString(), value]),
  );
}

/** Adds and removes enough counters to make the replica drop the ones that were removed before. */
function churned(record: VersionedRecord, replica: number): VersionedRecord {
  return updated(record, replica, ...['p', 'q', 'r', 's'].flatMap((name) => [add(name, 1n), remove(name)]));
}

test('removed counters neither count toward the limit nor pile up', () => {
  let record = updated(undefined, 1, add('kept', 1n));
  for (let name = 0; name < 50; name++) record = updated(record, 1, add(`${name}`, 1n), remove(`${name}`));
  expect(counts(record)).toEqual({ kept: 1n });
  expect(record.state?.fields.length).toBeLessThanOrEqual(1 + 2 * membersMax);
});

test('a stale replica does not bring dropped counters back', () => {
  const stale = updated(undefined, 1, add('a', 100n));
  const dropped = churned(updated(stale, 2, remove('a')), 2);
  expect(merged(dropped, stale)).toEqual(dropped);
});

test.each([1, 2])('a dropped counter starts from zero when replica %i uses its name again', (replica) => {
  const stale = updated(undefined, 1, add('a', 100n), add('a', -7n));
  const removed = updated(stale, 1, remove('a'));
  const reused = updated(churned(removed, 1), replica, add('a', 5n), add('a', -1n));
  for (const old of [stale, removed]) expect(counts(merged(reused, old))).toEqual({ a: 4n });
});

test('an increment survives if it is concurrent with the dropping of its counter', () => {
  const removed = updated(updated(undefined, 1, add('a', 100n)), 1, remove('a'));
  const concurrent = updated(removed, 1, add('a', 1n));
  expect(counts(merged(churned(removed, 2), concurrent))).toEqual({ a: 1n });
});

test("a stale replica's increment doesn't bring back a row that would hide later increments", () => {
  const early = updated(undefined, 1, add('x', 3n));
  const removed = updated(early, 1, add('x', 2n), remove('x'));
  const both = merged(churned(removed, 1), updated(early, 3, add('x', 10n)));
  expect(counts(merged(updated(both, 1, add('x', 2n)), removed))).toEqual({ x: 12n });
});

test('replicas that update without syncing converge, and lose no increment made after the last removal', () => {
  for (let seed = 1; seed <= histories; seed++) {
    const random = new SeededRandom(seed);
    const first = updated(undefined, 1, add('x', 1n));
    const replicas = [first, first, first];
    const snapshots = [first];
    let expected = 0n;
    for (let step = 0; step < 30; step++) {
      const here = random.below(3);
      const local = replicas[here] as VersionedRecord;
      const action = random.pick(['add', 'merge', 'merge', step < 15 ? 'remove' : 'add']);
      // Each late increment has its own bit, above the sum of the early ones.
      const amount = step < 15 ? 1n : 1n << BigInt(step);
      if (action === 'add' && step >= 15) expected += amount;
      if (action === 'add') replicas[here] = updated(local, here + 1, add('x', amount));
      else if (action === 'merge') replicas[here] = merged(local, random.pick(snapshots));
      else replicas[here] = churned(updated(local, here + 1, remove('x')), here + 1);
      snapshots.push(replicas[here]);
    }
    const all = replicas.reduce(merged);
    const surplus = ((counts(all)['x'] ?? 0n) as bigint) - expected;
    expect(surplus, `seed ${seed}`).toBeGreaterThanOrEqual(0n);
    expect(surplus, `seed ${seed}`).toBeLessThan(16n);
    for (const record of replicas) expect(merged(record, all), `seed ${seed}`).toEqual(all);
  }
});

test('replicas converge on the right counts while old records keep arriving', { tags: 'gate' }, () => {
  for (let seed = 1; seed <= histories; seed++) {
    const random = new SeededRandom(seed);
    const first = updated(undefined, 1, add('a', 1n), remove('a'));
    const replicas = [first, first, first];
    const snapshots = [first];
    const expected = new Map<string, bigint>();
    const take = (at: number, record: VersionedRecord): VersionedRecord => {
      replicas[at] = merged(replicas[at] as VersionedRecord, record);
      return replicas[at];
    };
    for (let step = 0; step < 40; step++) {
      const here = random.below(3);
      const peer = (here + random.between(1, 2)) % 3;
      const isRemoval = expected.size === membersMax;
      const name = random.pick(isRemoval ? [...expected.keys()] : [...'abcdefg']);
      const amount = BigInt(random.between(-9, 99));
      const local = take(here, replicas[peer] as VersionedRecord);
      replicas[here] = updated(local, here + 1, isRemoval ? remove(name) : add(name, amount));
      if (isRemoval) expected.delete(name);
      else expected.set(name, (expected.get(name) ?? 0n) + amount);
      snapshots.push(take(peer, replicas[here]));
      take(random.below(3), random.pick(snapshots));
    }
    for (const at of [0, 1, 2, 0]) take((at + 1) % 3, replicas[at] as VersionedRecord);
    expect(counts(replicas[0] as VersionedRecord), `seed ${seed}`).toEqual(Object.fromEntries(expected));
    expect(new Set(replicas.map((record) => encodeRecord(record, crc32).join())).size).toBe(1);
  }
});
