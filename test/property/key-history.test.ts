/** The laws of merging histories, on the records that three replicas create with the production rules. */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { sameDot } from '../../src/core/causality/clocks.ts';
import { closeEpochs } from '../../src/core/causality/closed-epochs.ts';
import { decideTouch } from '../../src/core/causality/coordinated-touch.ts';
import { decideWrite } from '../../src/core/causality/coordinated-write.ts';
import {
  contextOf,
  emptyContext,
  mergeRecords,
  type VersionedRecord,
} from '../../src/core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../../src/core/causality/record-codec.ts';
import { deathOf, deathOfEncoded } from '../../src/core/causality/record-death.ts';
import type { WriteIntent } from '../../src/core/causality/write-intent.ts';
import { decodeHistory, encodeHistory } from '../../src/core/history/history-codec.ts';
import { trimmedHistory } from '../../src/core/history/history-limits.ts';
import { keyHistory, stateAtTime } from '../../src/core/history/key-history.ts';
import { replicaId } from '../../src/core/identity.ts';
import { crc32 } from '../../src/env/crc32.ts';
import '../support/property-seed.ts';

const replica = fc.integer({ min: 0, max: 2 });
const kinds = [
  'put',
  'put',
  'sibling',
  'backdated',
  'expiring',
  'delete',
  'touch',
  'send',
  'send',
  'trim',
  'purge',
] as const;
const anyRun = fc.record({
  conflictPolicy: fc.constantFrom('siblings', 'last-write-wins'),
  history: fc.constantFrom(1, 2, 3, 100),
  historyMs: fc.constantFrom(5, 1_000),
  authorBytes: fc.constantFrom(1, 200),
  steps: fc.array(fc.record({ kind: fc.constantFrom(...kinds), at: replica, to: replica }), {
    minLength: 4,
    maxLength: 24,
  }),
});
type Run = typeof anyRun extends fc.Arbitrary<infer Value> ? Value : never;

/** Each step takes a millisecond. A put's value and author are the number of its step. */
function played({ steps, authorBytes, ...settings }: Run) {
  const bucket = { ...settings, siblingsMax: 100 };
  const held: (VersionedRecord | undefined)[] = [];
  const records: VersionedRecord[] = [];
  const writes = [];
  let epoch = 0;
  for (const [index, { kind, at, to }] of steps.entries()) {
    const [local, nowMicros] = [held[at], 1e9 + index * 1_000];
    const own = { replica: replicaId(at + 1), epochFloor: 0, nextEpoch: () => ++epoch };
    const rules = { bucket, own, nowMicros, tick: (after: number) => Math.max(after + 1, nowMicros) };
    if (kind === 'send')
      held[at] =
        local && held[to] ? mergeRecords(local, held[to], bucket.conflictPolicy) : (held[to] ?? local);
    else if (kind === 'trim')
      held[at] = local && { ...local, history: trimmedHistory(local, bucket, nowMicros) };
    else if (kind === 'touch') {
      const touch = { kind, context: emptyContext, condition: undefined, expirySum: 1, requestId: undefined };
      const decision = decideTouch(local, { ...touch, expiresAt: nowMicros + 3_000 * (to + 1) }, rules);
      if (decision.kind === 'write') held[at] = decision.record;
    } else {
      const intent: WriteIntent = {
        kind: 'write',
        value: kind === 'delete' || kind === 'purge' ? undefined : Uint8Array.of(index),
        causality: { kind: 'context', context: kind === 'sibling' ? emptyContext : contextOf(local) },
        expiry: kind === 'expiring' ? { kind: 'at', micros: nowMicros + 4_000 } : { kind: 'never' },
        requestId: undefined,
        keepsLater: kind === 'backdated',
        author: new Uint8Array(authorBytes).fill(index),
        purges: kind === 'purge',
      };
      const decision = decideWrite(local, intent, rules);
      if (decision.kind !== 'write') throw new Error(`the write was ${decision.kind}`);
      held[at] = decision.record;
      writes.push({ kind, index, dot: decision.dot });
    }
    if (held[at] !== undefined) records.push(held[at]);
  }
  const merge = (a: VersionedRecord, b: VersionedRecord) => mergeRecords(a, b, bucket.conflictPolicy);
  const all = records.reduce(merge, { clock: [], versions: [] });
  return { bucket, records, writes, merge, all, endMicros: 1e9 + steps.length * 1_000 };
}

