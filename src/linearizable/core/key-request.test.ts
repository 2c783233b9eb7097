import { expect, test } from 'vitest';
import {
  noRequests,
  type RequestFingerprint,
  withRequest,
} from '../../core/linearizable/applied-requests.ts';
import { keepsAge } from '../../core/linearizable/expiry.ts';
import { absentSince, type LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { type Condition, decideRequest, type KeyRequest, type RequestRules } from './key-request.ts';

const data = Uint8Array.of(1);
const mark: RequestFingerprint = { id: new Uint8Array(8), body: 5 };
const present: LinearizableRecord = {
  stamp: 50,
  revision: 40,
  writtenAt: 1,
  expiresAt: 900,
  requests: noRequests,
  forgotten: 0,
  value: data,
};
const deleted: LinearizableRecord = { ...present, value: undefined };
const rules: RequestRules = {
  nowMicros: 9,
  requestsMax: 32,
  nextStamp: () => 60,
  recall: () => ({ kind: 'unseen' }),
};
const put = (more: Partial<KeyRequest> = {}): KeyRequest => ({
  condition: undefined,
  change: () => ({ value: Uint8Array.of(2), expiresAt: undefined }),
  mark: undefined,
  isRetry: false,
  ...more,
});

const conditions: [string, Condition, LinearizableRecord, boolean][] = [
  ['absent, on a key that was never written', { kind: 'absent' }, absentSince(0), true],
  ['absent, on a deleted key', { kind: 'absent' }, deleted, true],
  ['absent, on a key with a value', { kind: 'absent' }, present, false],
  ['present, on a key with a value', { kind: 'present' }, present, true],
  ['present, on a deleted key', { kind: 'present' }, deleted, false],
  ['the current revision', { kind: 'revision', revision: 40 }, present, true],
  ['an older revision', { kind: 'revision', revision: 39 }, present, false],
  ['the version number of a rewrite', { kind: 'revision', revision: 50 }, present, false],
  ['never written, after a restore', { kind: 'revision', revision: 0 }, absentSince(2 ** 30), true],
  ['written before a restore', { kind: 'revision', revision: 40 }, absentSince(2 ** 30), false],
  ['never written, but a tombstone was collected', { kind: 'revision', revision: 0 }, absentSince(30), false],
  ['absent since the floor', { kind: 'revision', revision: 30 }, absentSince(30), true],
  [
    'any revision, on a key that was never written',
    { kind: 'revision', revision: 40 },
    absentSince(0),
    false,
  ],
  ['a revision above the floor', { kind: 'revision', revision: 31 }, absentSince(30), false],
  ['absent, but a tombstone was collected since', { kind: 'revision', revision: 29 }, absentSince(30), false],
  ['the same value', { kind: 'value', passes: (value) => value[0] === 1 }, present, true],
  ['another value', { kind: 'value', passes: (value) => value[0] === 2 }, present, false],
  ['no value', { kind: 'value', passes: () => true }, deleted, false],
];

test.for(conditions)('condition: %s', ([, condition, state, holds]) => {
  expect(decideRequest(state, put({ condition }), rules).kind).toBe(holds ? 'write' : 'unchanged');
});

test('a write gets a new version number, which is also its revision', () => {
  const decision = decideRequest(present, put({ mark }), rules);
  const { requests } = withRequest(noRequests, mark, 60, 32);
  const record = { stamp: 60, revision: 60, writtenAt: 9, expiresAt: undefined, requests, forgotten: 0 };
  expect(decision).toEqual({ kind: 'write', record: { ...record, value: Uint8Array.of(2) } });
});

test('a write that only changes the expiration time keeps the revision', () => {
  const change = ({ value }: LinearizableRecord) => ({ value, expiresAt: 2_000, keepsRevision: true });
  const decision = decideRequest(present, put({ change }), rules);
  expect(decision).toMatchObject({ record: { stamp: 60, revision: 40, expiresAt: 2_000, value: data } });
});

test('a retry is applied once, even if its condition has become false', () => {
  const { requests } = withRequest(noRequests, mark, 35, 32);
  const state = { ...present, requests };
  const condition: Condition = { kind: 'absent' };
  expect(decideRequest(state, put({ mark, condition }), rules)).toEqual({ kind: 'replayed', revision: 35 });
  expect(decideRequest(state, put({ mark: { ...mark, body: 6 } }), rules)).toEqual({ kind: 'id-reused' });
});

test('a retry does not fail its condition if it may have been applied and evicted', () => {
  const state = { ...present, forgotten: 35 };
  const request = put({ mark, condition: { kind: 'revision', revision: 34 }, isRetry: true });
  expect(decideRequest(state, request, rules).kind).toBe('forgotten');
  // A first attempt can't have been applied before.
  expect(decideRequest(state, { ...request, isRetry: false }, rules).kind).toBe('unchanged');
  // All evicted requests are older than the client's revision.
  const later = put({ mark, condition: { kind: 'revision', revision: 36 }, isRetry: true });
  expect(decideRequest(state, later, rules).kind).toBe('unchanged');
});

test('a read changes nothing', () => {
  const nextStamp = (): number => expect.fail('a read needs no version number');
  const read = put({ change: undefined });
  expect(decideRequest(present, read, { ...rules, nextStamp })).toEqual({ kind: 'unchanged' });
});

test('a retried touch returns the unchanged revision', () => {
  const change = ({ value }: LinearizableRecord) => ({ value, expiresAt: 2_000, keepsRevision: true });
  const touched = decideRequest(present, put({ mark, change }), rules);
  const { record } = touched.kind === 'write' ? touched : expect.fail('nothing was written');
  expect(decideRequest(record, put({ mark, change }), rules)).toEqual({ kind: 'replayed', revision: 40 });
  // After another write, the returned revision matches no state, so the next condition fails.
  const written = { ...record, stamp: 70, revision: 70 };
  expect(decideRequest(written, put({ mark, change }), rules)).toEqual({ kind: 'replayed', revision: 60 });
});

test('every touch restarts the age of a value while the wall clock is stopped', () => {
  const change = ({ value }: LinearizableRecord) => ({ value, expiresAt: 7_000, keepsRevision: true });
  const records = [{ ...present, writtenAt: 5_000, expiresAt: 7_000 } as LinearizableRecord];
  for (let touches = 0; touches < 3; touches++) {
    const touched = decideRequest(records[touches] ?? present, put({ change }), {
      ...rules,
      nowMicros: 5_000,
    });
    const { record } = touched.kind === 'write' ? touched : expect.fail('nothing was written');
    // A replica may have missed any of the earlier touches.
    expect(records.filter((earlier) => keepsAge(earlier, record))).toEqual([]);
    expect(record.writtenAt).toBeLessThanOrEqual(5_000);
    records.push(record);
  }
});
