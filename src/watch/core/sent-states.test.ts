import fc from 'fast-check';
import { expect, test } from 'vitest';
import { mayBeOlder, nothingSent, withSent } from './sent-states.ts';

const second = 1_000_000;
const stateOf = (key: number, seconds: number) => ({ key, sum: seconds, changedAt: seconds * second });

test('accepts a repeated state, a later one and a key that has not changed recently', () => {
  const sent = withSent(nothingSent, [stateOf(1, 10), stateOf(2, 20)], 0);
  for (const state of [stateOf(1, 10), stateOf(1, 11), stateOf(3, 5)])
    expect(mayBeOlder(sent, state)).toBe(false);
  expect(mayBeOlder(sent, stateOf(2, 19))).toBe(true);
  expect(mayBeOlder(sent, { ...stateOf(2, 20), sum: 0 })).toBe(true);
});

test('an idle watch keeps only a timestamp', () => {
  const sent = withSent(nothingSent, [stateOf(1, 10), stateOf(2, 20)], 0);
  expect(withSent(sent, [], 60 * second)).toEqual({ recent: [], othersChangedAt: 20 * second });
});

test('never accepts a state that is older than the last one of its key', () => {
  const message = fc.record({ keys: fc.uniqueArray(fc.nat(200), { maxLength: 50 }), lag: fc.nat(100) });
  fc.assert(
    fc.property(fc.array(message), (messages) => {
      const times = new Map<number, number>();
      let sent = nothingSent;
      for (const { keys, lag } of messages) {
        for (const key of keys) times.set(key, (times.get(key) ?? key) + 1);
        const states = keys.map((key) => stateOf(key, times.get(key) as number));
        sent = withSent(sent, states, lag * second);
        expect(sent.recent.length).toBeLessThanOrEqual(64);
      }
      for (const [key, seconds] of times) expect(mayBeOlder(sent, stateOf(key, seconds - 1))).toBe(true);
    }),
  );
});
