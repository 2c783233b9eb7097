import { expect, test } from 'vitest';
import { replicaId } from '../identity.ts';
import type { BlindWrite, ConflictPolicy } from '../layout/bucket.ts';
import { allWrites, type Dot } from './clocks.ts';
import { decideTouch } from './coordinated-touch.ts';
import { decideWrite } from './coordinated-write.ts';
import {
  type CausalContext,
  changedAt,
  contextOf,
  emptyContext,
  type Version,
  type VersionedRecord,
} from './record.ts';
import type { Causality, TouchIntent, WriteDecision, WriteIntent } from './write-intent.ts';

const now = 1000;

/** `a1`: the first write of replica 1 ("a") in epoch 1. The coordinator is "a". */
function dot(text: string): Dot {
  return { replica: replicaId(text.charCodeAt(0) - 96), epoch: 1, counter: Number(text.slice(1)) };
}

function clock(text: string): Dot[] {
  return text === '' ? [] : text.split(' ').map(dot);
}

function record(known: string, held: string, more: Partial<Version> = {}): VersionedRecord {
  const value = Uint8Array.of(7);
  const rest = { clock: [], value, writtenAt: 10, expiresAt: undefined, requestId: undefined, ...more };
  return { clock: clock(known), versions: clock(held).map((written) => ({ dot: written, ...rest })) };
}

function seen(text: string, more: Partial<CausalContext> = {}): Causality {
  return { kind: 'context', context: { ...emptyContext, clock: clock(text), ...more } };
}

const blind = (mode: BlindWrite): Causality => ({ kind: 'blind', mode });
const request = (n: number): Uint8Array => new Uint8Array(16).fill(n);

interface Setting {
  readonly policy?: ConflictPolicy;
  readonly siblingsMax?: number;
  /** The time on the hybrid clock. */
  readonly at?: number;
  readonly intent?: Partial<WriteIntent>;
}

function decide(
  local: VersionedRecord | undefined,
  causality: Causality,
  setting: Setting = {},
): WriteDecision {
  const { policy = 'siblings', siblingsMax = 100, at = now } = setting;
  const value = Uint8Array.of(1);
  const intent: WriteIntent = {
    kind: 'write',
    value,
    causality,
    expiry: { kind: 'never' },
    requestId: undefined,
    ...setting.intent,
  };
  return decideWrite(local, intent, {
    bucket: { conflictPolicy: policy, siblingsMax },
    own: { replica: replicaId(1), epochFloor: 0, nextEpoch: () => 1 },
    nowMicros: now,
    tick: (after) => Math.max(at, after + 1),
  });
}

function text(decision: WriteDecision): string {
  if (decision.kind === 'rejected') return decision.why;
  const name = (d: Dot): string => `${String.fromCharCode(96 + d.replica)}${d.counter}`;
  const { record: made, context } = decision;
  const list = (dots: readonly Dot[]): string => dots.map(name).join(' ');
  return `${name(decision.dot)}: ${list(made.clock)} | ${list(made.versions.map((v) => v.dot))} | ${[...context.clock.map(name), ...context.dots.map((d) => `+${name(d)}`)].join(' ')}`;
}

function written(decision: WriteDecision): Version {
  if (decision.kind === 'rejected') expect.fail(decision.why);
  return decision.record.versions.find((v) => v.dot === decision.dot) as Version;
}

