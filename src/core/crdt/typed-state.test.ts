import { expect, test } from 'vitest';
import { ByteMeter, ByteReader, ByteWriter } from '../binary.ts';
import { type Dot, joinClocks, type VectorClock } from '../causality/clocks.ts';
import { replicaId } from '../identity.ts';
import { type Change, type ChangeOf, type TypeName, valuesOf } from './fields.ts';
import { StateReader, StateWriter } from './state-codec.ts';
import {
  deathOfEncodedState,
  deathOfState,
  decodeState,
  deleteValue,
  encodeState,
  isLiveState,
  mergeStates,
  type TypedState,
  type Update,
  updateOfRequest,
  updateState,
} from './typed-state.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const names = (path: string): readonly Uint8Array[] => (path === '' ? [] : path.split('.').map(bytes));
const dotAt = (counter: number, replica = 1): Dot => ({ replica: replicaId(replica), epoch: 1, counter });

function change<Name extends TypeName>(path: string, type: Name, what: ChangeOf<Name>): Change {
  return { path: names(path), type, change: what } as Change;
}

/** Applies updates in order on one replica. */
function updated(
  changes: readonly (readonly Change[])[],
  { from, at = 0, ...options }: Partial<Update> & { from?: TypedState; at?: number } = {},
): TypedState | undefined {
  let state = from;
  for (const [index, some] of changes.entries()) {
    const counter = (from?.changedAt ?? 0) + index + 1;
    const write = { dot: dotAt(counter), writtenAt: counter, hasSeen: () => true };
    const update = {
      expiresAt: undefined,
      setsExpiry: false,
      requestId: undefined,
      fingerprint: 0,
      ...options,
    };
    state = updateState(state, { ...update, changes: some }, write, at);
  }
  return state;
}

/** Formats the fields as `path type value`. */
function shown(state: TypedState | undefined): readonly string[] {
  const text = (value: unknown): string =>
    value instanceof Uint8Array
      ? new TextDecoder().decode(value)
      : Array.isArray(value)
        ? value.map(text).join('+')
        : String(value);
  return valuesOf(state?.fields ?? []).map(
    ({ path, type, value }) => `${path.map(text).join('.')} ${type} ${text(value)}`,
  );
}

test('a name has a separate field for each type, at any depth', () => {
  const state = updated([
    [
      change('a', 'count', 3n),
      change('a', 'assign', bytes('x')),
      change('a.b', 'flag', true),
      change('', 'atLeast', 7n),
    ],
    [
      change('a.b', 'set', { add: [bytes('m'), bytes('l'), bytes('m')], remove: [] }),
      change('ab', 'atMost', 2n),
    ],
  ]);
  expect(shown(state)).toEqual([
    ' atLeast 7',
    'a count 3',
    'a assign x',
    'a.b flag true',
    'a.b set l+m',
    'ab atMost 2',
  ]);
  const removed = updated([[{ path: names('a'), type: 'remove' }]], { from: state as TypedState });
  expect(shown(removed)).toEqual([' atLeast 7', 'ab atMost 2']);
});

test('a recreated counter starts at 0', () => {
  const state = updated([
    [change('a', 'count', 3n)],
    [{ path: names('a'), type: 'remove' }],
    [change('a', 'count', 1n)],
  ]);
  expect(shown(state)).toEqual(['a count 1']);
});

test('a counter saturates at its limits and can move back from them', () => {
  const max = 2n ** 63n - 1n;
  const up = updated([[change('', 'count', max)], [change('', 'count', 5n)]]) as TypedState;
  expect(shown(up)).toEqual([` count ${max}`]);
  expect(shown(updated([[change('', 'count', -6n)]], { from: up }))).toEqual([` count ${max - 1n}`]);
  expect(shown(updated([[change('', 'count', -max)], [change('', 'count', -max)]]))).toEqual([
    ` count ${-max - 1n}`,
  ]);
});

