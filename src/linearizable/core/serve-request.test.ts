import { expect, test } from 'vitest';
import { emptyHistory } from '../../../test/support/fakes/empty-history.ts';
import { stampOf } from '../../core/cluster-map/stamp.ts';
import { noRequests, withRequest } from '../../core/linearizable/applied-requests.ts';
import { absentSince, type LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import type { AcceptorsCall, ShownState } from './key-agreement.ts';
import type { KeyRequest } from './key-request.ts';
import { Leadership, type LedKey } from './leadership.ts';
import { type BlockedRequest, type ServedRequest, serveRequest } from './serve-request.ts';

const groups = [[1, 2, 3]];
const found: LinearizableRecord = {
  stamp: stampOf(1, 5),
  revision: stampOf(1, 5),
  writtenAt: 1,
  expiresAt: 100,
  requests: noRequests,
  forgotten: 0,
  value: Uint8Array.of(1),
};
const read: KeyRequest = { condition: undefined, change: undefined, mark: undefined, isRetry: false };
const put: KeyRequest = { ...read, change: () => ({ value: Uint8Array.of(2), expiresAt: undefined }) };
const shownBy = (acceptor: number, record: LinearizableRecord | undefined): ShownState => ({
  ...{ acceptor, record, stamp: record?.stamp ?? 0, floor: 0 },
});

const clockAt = (nowMicros: number, ageMs = 0) => ({ clusterMicros: () => nowMicros, ageMs: () => ageMs });

/** Simulates the acceptors with scripted responses. Returns the calls that they received, and the outcome. */
function play(
  lead: Leadership,
  request: KeyRequest,
  responses: readonly (readonly ShownState[] | undefined)[],
  {
    own,
    nowMicros = 50,
    ageMs,
  }: { readonly own?: LinearizableRecord; readonly nowMicros?: number; readonly ageMs?: number } = {},
): { readonly asked: readonly AcceptorsCall[]; readonly served: ServedRequest | BlockedRequest } {
  const key: LedKey = lead.use('k', () => own);
  const steps = serveRequest(lead, key, request, clockAt(nowMicros, ageMs), emptyHistory);
  const asked: AcceptorsCall[] = [];
  let step = steps.next();
  for (const response of responses) {
    if (step.done === true) break;
    asked.push(step.value);
    step = steps.next(response);
  }
  if (step.done !== true) expect.fail(`unexpected call to the acceptors: ${step.value.kind}`);
  lead.release('k');
  return { asked, served: step.value };
}

test('a new leader reads the key once, and then writes it in one round trip', () => {
  const lead = new Leadership(2, groups);
  const first = play(lead, put, [[shownBy(1, found), shownBy(2, found)], []]);
  expect(first.asked.map(({ kind }) => kind)).toEqual(['read', 'write']);
  expect(first.served).toEqual({ kind: 'written', revision: stampOf(2, 1), isReplayed: false });
  const [, write] = first.asked;
  const own = write?.kind === 'write' ? write.record : expect.fail('nothing was written');
  const second = play(lead, put, [[]], { own });
  expect(second.served).toMatchObject({ revision: stampOf(2, 2) });
  expect(lead.keyCount).toBe(0);
});

test('returns a committed record without rewriting it, and the read confirms the ballot', () => {
  const { asked, served } = play(new Leadership(2, groups), read, [[shownBy(1, found), shownBy(3, found)]]);
  expect(asked).toEqual([{ kind: 'read' }]);
  expect(served).toEqual({ kind: 'unchanged', state: found });
});

test('rewrites an uncommitted record with a new version number before returning it', () => {
  const responses = [[shownBy(1, found), shownBy(3, undefined)], []];
  const { asked, served } = play(new Leadership(2, groups), read, responses);
  const record = { ...found, stamp: stampOf(2, 1) };
  expect(asked).toEqual([{ kind: 'read' }, { kind: 'write', record, mends: undefined, ageMs: 0 }]);
  expect(served).toMatchObject({ kind: 'unchanged', state: { revision: found.revision } });
});

test('confirms the ballot before returning a record that the leader wrote', () => {
  const own = { ...found, stamp: stampOf(2, 9) };
  const lead = new Leadership(2, groups);
  expect(play(lead, read, [[]], { own })).toEqual({
    ...{ asked: [{ kind: 'confirm' }], served: { kind: 'unchanged', state: own } },
  });
  const lost = play(lead, read, [undefined], { own });
  expect(lost.served).toEqual({ kind: 'failed', isSent: false });
});

test('commits the deletion of an expired value before reporting it as absent', () => {
  const responses = [[shownBy(1, found), shownBy(2, found)], []];
  const { asked, served } = play(new Leadership(2, groups), read, responses, { nowMicros: 100, ageMs: 1 });
  expect(asked.map(({ kind }) => kind)).toEqual(['read', 'write']);
  // The deletion has its own revision, so a client that saw the value can tell that the key changed.
  expect(served).toMatchObject({ state: { value: undefined, revision: stampOf(2, 1) } });
});

const second = 1_000_000;
const hour = 3_600 * second;

test.each([
  ['a lock outlives a forward clock step', 60 * second, 120 * second, 59_999, true],
  ['a lock expires despite a backward clock step', 60 * second, -120 * second, 60_000, false],
  ['a long lifetime survives a step in its first hour', 48 * hour, 49 * hour, 3_599_999, true],
  [
    'the wall clock ends a long lifetime after an hour on this replica',
    48 * hour,
    48 * hour,
    3_600_000,
    false,
  ],
  ['a long lifetime lasts until its end', 48 * hour, 47 * hour, 47 * 3_600_000, true],
])('%s', (_name, lifetime, wallElapsed, ageMs, isAlive) => {
  const own = { ...found, stamp: stampOf(2, 0), writtenAt: hour, expiresAt: hour + lifetime };
  const { served } = play(new Leadership(2, groups), read, [[], []], {
    own,
    nowMicros: hour + wallElapsed,
    ageMs,
  });
  expect(served).toMatchObject({ kind: 'unchanged', state: { value: isAlive ? found.value : undefined } });
});

test.each([120 * second, -120 * second])(
  'a write that keeps the expiry keeps the remaining lifetime after a clock step of %i µs',
  (step) => {
    const own = { ...found, stamp: stampOf(2, 0), writtenAt: hour, expiresAt: hour + 60 * second };
    const keep: KeyRequest = { ...read, change: ({ value, expiresAt }) => ({ value, expiresAt }) };
    const nowMicros = hour + 10 * second + step;
    const { asked } = play(new Leadership(2, groups), keep, [[], []], { own, nowMicros, ageMs: 10_000 });
    expect(asked.at(-1)).toMatchObject({
      record: { writtenAt: nowMicros, expiresAt: nowMicros + 50 * second },
    });
  },
);

test.each([
  ['uses the age of an acceptor that has the same value', {}, 60_000, false],
  ['ignores the age of an acceptor that missed a renewal', { writtenAt: hour - second }, 60_000, true],
  ['ignores the age of another revision', { revision: 1 }, 60_000, true],
  ['keeps its own age if the acceptor reports none', {}, undefined, true],
])('a leader %s', (_name, difference, ageMs, isAlive) => {
  const own = { ...found, stamp: stampOf(2, 0), writtenAt: hour, expiresAt: hour + 60 * second };
  const other = { ...shownBy(2, { ...own, stamp: found.stamp, ...difference }), ageMs };
  const { served } = play(new Leadership(2, groups), read, [[other], []], { own, nowMicros: own.expiresAt });
  expect(served).toMatchObject({ state: { value: isAlive ? found.value : undefined } });
});

test('a write without a majority has an unknown outcome, and is committed before the next read returns', () => {
  const lead = new Leadership(2, groups);
  const lost = play(lead, put, [[shownBy(1, undefined), shownBy(2, undefined)], undefined]);
  expect(lost.served).toEqual({ kind: 'failed', isSent: true });
  expect(lead.keyCount).toBe(1);
  const { asked, served } = play(lead, read, [[]]);
  expect(asked).toMatchObject([{ kind: 'write', record: { revision: stampOf(2, 1) } }]);
  expect(served).toMatchObject({ state: { value: Uint8Array.of(2) } });
  expect(lead.keyCount).toBe(0);
});

test('a read waits for the in-flight write', () => {
  const lead = new Leadership(2, groups);
  const key = lead.use('k', () => undefined);
  const writer = serveRequest(lead, key, put, clockAt(50), emptyHistory);
  writer.next();
  expect(writer.next([shownBy(1, found), shownBy(2, found)]).value).toMatchObject({ kind: 'write' });
  const reader = serveRequest(lead, key, read, clockAt(50), emptyHistory);
  expect(reader.next().value).toEqual({ kind: 'wait', stamp: stampOf(2, 1) });
  expect(writer.next([]).done).toBe(true);
  // The write started before the read, so it doesn't confirm the ballot.
  expect(reader.next([]).value).toEqual({ kind: 'confirm' });
  expect(reader.next([]).value).toMatchObject({ kind: 'unchanged', state: { value: Uint8Array.of(2) } });
});

test('writes nothing if the acceptors do not respond', () => {
  const { asked, served } = play(new Leadership(2, groups), put, [undefined]);
  expect(asked).toEqual([{ kind: 'read' }]);
  expect(served).toEqual({ kind: 'failed', isSent: false });
  const absent = play(new Leadership(2, groups), read, [[shownBy(1, undefined), shownBy(2, undefined)]]);
  expect(absent.served).toEqual({ kind: 'unchanged', state: absentSince(0) });
});

test('a write waits for the first commit of its ballot before it evicts a request from that ballot', () => {
  const lead = new Leadership(2, groups, { requestsMax: 1 });
  const key = lead.use('k', () => undefined);
  const markOf = (number: number) => ({ id: new Uint8Array(8).fill(number), body: 0 });
  const stamp = stampOf(1, 1);
  key.latest = { ...absentSince(0), stamp, requests: withRequest(noRequests, markOf(0), stamp, 1).requests };
  key.committed = stamp;
  const start = (number: number) =>
    serveRequest(lead, key, { ...put, mark: markOf(number) }, clockAt(50), emptyHistory);
  const [first, second] = [start(1), start(2)];
  expect(first.next().value.kind).toBe('write');
  expect(second.next().value.kind).toBe('wait');
  first.next([]);
  expect(second.next([]).value.kind).toBe('write');
  expect(start(3).next().value.kind).toBe('write');
});

/** Sends a conditional put for a key without a record. The leader's majority has the floor 20, and the third acceptor has `floor`. */
function putIfRevision(revision: number, floor: number) {
  const shown = [20, 20, floor].map((each, at) => ({ ...shownBy(at + 1, undefined), floor: each }));
  const request = { ...put, condition: { kind: 'revision', revision } } as const;
  const { asked, served } = play(new Leadership(2, groups), request, [shown.slice(0, 2), shown, []]);
  return { calls: asked.map(({ kind }) => kind), served };
}

test.for([
  ["the leader's floor needs no further query", 20, 30, ['read', 'write'], { kind: 'written' }],
  ["another acceptor's greater floor matches", 30, 30, ['read', 'recall', 'write'], { kind: 'written' }],
  ['a revision between the floors writes nothing', 25, 30, ['read', 'recall'], { kind: 'unchanged' }],
  ['a revision above all floors writes nothing', 31, 30, ['read', 'recall'], { kind: 'unchanged' }],
  [
    'a revision from a later ballot writes nothing',
    stampOf(3, 0),
    stampOf(3, 0),
    ['read'],
    { kind: 'unchanged' },
  ],
  [
    "another acceptor's lower floor fails, and a tombstone makes all reads agree",
    10,
    10,
    ['read', 'recall', 'write'],
    { kind: 'unchanged', state: { revision: 20, value: undefined } },
  ],
] as const)('a revision condition on a key without a record: %s', ([, revision, floor, calls, served]) => {
  expect(putIfRevision(revision, floor)).toMatchObject({ calls, served });
});

test('a request that waits for a lock holds neither the value nor the staged one', () => {
  const attempt = { id: 1, slot: 1, base: 0, startedAt: 1, restarts: 0 };
  const locked = { ...found, intent: { attempt, stamp: found.stamp, staged: found } };
  const { served } = play(new Leadership(1, groups), read, [], { own: locked });
  expect(served).toEqual({ kind: 'blocked', state: { intent: { attempt, stamp: found.stamp } } });
});