// Columns: name, record, causality, and the expected "dot: clock | versions | response context".
test.for<[string, VersionedRecord | undefined, Causality, string]>([
  ['overwrite a missing key', undefined, blind('overwrite'), 'a1: a1 | a1 | a1'],
  ['overwrite', record('a1 b1', 'a1 b1'), blind('overwrite'), 'a2: a2 b1 | a2 | a2 b1'],
  ['add a sibling to a missing key', undefined, blind('add-sibling'), 'a1: a1 | a1 | a1'],
  ['add a sibling', record('a1 b1', 'a1 b1'), blind('add-sibling'), 'a2: a2 b1 | a1 a2 b1 | +a2'],
  ['reject on a missing key', undefined, blind('reject'), 'a1: a1 | a1 | a1'],
  ['reject on a value', record('a1', 'a1'), blind('reject'), 'key-exists'],
  ['reject on a tombstone', record('a1', 'a1', { value: undefined }), blind('reject'), 'a2: a2 | a2 | a2'],
  ['reject on an expired value', record('a1', 'a1', { expiresAt: now }), blind('reject'), 'a2: a2 | a2 | a2'],
  [
    'reject on a value that is about to expire',
    record('a1', 'a1', { expiresAt: now + 1 }),
    blind('reject'),
    'key-exists',
  ],
  [
    'with a context that covers all siblings',
    record('a1 b1', 'a1 b1'),
    seen('a1 b1'),
    'a2: a2 b1 | a2 | a2 b1',
  ],
  [
    'with a context that covers one sibling',
    record('a1 b1', 'a1 b1'),
    seen('b1'),
    'a2: a2 b1 | a1 a2 | b1 +a2',
  ],
  ['with an empty context', record('b1', 'b1'), seen(''), 'a1: a1 b1 | a1 b1 | a1'],
  ['with a context ahead of the record', record('a1', 'a1'), seen('a1 b9'), 'a2: a2 b9 | a2 | a2 b9'],
  [
    'with a single dot',
    record('a1 b3', 'b2 b3'),
    seen('b1', { dots: clock('b3') }),
    'a2: a2 b3 | a2 b2 | b1 +a2 +b3',
  ],
  [
    'with a single dot that has not arrived',
    record('a1 b2', 'b2'),
    seen('b1', { dots: clock('b3') }),
    'must-read',
  ],
  ['with a single dot and no record', undefined, seen('', { dots: clock('b3') }), 'must-read'],
])('%s', ([, local, causality, expected]) => {
  expect(text(decide(local, causality))).toBe(expected);
});

test('stores the context with the version, without its own dot', () => {
  expect(written(decide(record('a1 b1', 'a1 b1'), seen('b1'))).clock).toEqual(clock('b1'));
  expect(written(decide(record('a1 b1', 'a1 b1'), blind('overwrite'))).clock).toEqual(clock('a1 b1'));
  expect(written(decide(record('a1 b1', 'a1 b1'), blind('add-sibling'))).clock).toEqual([]);
});

test.for<[string, string, 'writes' | 'conflict']>([
  ['all', 'a1 b1', 'writes'],
  ['more', 'a1 b2', 'writes'],
  ['less', 'a1', 'conflict'],
])('a touch whose context covers %s', ([, known, expected]) => {
  const decision = touch(record('a1 b1', 'b1'), now, undefined, { ...emptyContext, clock: clock(known) });
  expect(decision.kind === 'rejected' ? decision.why : 'writes').toBe(expected);
});

const held = (count: number): VersionedRecord => {
  const names = Array.from({ length: count }, (_, i) => `b${i + 1}`).join(' ');
  return record(`b${count}`, names);
};

test.for<[string, number, Causality, boolean]>([
  ['adding one below the limit', 3, blind('add-sibling'), true],
  ['adding one at the limit', 4, blind('add-sibling'), false],
  ['adding one above the limit', 5, blind('add-sibling'), false],
  ['replacing one at the limit', 4, seen('b1'), true],
  ['replacing one above the limit', 5, seen('b1'), true],
  ['replacing all above the limit', 9, blind('overwrite'), true],
])('with a limit of 4 siblings: %s', ([, count, causality, passes]) => {
  const decision = decide(held(count), causality, { siblingsMax: 4 });
  expect(decision.kind === 'rejected' ? decision.why : 'passes').toBe(
    passes ? 'passes' : 'too-many-siblings',
  );
});

test('the sibling limit does not apply to last-write-wins', () => {
  expect(decide(held(1), blind('add-sibling'), { siblingsMax: 1, policy: 'last-write-wins' }).kind).toBe(
    'write',
  );
});

test('a retry writes nothing, regardless of its causality', () => {
  const local = record('a1 b1', 'b1', { requestId: request(1), value: Uint8Array.of(1) });
  for (const causality of [blind('overwrite'), blind('reject'), seen('a1 b1'), seen('')]) {
    const decision = decide(local, causality, { intent: { requestId: request(1) } });
    expect(decision).toMatchObject({ kind: 'replayed', dot: dot('b1') });
    expect(decision.kind === 'replayed' && decision.record).toBe(local);
  }
});