test('updating an expired value starts from scratch with a new TTL', () => {
  const first = updated([[change('', 'count', 3n)]], { expiresAt: 100 }) as TypedState;
  expect([isLiveState(first, 99), isLiveState(first, 100)]).toEqual([true, false]);
  const early = updated([[change('', 'count', 1n)]], { from: first, at: 99, expiresAt: 500 });
  expect([shown(early), early?.expiry.expiresAt]).toEqual([[' count 4'], 100]);
  const late = updated([[change('', 'count', 1n)]], { from: first, at: 100, expiresAt: 500 });
  expect([shown(late), late?.expiry.expiresAt]).toEqual([[' count 1'], 500]);
  const touched = updated([[]], { from: first, at: 99, expiresAt: 700, setsExpiry: true });
  expect([shown(touched), touched?.expiry.expiresAt]).toEqual([[' count 3'], 700]);
});

test('a touch keeps the value, even if the replica has not seen it', () => {
  const first = updated([[change('', 'count', 3n)]], { expiresAt: 100 }) as TypedState;
  const never = { expiresAt: undefined, setsExpiry: true, requestId: undefined, fingerprint: 0 };
  const write = { dot: dotAt(1, 2), writtenAt: 99, hasSeen: () => true };
  const unheard = updateState(undefined, { ...never, changes: [] }, write, 99);
  const touched = mergeStates(first, unheard, { a: [dotAt(1)], b: [dotAt(1, 2)] });
  expect([shown(touched), touched?.expiry.expiresAt]).toEqual([[' count 3'], undefined]);
});

test('the latest TTL change wins, but the earlier of two initial TTLs wins', () => {
  const clocks = { a: [dotAt(1)], b: [dotAt(1, 2)] };
  const state = updated([[change('', 'count', 1n)]]) as TypedState;
  const first = (setAt: number): TypedState => ({
    ...state,
    expiry: { isFirst: true, setAt, expiresAt: 50 },
  });
  const set = (setAt: number): TypedState => ({ ...state, expiry: { isFirst: false, setAt, expiresAt: 40 } });
  for (const [earlier, later] of [
    [first(2), first(1)],
    [first(3), set(1)],
    [set(1), set(2)],
  ] as const) {
    expect(mergeStates(earlier, later, clocks)?.expiry).toBe(later.expiry);
    expect(mergeStates(later, earlier, clocks)?.expiry).toBe(later.expiry);
  }
});

test('a key that is recreated on a replica that never saw it does not inherit the old expiry', () => {
  const deleted = ({ clock, state }: Holding): Holding => ({
    clock,
    state: deleteValue(state, () => true, 70),
  });
  for (const [before, next, value, expiresAt] of [
    [made(1, 10, 60), made(2, 100, 160), 2, 160],
    [made(1, 10, 60), made(2, 59, 160), 3, 60],
    [deleted(made(1, 10, 900)), made(2, 100, undefined), 2, undefined],
    [deleted(made(1, 10, undefined)), made(2, 100, 160), 2, 160],
  ] as const) {
    const both = merged(before, next);
    expect([shown(both.state), both.state.expiry.expiresAt]).toEqual([
      [` count ${value}`, ' flag true'],
      expiresAt,
    ]);
    expect(merged(next, before)).toEqual(both);
    for (const one of [before, next, both]) expect(merged(both, one).state).toBe(both.state);
  }
  // Several replicas recreate the key, and they converge in any order.
  const three = [made(1, 10, 60), made(2, 50, 120), made(3, 100, 160)] as const;
  for (const [a, b, c] of [three, [three[1], three[2], three[0]], [three[2], three[0], three[1]]] as const) {
    const [left, right] = [merged(merged(a, b), c), merged(a, merged(b, c))];
    const ended = merged(left, right);
    expect(merged(right, left)).toEqual(ended);
    for (const one of [a, b, c, left, right]) expect(merged(ended, one).state).toBe(ended.state);
  }
});

