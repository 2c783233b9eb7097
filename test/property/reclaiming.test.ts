/**
 * Reclaiming an expired record `a` doesn't change what a later merge with any record `b` reads. There is one exception, because a CRDT's
 * contents can't come from nowhere: if `a` and `b` are concurrent, the additions and removals that only `a` had are lost.
 */

import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { mergeImported } from '../../src/coordinator/core/merge-imported.ts';
import { descends } from '../../src/core/causality/clocks.ts';
import { reclaimedRecord } from '../../src/core/causality/reclaimed-record.ts';
import {
  contextOf,
  distinctVersions,
  hasLiveState,
  isLive,
  mergeRecords,
  type VersionedRecord,
} from '../../src/core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../../src/core/causality/record-codec.ts';
import { deathOf } from '../../src/core/causality/record-death.ts';
import { decide } from '../../src/core/causality/write-decision.ts';
import type { ClientIntent } from '../../src/core/causality/write-intent.ts';
import { type Change, dataTypes, isCounter, type TypeName, valuesOf } from '../../src/core/crdt/fields.ts';
import { replicaId } from '../../src/core/identity.ts';
import { anyChangeOf, names } from '../support/crdt-history.ts';

type Policy = 'siblings' | 'last-write-wins';
type Kind = TypeName | 'map' | Policy;

const numRuns = Number(process.env['KINDRED_HISTORIES'] ?? 60);
const types = Object.keys(dataTypes) as TypeName[];
const nothing: VersionedRecord = { clock: [], versions: [] };
/** Every addition includes this register, because a small CRDT isn't worth reclaiming. */
const padding: Change = { path: names.slice(2), type: 'assign', change: new Uint8Array(200) };

function anySteps(kind: Kind) {
  const replica = fc.nat({ max: 2 });
  const field = fc.tuple(fc.constantFrom(...types), fc.subarray(names.slice(0, 2)));
  const change = (kind in dataTypes ? fc.constant([kind as TypeName, []] as const) : field).chain(
    ([type, path]) => anyChangeOf(type, path),
  );
  const step = fc.record({
    act: fc.constantFrom('write', 'write', 'write', 'touch', 'touch', 'remove', 'delete', 'merge', 'sync'),
    at: replica,
    from: replica,
    change,
    laterBy: fc.integer({ min: 5, max: 25 }),
    ttl: fc.option(fc.integer({ min: 1, max: 150 }), { nil: undefined, freq: 10 }),
  });
  return fc.array(step, { minLength: 3, maxLength: 12, size: 'max' });
}
type Step = ReturnType<typeof anySteps> extends fc.Arbitrary<(infer One)[]> ? One : never;

describe.each<Kind>(['siblings', 'last-write-wins', ...types, 'map'])('%s', (kind) => {
  const isPlain = kind === 'siblings' || kind === 'last-write-wins';
  const policy = isPlain ? kind : 'siblings';
  const merge = (a: VersionedRecord, b: VersionedRecord): VersionedRecord => mergeRecords(a, b, policy);
  const forHistories = (check: (held: readonly VersionedRecord[]) => void): void =>
    fc.assert(
      fc.property(anySteps(kind), (steps) => check(play(steps, isPlain, policy))),
      { numRuns },
    );
  /** Calls `check` with each record that can be reclaimed, each other record, and the earliest time of their merge. */
  const forPairs = (
    check: (a: VersionedRecord, b: VersionedRecord, now: number, held: readonly VersionedRecord[]) => void,
  ): void =>
    forHistories((held) => {
      for (const a of held.filter(expires)) for (const b of held) check(a, b, endOf(a), held);
    });

  test('a merge reads the same, unless it is with a concurrent CRDT', () => {
    forPairs((a, b, now) => {
      if (!isPlain && areConcurrent(a, b)) return;
      expect(read(merge(reclaimed(a), b), now)).toEqual(read(merge(a, b), now));
    });
  });

  test('an import reads the same as a merge, whichever side is reclaimed', () => {
    forPairs((a, b, now) => {
      const gone = reclaimed(a);
      for (const [held, imported] of [[gone, b] as const, [b, gone] as const]) {
        const decision = mergeImported(held, imported, policy);
        expect(['merge', 'contained']).toContain(decision.kind);
        expect(read('record' in decision ? decision.record : held, now)).toEqual(read(merge(gone, b), now));
      }
    });
  });

  if (!isPlain)
    test('a concurrent CRDT keeps its own contents, and counters lose nothing', () => {
      forPairs((a, b, now) => {
        const [whole, actual] = [merge(a, b), merge(reclaimed(a), b)];
        if (!hasLiveState(whole, now)) return;
        expect(actual.state?.expiry).toEqual(whole.state?.expiry);
        const [expected, own, found] = [whole, b, actual].map(({ state }) => valuesOf(state?.fields ?? []));
        for (const field of found ?? []) {
          const source = (isCounter(field) ? expected : own)?.find(
            (other) => nameOf(other) === nameOf(field),
          );
          // A counter that only `a` has removed is back, but with a count of 0.
          expect(field.value).toEqual(source?.value ?? 0n);
        }
        const shared = expected?.map(nameOf).filter((name) => own?.map(nameOf).includes(name));
        expect(found?.map(nameOf)).toEqual(expect.arrayContaining(shared ?? []));
      });
    });

  test('merging is commutative and idempotent, and a reclaimed record stays reclaimed', () => {
    forPairs((a, b) => {
      const gone = reclaimed(a);
      expect(merge(gone, a)).toBe(gone);
      expect(merge(a, gone)).toBe(gone);
      expect(merge(gone, decodeRecord(bytesOf(gone), crc32))).toBe(gone);
      for (const other of expires(b) ? [b, reclaimed(b)] : [b])
        expect(Buffer.compare(bytesOf(merge(gone, other)), bytesOf(merge(other, gone)))).toBe(0);
    });
  });

  test('merging is associative, unless CRDTs are concurrent', () => {
    forPairs((a, b, now, held) => {
      const gone = reclaimed(a);
      for (const c of held.slice(-3)) {
        if (!isPlain && (areConcurrent(a, b) || areConcurrent(a, c) || areConcurrent(b, c))) continue;
        expect(read(merge(merge(gone, b), c), now)).toEqual(read(merge(gone, merge(b, c)), now));
      }
    });
  });

  test('replicas converge in any case', () => {
    forHistories((held) => {
      for (let at = 0; at + 3 <= held.length; at++) {
        const replicas = held
          .slice(at, at + 3)
          .map((one, index) => (index !== at % 4 && expires(one) ? reclaimed(one) : one));
        for (let round = 0; round < 6; round++) {
          const both = merge(replicas[round % 3] ?? nothing, replicas[(round + 1) % 3] ?? nothing);
          replicas[round % 3] = both;
          replicas[(round + 1) % 3] = both;
        }
        expect(new Set(replicas.map((one) => Buffer.from(bytesOf(one)).toString('hex'))).size).toBe(1);
      }
    });
  });
});