test('a delete is replayed like a put', () => {
  const local = record('b1', 'b1', { requestId: request(1), value: undefined });
  const intent = { requestId: request(1), value: undefined };
  expect(decide(local, blind('overwrite'), { intent }).kind).toBe('replayed');
});

test('rejects a different write with a known request ID', () => {
  const local = record('b1', 'b1', { requestId: request(1) });
  const again = (value: Uint8Array | undefined): string =>
    text(decide(local, blind('overwrite'), { intent: { requestId: request(1), value } }));
  expect(again(Uint8Array.of(2))).toBe('request-id-reused');
  expect(again(undefined)).toBe('request-id-reused');
  expect(decide(local, blind('overwrite'), { intent: { requestId: request(2) } }).kind).toBe('write');
});

test.for<[string, (number | undefined)[], number | undefined]>([
  ['one', [2000], 2000],
  ['the latest of several', [2000, 3000], 3000],
  ['never, if one never expires', [2000, undefined], undefined],
  ['the latest among the live versions', [now - 1, 2000], 2000],
])('keeping the expiry: %s', ([, expiries, expected]) => {
  const versions = expiries.map(
    (expiresAt, i) => record('', `b${i + 1}`, { expiresAt }).versions[0] as Version,
  );
  const local = { clock: clock(`b${versions.length}`), versions };
  const decision = decide(local, blind('overwrite'), { intent: { expiry: { kind: 'keep' } } });
  expect(written(decision).expiresAt).toBe(expected);
});

test('a put stores its expiration time', () => {
  const at = { intent: { expiry: { kind: 'at', micros: 77 } } } satisfies Setting;
  expect(written(decide(undefined, blind('overwrite'), at)).expiresAt).toBe(77);
});

test('a write is timestamped after the record and its context', () => {
  expect(written(decide(record('b1', 'b1', { writtenAt: 5000 }), seen(''))).writtenAt).toBe(5001);
  expect(written(decide(undefined, seen('', { writtenAt: 6000 }))).writtenAt).toBe(6001);
  expect(written(decide(undefined, seen(''))).writtenAt).toBe(now);
});

test('last-write-wins keeps only the new version', () => {
  const local = record('b1', 'b1', { writtenAt: 5000 });
  for (const causality of [seen(''), blind('add-sibling'), blind('overwrite')]) {
    const decision = decide(local, causality, { policy: 'last-write-wins' });
    expect(decision.kind === 'write' && decision.record.versions.map((v) => v.writtenAt)).toEqual([5001]);
  }
});

test('a write with the current context gets the next dot', () => {
  const local = record('a1 b1', 'a1 b1');
  const causality: Causality = { kind: 'context', context: contextOf(local) };
  expect(text(decide(local, causality))).toBe('a2: a2 b1 | a2 | a2 b1');
});

const secondMicros = 1_000_000;

/** Touches a last-write-wins value by copying it, when the hybrid clock shows `at`. */
function touch(
  local: VersionedRecord,
  at: number,
  startByMicros?: number,
  condition?: CausalContext,
): WriteDecision {
  const intent: TouchIntent = {
    kind: 'touch',
    context: contextOf(local),
    condition,
    expiresAt: undefined,
    expirySum: 1,
    requestId: undefined,
    startByMicros,
  };
  return decideTouch(local, intent, {
    bucket: { conflictPolicy: 'last-write-wins', siblingsMax: 1 },
    own: { replica: replicaId(1), epochFloor: 0, nextEpoch: () => 1 },
    nowMicros: now,
    tick: (after) => Math.max(at, after + 1),
  });
}

/** Returns the timestamp that a series of touches gives a value that was written at `now`. */
function touchedAt(...secondsLater: number[]): number {
  let local = record('b1', 'b1', { writtenAt: now });
  for (const seconds of secondsLater) {
    const decision = touch(local, now + seconds * secondMicros);
    if (decision.kind === 'rejected') expect.fail(decision.why);
    local = decision.record;
  }
  return changedAt(local.versions[0] as Version);
}

test.for([4, 50, 61, 3_600])('a touch after %i seconds wins over the touches that it missed', (seconds) => {
  expect(touchedAt(seconds)).toBeGreaterThan(touchedAt(seconds - 3, seconds - 2, seconds - 1));
});