test.each<[string, Holding]>([
  ['created', made(1, 10, 60)],
  ['touched', touched(made(1, 10, 30), 1, 20, 60, 20)],
])('a value that is still in use survives the expiry of one that another region %s', (_name, other) => {
  const created = made(2, 50, 100);
  const dot = dotAt(2, 2);
  const update = { expiresAt: 120, setsExpiry: false, requestId: undefined, fingerprint: 0 };
  const changes = [change('', 'count', 10n)];
  const state = updateState(
    created.state,
    { ...update, changes },
    { dot, writtenAt: 70, hasSeen: () => true },
    70,
  );
  const inUse = { clock: [dot], state };
  const both = merged(other, inUse);
  expect([shown(both.state)[0], both.state.expiry.expiresAt]).toEqual([' count 13', 100]);
  expect(merged(inUse, other)).toEqual(both);
  for (const part of [other, created, inUse]) expect(merged(both, part).state).toBe(both.state);
});

/** A hybrid time that is far ahead of the wall clock. */
const ahead = 9_000;

test.each<[string, Holding, Holding, count: number, expiresAt: number]>([
  ['concurrent first updates both count', made(1, 10, 60, ahead), made(2, 11, 61, ahead + 1), 3, 60],
  ['a nearly expired value still counts', made(1, 10, 60), made(2, 50, 100, 70), 3, 60],
  ['first updates by release 0.3.0 both count', made(1, ahead, 60), made(2, ahead + 1, 61), 3, 61],
  ['first updates by two releases both count', made(1, ahead, 60), made(2, 11, 61, ahead + 1), 3, 61],
  ['an expired key is recreated', made(1, 10, 60, ahead + 1), made(2, 100, 160, ahead), 2, 160],
  ['a deleted key is recreated', deletedAhead(made(1, 10, 120)), made(2, 100, 160, ahead - 1), 2, 160],
  [
    'a touched and deleted key is recreated',
    deletedAhead(touchedAhead(made(1, 10, 60))),
    made(2, 100, 160, ahead + 2),
    2,
    160,
  ],
  ['a touched key is recreated', touchedAhead(made(1, 10, 60)), made(2, 100, 160), 2, 160],
])('while the hybrid clock is ahead, %s', (_name, one, other, count, expiresAt) => {
  const both = merged(one, other);
  expect([shown(both.state)[0], both.state.expiry.expiresAt]).toEqual([` count ${count}`, expiresAt]);
  expect(merged(other, one)).toEqual(both);
  for (const part of [one, other]) expect(merged(both, part).state).toBe(both.state);
});

test('a touch overrides the expiry that it has seen, even if the wall clock has moved back', () => {
  const before = touchedAhead(made(1, 10, 60));
  const state = updated([[]], { from: before.state, at: 20, expiresAt: 50, setsExpiry: true }) as TypedState;
  expect(merged(before, { clock: [dotAt(11)], state }).state.expiry.expiresAt).toBe(50);
});

test.each<[string, earlier: Holding, stale: Holding | undefined]>([
  ['a touch by a faster clock', touched(made(1, 10, 60), 1, 30, 70, 30), made(1, 10, 60)],
  ['a touch by release 0.3.0', touchedAhead(made(1, 10, 60)), made(1, 10, 60)],
  ['the creation of the key by a faster clock', made(1, 30, 60), undefined],
])('a later touch wins on a replica that missed %s', (_name, earlier, stale) => {
  const later = touched(stale, 2, 20, 500, ahead + 1);
  expect(merged(earlier, later).state.expiry.expiresAt).toBe(500);
  expect(merged(later, earlier)).toEqual(merged(earlier, later));
});

test('a recreated key survives an old touch from a third replica while the hybrid clock is ahead', () => {
  const old = made(1, 10, 60);
  const { state } = merged(merged(old, made(2, 100, 160, ahead + 1)), touchedAhead(old));
  expect([shown(state)[0], state.expiry.expiresAt]).toEqual([' count 2', 160]);
});

const day = 86_400_000_000;

