import fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Version } from '../../core/causality/record.ts';
import type { ReplicaId } from '../../core/identity.ts';
import { mayBeOlder, nothingSent, sentAgain, withoutReplicated, withSent } from './sent-states.ts';

const second = 1_000_000;

/** Returns a state with one sibling from each replica. */
function stateOf(key: number, ...counters: readonly number[]) {
  const clock = counters.map((counter, replica) => ({ replica: replica as ReplicaId, epoch: 1, counter }));
  return { key, record: { clock, versions: clock.map((dot) => ({ dot }) as Version) } };
}

test('accepts a repeated state, a later one and another key, but not an older or concurrent state', () => {
  const sent = withSent(nothingSent, [stateOf(1, 10), stateOf(2, 20)], second);
  for (const state of [stateOf(1, 10), stateOf(1, 11), stateOf(1, 10, 1), stateOf(3, 5)])
    expect(mayBeOlder(sent, state)).toBe(false);
  for (const state of [stateOf(2, 19), stateOf(2, 19, 50)]) expect(mayBeOlder(sent, state)).toBe(true);
});

test.each([1, 100])('forgets %i writes once every replica has them', (count) => {
  const states = Array.from({ length: count }, (_, key) => stateOf(key, 1));
  const sent = withSent(nothingSent, states, 20 * second);
  expect(withoutReplicated(sent, 24 * second)).toEqual(sent);
  expect(withoutReplicated(sent, 25 * second)).toBe(nothingSent);
  expect(withoutReplicated(sentAgain(sent, 21 * second), 25 * second)).not.toBe(nothingSent);
});

test('never accepts a state that lacks a write of the last one of its key', () => {
  fc.assert(
    fc.property(fc.array(fc.uniqueArray(fc.nat(200), { maxLength: 50 })), (messages) => {
      const counters = new Map<number, number>();
      let sent = nothingSent;
      for (const keys of messages) {
        for (const key of keys) counters.set(key, (counters.get(key) ?? 0) + 1);
        const states = keys.map((key) => stateOf(key, counters.get(key) as number));
        sent = withSent(sent, states, second);
        expect(sent.recent.length).toBeLessThanOrEqual(64);
      }
      for (const [key, counter] of counters)
        expect(mayBeOlder(sent, stateOf(key, counter - 1, 9))).toBe(true);
    }),
  );
});