test('a touch is late once the hybrid clock has passed its start deadline', () => {
  const local = record('b1', 'b1', { writtenAt: now });
  expect(touch(local, now + 500, now + 500).kind).toBe('write');
  expect(touch(local, now + 501, now + 500)).toEqual({ kind: 'rejected', why: 'late' });
});

test('a write that keeps the expiry waits until the replica has reached its context', () => {
  const keep = { intent: { expiry: { kind: 'keep' } } } satisfies Setting;
  // b1 has an expiry, but this replica hasn't received b1.
  expect(decide(undefined, seen('b1'), keep)).toEqual({ kind: 'rejected', why: 'must-read' });
  expect(decide(record('c1', 'c1'), seen('b1'), keep)).toEqual({
    kind: 'rejected',
    why: 'must-read',
  });
  expect(written(decide(record('b1', 'b1', { expiresAt: 2000 }), seen('b1'), keep)).expiresAt).toBe(2000);
});

/** `b.2`: replica 2 in epoch 2. */
const inEpoch = (name: string, epoch: number, counter = 1): Dot => ({ ...dot(`${name}1`), epoch, counter });

test('after catching up, a compacted context supersedes the local writes that it covers', () => {
  const [old, unread] = [inEpoch('b', 1), inEpoch('b', 3)];
  const version = {
    clock: [],
    value: Uint8Array.of(7),
    writtenAt: 10,
    expiresAt: undefined,
    requestId: undefined,
  };
  const local = { clock: [old, unread], versions: [old, unread].map((made) => ({ ...version, dot: made })) };
  const context = { ...emptyContext, clock: [inEpoch('b', 2, allWrites)] };
  const write = (peers: 'unread' | 'asked'): WriteDecision =>
    decideWrite(
      local,
      {
        kind: 'write',
        value: Uint8Array.of(1),
        causality: { kind: 'context', context },
        expiry: { kind: 'never' },
        requestId: undefined,
      },
      {
        bucket: { conflictPolicy: 'siblings', siblingsMax: 9 },
        own: { replica: replicaId(1), epochFloor: 0, nextEpoch: () => 1 },
        nowMicros: now,
        peers,
        tick: (after) => after + 1,
      },
    );
  expect(write('unread')).toEqual({ kind: 'rejected', why: 'must-read' });
  const made = write('asked');
  if (made.kind === 'rejected') expect.fail(made.why);
  expect(made.record.versions.map((held) => held.dot)).toEqual([made.dot, unread]);
  // Only the client claims that epoch 2 is compacted, so the record doesn't adopt that.
  expect(made.record.clock).toEqual([made.dot, old, unread]);
  expect(made.context.clock).toEqual([made.dot, ...context.clock]);
});

test('the response to a retry covers compacted epochs that the version omits', () => {
  const closed = inEpoch('b', 2, allWrites);
  const made = record('a1', 'a1', { requestId: request(1), value: Uint8Array.of(1) });
  const local = { ...made, clock: [...made.clock, closed] };
  const causality: Causality = {
    kind: 'context',
    context: { ...emptyContext, clock: [closed] },
  };
  const decision = decide(local, causality, { intent: { requestId: request(1) } });
  expect(decision).toMatchObject({ kind: 'replayed', context: { clock: [dot('a1'), closed] } });
});

test('with last-write-wins, a backdated delete loses to a later write regardless of the clock', () => {
  const deletion = { value: undefined, keepsLater: true };
  const read = seen('b1', { writtenAt: 10 });
  const later = record('b1 b2', 'b2', { writtenAt: 12 });
  const lost = decide(later, read, { policy: 'last-write-wins', intent: deletion });
  if (lost.kind === 'rejected') expect.fail(lost.why);
  expect(lost.record.versions).toEqual(later.versions);
  const won = decide(record('b1', 'b1'), read, { policy: 'last-write-wins', intent: deletion });
  expect(written(won)).toMatchObject({ value: undefined, writtenAt: 11 });
  const usual = decide(later, read, { policy: 'last-write-wins', intent: { value: undefined } });
  expect(written(usual)).toMatchObject({ value: undefined, writtenAt: now });
});