test.each([day + 160, undefined])(
  'an expired value does not join a recreated one that was touched to %s',
  (end) => {
    const recreated = touched(made(2, day + 100, day + 130), 2, day + 110, end, day + 110);
    for (const old of [made(1, 10, 60), touched(made(1, 10, 30), 1, 20, 60, 20)]) {
      const both = merged(old, recreated);
      expect([shown(both.state)[0], both.state.expiry.expiresAt]).toEqual([' count 2', end]);
      expect(merged(recreated, old)).toEqual(both);
      for (const part of [old, recreated]) expect(merged(both, part).state).toBe(both.state);
    }
  },
);

test.each<[string, Holding, Holding]>([
  ['that was live', made(1, 10, 60), touched(made(2, 11, 61), 2, 20, 80, 20)],
  ['while one wall clock is ahead', made(1, 10, 60), touched(made(2, 11, 61), 2, ahead, ahead + 50, ahead)],
  ['while one hybrid clock is ahead', made(1, 10, 60), touched(made(2, 11, 61), 2, 20, 80, day)],
  [
    'while all hybrid clocks are ahead',
    made(1, 10, 60, day),
    touched(made(2, 11, 61, day), 2, 20, undefined, day + 1),
  ],
])('a touch keeps a concurrently created value %s', (_name, one, other) => {
  expect(shown(merged(one, other).state)[0]).toBe(' count 3');
});

/** Touches the key on a replica whose wall clock shows `at`. */
function touched(
  held: Holding | undefined,
  replica: number,
  at: number,
  expiresAt: number | undefined,
  writtenAt: number,
): Holding {
  const dot = dotAt(2, replica);
  const update = { changes: [], expiresAt, setsExpiry: true, requestId: undefined, fingerprint: 0 };
  const liveAt = Math.min(at, (held?.state.expiry.expiresAt ?? Number.POSITIVE_INFINITY) - 1);
  const state = updateState(held?.state, update, { dot, writtenAt, hasSeen: () => true }, liveAt);
  return { clock: joinClocks(held?.clock ?? [], [dot]), state };
}

/** Creates the key on a replica whose wall clock shows `at`. */
function made(replica: number, at: number, expiresAt: number | undefined, writtenAt = at): Holding {
  const dot = dotAt(1, replica);
  const update = {
    expiresAt,
    setsExpiry: false,
    requestId: new Uint8Array(16).fill(replica),
    fingerprint: 0,
  };
  const changes = [change('', 'count', BigInt(replica)), change('', 'flag', true)];
  const write = { dot, writtenAt, hasSeen: () => true };
  return { clock: [dot], state: updateState(undefined, { ...update, changes }, write, at) };
}

function deletedAhead({ clock, state }: Holding): Holding {
  return { clock, state: deleteValue(state, () => true, ahead + 1) };
}

function touchedAhead({ clock, state }: Holding): Holding {
  return { clock, state: { ...state, expiry: { ...state.expiry, isFirst: false, setAt: ahead } } };
}

interface Holding {
  readonly clock: VectorClock;
  readonly state: TypedState;
}

function merged(a: Holding, b: Holding): Holding {
  const state = mergeStates(a.state, b.state, { a: a.clock, b: b.clock }) as TypedState;
  return { clock: joinClocks(a.clock, b.clock), state };
}

test('a state stops being live when it is deleted or expires', () => {
  const state = updated([[change('', 'count', 3n)]]) as TypedState;
  expect(deathOfState(state)).toBeUndefined();
  expect(deathOfState(deleteValue(state, () => true, 70))).toEqual({
    deadSinceMicros: 70,
    writtenAtMicros: 70,
    expiresAtMicros: 0,
    ttlMicros: 0,
  });
  expect(deathOfState(deleteValue(state, () => false, 70))).toBeUndefined();
  const expiring = updated([[change('', 'count', 3n)]], { expiresAt: 100 }) as TypedState;
  expect(deathOfState(expiring)).toEqual({
    deadSinceMicros: 100,
    writtenAtMicros: 1,
    expiresAtMicros: 100,
    ttlMicros: 100,
  });
  for (const one of [state, expiring, deleteValue(expiring, () => true, 70)]) {
    const encoded = encodedBy(one, [dotAt(1)]);
    expect(deathOfEncodedState(new StateReader(new ByteReader(encoded), [dotAt(1)]))).toEqual(
      deathOfState(one),
    );
  }
});