const textOf = (record: VersionedRecord): string => Buffer.from(encodeRecord(record, crc32)).toString('hex');

test('the merge is commutative, associative and idempotent', () => {
  const property = fc.property(anyRun, fc.tuple(fc.nat(), fc.nat(), fc.nat()), (run, picks) => {
    const { records, merge } = played(run);
    const [a, b, c] = picks.map((pick) => records[pick % records.length]);
    if (a === undefined || b === undefined || c === undefined) return;
    expect(textOf(merge(a, b))).toBe(textOf(merge(b, a)));
    expect(textOf(merge(merge(a, b), c))).toBe(textOf(merge(a, merge(b, c))));
    expect(textOf(merge(a, { ...a }))).toBe(textOf(a));
    expect(textOf(merge(merge(a, b), b))).toBe(textOf(merge(a, b)));
  });
  fc.assert(property, { numRuns: 1_500 });
});

test('a merge notices that an entry with a long author has ended later', () => {
  const step = (kind: 'put' | 'send', at: number) => ({ kind, at, to: 0 });
  const steps = [step('put', 0), step('send', 1), step('put', 0), step('put', 1)];
  const settings = { conflictPolicy: 'siblings', history: 100, historyMs: 1_000, authorBytes: 200 } as const;
  const { all, merge } = played({ ...settings, steps });
  const history = decodeHistory(all.history as Uint8Array);
  // A stale replica may have the newest entries, and an earlier end of the first one.
  const entries = history.entries.map((entry) => ({ ...entry, until: entry.until && entry.until - 1 }));
  const stale = { ...all, history: encodeHistory({ ...history, floor: 1, entries }) };
  expect(decodeHistory(merge(all, stale).history as Uint8Array)).toEqual({ ...history, floor: 1 });
});

test('a record with a history survives its encoding and the compaction of its clock', () => {
  const property = fc.property(anyRun, (run) => {
    const { all } = played(run);
    for (const record of [all, closeEpochs(all, () => 0xffff_ffff) as VersionedRecord]) {
      const bytes = encodeRecord(record, crc32);
      expect(textOf(decodeRecord(bytes, crc32))).toBe(textOf(record));
      expect(decodeRecord(bytes).history).toEqual(all.history);
      expect(deathOfEncoded(bytes)).toEqual(deathOf(record));
    }
    if (all.history !== undefined) expect(encodeHistory(decodeHistory(all.history))).toEqual(all.history);
  });
  fc.assert(property, { numRuns: 200 });
});

test('the history has the latest writes once, with their authors, and nothing from before a purge', () => {
  const property = fc.property(anyRun, (run) => {
    const steps = run.steps.filter(({ kind }) => kind !== 'touch' && kind !== 'expiring');
    const { all, bucket, writes, endMicros } = played({ ...run, steps, historyMs: 1_000 });
    const { entries } = keyHistory(all, bucket, endMicros);
    const purge = writes.findLast(({ kind }) => kind === 'purge')?.index ?? 0;
    const expected = writes
      .filter(({ index }) => index >= purge)
      .slice(-run.history)
      .reverse();
    expect(entries.slice(0, expected.length).map(({ author }) => author[0])).toEqual(
      expected.map(({ index }) => index),
    );
    for (const { author, value, dot, isCurrent } of entries) {
      expect(writes.find((write) => sameDot(write.dot, dot))?.index).toBe(author[0]);
      expect(value?.[0] ?? author[0]).toBe(author[0]);
      if (!isCurrent) expect(author[0]).toBeGreaterThanOrEqual(purge);
    }
  });
  fc.assert(property, { numRuns: 500 });
});

test('the state at a time is what the replica held then, or out of reach', () => {
  const property = fc.property(anyRun, (run) => {
    const steps = run.steps.flatMap((step) =>
      ['touch', 'expiring', 'send', 'trim'].includes(step.kind) ? [] : { ...step, at: 0 },
    );
    const { records, all, bucket, endMicros } = played({ ...run, steps });
    const history = keyHistory(all, bucket, endMicros);
    for (const [index, { versions }] of records.entries()) {
      const state = stateAtTime(history, 1e9 + index * 1_000 + 500);
      if (index === records.length - 1) expect(state.kind).toBe('known');
      if (state.kind !== 'known') continue;
      expect(new Set(state.entries.map(({ dot }) => dot))).toEqual(new Set(versions.map(({ dot }) => dot)));
    }
  });
  fc.assert(property, { numRuns: 500 });
});
