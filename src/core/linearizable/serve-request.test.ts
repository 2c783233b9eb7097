import { expect, test } from 'vitest';
import { noRequests } from './applied-requests.ts';
import type { OwnersCall, ShownState } from './key-agreement.ts';
import type { KeyRequest } from './key-request.ts';
import { Leadership, type LedKey } from './leadership.ts';
import { absentSince, type LinearizableRecord } from './linearizable-record.ts';
import { type ServedRequest, serveRequest } from './serve-request.ts';
import { stampOf } from './stamp.ts';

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
const shownBy = (owner: number, record: LinearizableRecord | undefined): ShownState => ({
  ...{ owner, record, stamp: record?.stamp ?? 0, floor: 0 },
});

const clockAt = (nowMicros: number, ageMs = 0) => ({ wallMicros: () => nowMicros, ageMs: () => ageMs });

/** Plays the owners: `answers` are given one after the other. Returns what they were asked, and the outcome. */
function play(
  lead: Leadership,
  request: KeyRequest,
  responses: readonly (readonly ShownState[] | undefined)[],
  {
    own,
    nowMicros = 50,
    ageMs,
  }: { readonly own?: LinearizableRecord; readonly nowMicros?: number; readonly ageMs?: number } = {},
): { readonly asked: readonly OwnersCall[]; readonly served: ServedRequest } {
  const key: LedKey = lead.use('k', () => own);
  const steps = serveRequest(lead, key, request, clockAt(nowMicros, ageMs));
  const asked: OwnersCall[] = [];
  let step = steps.next();
  for (const response of responses) {
    if (step.done === true) break;
    asked.push(step.value);
    step = steps.next(response);
  }
  if (step.done !== true) expect.fail(`the owners are asked once more: ${step.value.kind}`);
  lead.release('k');
  return { asked, served: step.value };
}

test('a new leader asks for the key once, and its writes take one round trip from then on', () => {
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

test('what a majority holds is shown as it is, and the question for it has confirmed the round', () => {
  const { asked, served } = play(new Leadership(2, groups), read, [[shownBy(1, found), shownBy(3, found)]]);
  expect(asked).toEqual([{ kind: 'read' }]);
  expect(served).toEqual({ kind: 'unchanged', state: found });
});

test('what fewer hold is written again under a new stamp before it is shown', () => {
  const responses = [[shownBy(1, found), shownBy(3, undefined)], []];
  const { asked, served } = play(new Leadership(2, groups), read, responses);
  const record = { ...found, stamp: stampOf(2, 1) };
  expect(asked).toEqual([{ kind: 'read' }, { kind: 'write', record, mends: undefined }]);
  expect(served).toMatchObject({ kind: 'unchanged', state: { revision: found.revision } });
});

test('what the leader has written itself is shown when a majority has confirmed its round', () => {
  const own = { ...found, stamp: stampOf(2, 9) };
  const lead = new Leadership(2, groups);
  expect(play(lead, read, [[]], { own })).toEqual({
    ...{ asked: [{ kind: 'confirm' }], served: { kind: 'unchanged', state: own } },
  });
  const lost = play(lead, read, [undefined], { own });
  expect(lost.served).toEqual({ kind: 'failed', isSent: false });
});

test('a value whose time is over is deleted before anybody is told that it is gone', () => {
  const responses = [[shownBy(1, found), shownBy(2, found)], []];
  const { asked, served } = play(new Leadership(2, groups), read, responses, { nowMicros: 100, ageMs: 1 });
  expect(asked.map(({ kind }) => kind)).toEqual(['read', 'write']);
  // It has a revision of its own: a client that had seen the value must not take the key for unchanged.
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
    const { asked } = play(new Leadership(2, groups), keep, [[]], { own, nowMicros, ageMs: 10_000 });
    expect(asked).toMatchObject([{ record: { writtenAt: nowMicros, expiresAt: nowMicros + 50 * second } }]);
  },
);

test('a write that got no majority is uncertain, and is made certain before the key is shown', () => {
  const lead = new Leadership(2, groups);
  const lost = play(lead, put, [[shownBy(1, undefined), shownBy(2, undefined)], undefined]);
  expect(lost.served).toEqual({ kind: 'failed', isSent: true });
  expect(lead.keyCount).toBe(1);
  const { asked, served } = play(lead, read, [[]]);
  expect(asked).toMatchObject([{ kind: 'write', record: { revision: stampOf(2, 1) } }]);
  expect(served).toMatchObject({ state: { value: Uint8Array.of(2) } });
  expect(lead.keyCount).toBe(0);
});

test('a reader waits for the write that is under way', () => {
  const lead = new Leadership(2, groups);
  const key = lead.use('k', () => undefined);
  const writer = serveRequest(lead, key, put, clockAt(50));
  writer.next();
  expect(writer.next([shownBy(1, found), shownBy(2, found)]).value).toMatchObject({ kind: 'write' });
  const reader = serveRequest(lead, key, read, clockAt(50));
  expect(reader.next().value).toEqual({ kind: 'wait', stamp: stampOf(2, 1) });
  expect(writer.next([]).done).toBe(true);
  // The write began before the read, so it has confirmed nothing.
  expect(reader.next([]).value).toEqual({ kind: 'confirm' });
  expect(reader.next([]).value).toMatchObject({ kind: 'unchanged', state: { value: Uint8Array.of(2) } });
});

test('nothing is written where the owners do not answer', () => {
  const { asked, served } = play(new Leadership(2, groups), put, [undefined]);
  expect(asked).toEqual([{ kind: 'read' }]);
  expect(served).toEqual({ kind: 'failed', isSent: false });
  const absent = play(new Leadership(2, groups), read, [[shownBy(1, undefined), shownBy(2, undefined)]]);
  expect(absent.served).toEqual({ kind: 'unchanged', state: absentSince(0) });
});