test('remembers the last 32 updates that had a request ID', () => {
  let state: TypedState | undefined;
  const idOf = (counter: number): Uint8Array => new Uint8Array(16).fill(counter);
  for (let counter = 1; counter <= 33; counter++) {
    const write = { dot: dotAt(counter), writtenAt: counter * 10, hasSeen: () => true };
    const update = { changes: [change('', 'count', 1n)], expiresAt: undefined, setsExpiry: false };
    state = updateState(state, { ...update, requestId: idOf(counter), fingerprint: counter }, write, 0);
  }
  expect(updateOfRequest(state, idOf(1))).toBeUndefined();
  expect(updateOfRequest(state, idOf(2))).toMatchObject({ ...dotAt(2), writtenAt: 20, fingerprint: 2 });
  expect(updateOfRequest(state, idOf(33))?.counter).toBe(33);
  const clock = [dotAt(33)];
  const reader = new StateReader(new ByteReader(encodedBy(state as TypedState, clock)), clock);
  expect(decodeState(reader)).toEqual(state);
});

test('rejects non-canonical bytes and dots that the clock does not cover', () => {
  const clock = [dotAt(1)];
  const state = updated([[change('', 'set', { add: [bytes('a'), bytes('b')], remove: [] })]]) as TypedState;
  const good = encodedBy(state, clock);
  const decode = (encoded: Uint8Array, by: VectorClock = clock): TypedState =>
    decodeState(new StateReader(new ByteReader(encoded), by));
  expect(decode(good)).toEqual(state);
  const swapped = good.slice();
  const [a, b] = [good.indexOf(97), good.indexOf(98)];
  swapped[a] = 98;
  swapped[b] = 97;
  expect(() => decode(swapped)).toThrow('state out of order');
  expect(() => decode(good, [])).toThrow('not covered');
  expect(() => decode(good.subarray(0, good.length - 1))).toThrow('truncated');
  const dead = good.slice();
  dead[0] = 0;
  expect(() => decode(dead)).toThrow('live flag');
});

function encodedBy(state: TypedState, clock: VectorClock): Uint8Array {
  const meter = new ByteMeter();
  encodeState(state, new StateWriter(meter, clock));
  const writer = new ByteWriter(meter.length);
  encodeState(state, new StateWriter(writer, clock));
  return writer.bytes;
}

test('a removal from an expired map leaves the expiry to a concurrent update', () => {
  const expired = updated([[change('x', 'count', 1n)]], { expiresAt: 10 });
  const restart = (changes: readonly Change[], dot: Dot, writtenAt: number, expiresAt?: number): TypedState =>
    updateState(
      expired,
      { changes, expiresAt, setsExpiry: false, requestId: undefined, fingerprint: 0 },
      { dot, writtenAt, hasSeen: () => true },
      writtenAt,
    );
  const added = restart([change('y', 'count', 1n)], dotAt(2), 20, 100);
  const removed = restart([{ path: names('x'), type: 'remove' }], dotAt(1, 2), 21);
  const merged = mergeStates(added, removed, { a: [dotAt(2)], b: [dotAt(1), dotAt(1, 2)] });
  expect([shown(merged), merged?.expiry.expiresAt]).toEqual([['y count 1'], 100]);
});

test('an expired counter is cleared even if the replica that has created it again knows its first dot', () => {
  const old = updated([[change('', 'count', 5n)], [change('', 'count', 2n)]], { expiresAt: 100 });
  const update = { expiresAt: undefined, setsExpiry: false, requestId: undefined, fingerprint: 0 };
  const write = { dot: dotAt(1, 2), writtenAt: 200, hasSeen: () => true };
  const recreated = updateState(undefined, { ...update, changes: [change('', 'count', 1n)] }, write, 200);
  const clocks = { a: [dotAt(2)], b: [dotAt(1), dotAt(1, 2)] };
  expect(shown(mergeStates(old, recreated, clocks))).toEqual([' count 1']);
});