/** Returns every record that a replica has held. */
function play(steps: readonly Step[], isPlain: boolean, policy: Policy): readonly VersionedRecord[] {
  const replicas = [nothing, nothing, nothing];
  const held = new Set<VersionedRecord>();
  let now = 0;
  for (const step of steps) {
    const { act, at, from } = step;
    now += step.laterBy;
    let record = replicas[at] as VersionedRecord;
    if (act === 'merge') record = mergeRecords(record, replicas[from] as VersionedRecord, policy);
    else if (act === 'sync') {
      record = replicas.reduce((a, b) => mergeRecords(a, b, policy));
      replicas.fill(record);
    } else if (act !== 'touch' || read(record, now).length > 0) {
      const decision = decide(record, intentOf(step, record, isPlain, now), {
        bucket: { conflictPolicy: policy, siblingsMax: 100 },
        own: { replica: replicaId(at + 10), epochFloor: 0, nextEpoch: () => 1 },
        nowMicros: now,
        tick: (after) => Math.max(now, after + 1),
        membersMax: 100,
        peers: 'quorum',
      });
      if (decision.kind === 'write') record = decision.record;
    }
    replicas[at] = record;
    if (record !== nothing) held.add(record);
  }
  return [...held];
}

function intentOf(
  { act, change, ttl }: Step,
  record: VersionedRecord,
  isPlain: boolean,
  now: number,
): ClientIntent {
  const expiresAt = ttl && now + ttl;
  const common = { context: contextOf(record), expiresAt, requestId: undefined };
  const causality = { kind: 'context', context: common.context } as const;
  if (act === 'delete' || (isPlain && act === 'remove'))
    return { kind: 'write', value: undefined, causality, expiry: { kind: 'never' }, requestId: undefined };
  if (isPlain && act === 'touch') return { kind: 'touch', ...common, condition: undefined, expirySum: 0 };
  if (isPlain) {
    const expiry =
      expiresAt === undefined ? ({ kind: 'never' } as const) : ({ kind: 'at', micros: expiresAt } as const);
    return { kind: 'write', value: Uint8Array.of(now), causality, expiry, requestId: undefined };
  }
  const removal: Change = { path: change.path, type: 'remove' };
  const changes = act === 'touch' ? [] : [act === 'remove' ? removal : change, padding];
  return { kind: 'update', ...common, changes, setsExpiry: act === 'touch', fingerprint: 0, isRetry: false };
}

function read(record: VersionedRecord, now: number): readonly unknown[] {
  const { state } = record;
  const values = distinctVersions(record).filter((version) => isLive(version, now));
  return [
    ...values.map(({ value, expiresAt }) => ({ value, expiresAt })),
    ...(state && hasLiveState(record, now) ? [valuesOf(state.fields), state.expiry.expiresAt] : []),
  ];
}

function endOf(record: VersionedRecord): number {
  return deathOf(record)?.expiresAtMicros ?? 0;
}

function expires(record: VersionedRecord): boolean {
  return endOf(record) > 0;
}

function reclaimed(record: VersionedRecord): VersionedRecord {
  return reclaimedRecord(record) ?? record;
}

function areConcurrent(a: VersionedRecord, b: VersionedRecord): boolean {
  return !descends(a.clock, b.clock) && !descends(b.clock, a.clock);
}

function nameOf({ path, type }: Pick<Change, 'path' | 'type'>): string {
  return `${type} ${path.join('/')}`;
}

function bytesOf(record: VersionedRecord): Uint8Array {
  return encodeRecord(record, crc32);
}
