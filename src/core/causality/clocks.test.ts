import { describe, expect, test } from 'vitest';
import { type ClockOrder, compareClocks } from '../../../test/support/clock-order.ts';
import { replicaId } from '../identity.ts';
import {
  aheadMicrosMax,
  compareActors,
  compareDots,
  coordinatingActor,
  counterOf,
  covers,
  type Dot,
  descends,
  dotText,
  HybridClock,
  joinClocks,
  latestOf,
  provesAmnesia,
  sameDot,
  timeMicrosMax,
  type VectorClock,
  withDot,
} from './clocks.ts';

describe('dot', () => {
  const dot = (replica: number, epoch: number, counter: number): Dot => ({
    replica: replicaId(replica),
    epoch,
    counter,
  });
  const largest = 2 ** 53 - 1;

  const ordered = [
    dot(1, 1, 1),
    dot(1, 1, 2),
    dot(1, 1, largest),
    dot(1, 2, 1),
    dot(1, 0xffff_ffff, 1),
    dot(2, 1, 1),
    dot(largest - 1, 9, 9),
    dot(largest, 1, 1),
  ];

  test('dots are ordered by replica, epoch and counter, over the whole range', () => {
    ordered.forEach((a, i) => {
      ordered.forEach((b, j) => {
        expect(Math.sign(compareDots(a, b))).toBe(Math.sign(i - j));
        expect(sameDot(a, { ...b })).toBe(i === j);
      });
    });
  });

  test('actors are ordered without their counters', () => {
    expect(compareActors(dot(1, 2, 3), dot(1, 2, 9))).toBe(0);
    expect(compareActors(dot(1, 3, 1), dot(1, 2, 9))).toBeGreaterThan(0);
    expect(compareActors(dot(1, 3, 1), dot(2, 2, 9))).toBeLessThan(0);
  });

  test('formats the replica as 14 hexadecimal digits', () => {
    expect(dotText(dot(255, 3, 12))).toBe('000000000000ff:3:12');
    expect(dotText(dot(largest, 1, 1))).toBe('1fffffffffffff:1:1');
  });
});

describe('vector clock', () => {
  /** `a1:5`: replica 1 ("a"), epoch 1, counter 5. */
  function dot(text: string): Dot {
    const [actor = '', counter = ''] = text.split(':');
    return {
      replica: replicaId(actor.charCodeAt(0) - 96),
      epoch: Number(actor.slice(1)),
      counter: Number(counter),
    };
  }

  function clock(text: string): VectorClock {
    return text === '' ? [] : text.split(' ').map(dot);
  }

  test.for<[string, string, ClockOrder, string]>([
    ['', '', 'equal', ''],
    ['', 'a1:1', 'before', 'a1:1'],
    ['a1:1', 'a1:2', 'before', 'a1:2'],
    ['a1:1', 'b1:1', 'concurrent', 'a1:1 b1:1'],
    ['a1:1 c1:3', 'b1:1 c1:2', 'concurrent', 'a1:1 b1:1 c1:3'],
    ['a1:9', 'a2:1', 'concurrent', 'a1:9 a2:1'],
    ['a1:1 b1:1 c1:1', 'b1:1', 'after', 'a1:1 b1:1 c1:1'],
    ['a1:2 b1:1', 'a1:1 b1:2', 'concurrent', 'a1:2 b1:2'],
  ])('%s and %s are %s, and join to %s', ([left, right, order, joined]) => {
    const [a, b] = [clock(left), clock(right)];
    const reverse: Record<ClockOrder, ClockOrder> = {
      equal: 'equal',
      before: 'after',
      after: 'before',
      concurrent: 'concurrent',
    };
    expect(compareClocks(a, b)).toBe(order);
    expect(compareClocks(b, a)).toBe(reverse[order]);
    expect(descends(a, b)).toBe(order === 'equal' || order === 'after');
    expect(joinClocks(a, b)).toEqual(clock(joined));
    expect(joinClocks(b, a)).toEqual(clock(joined));
  });

  test('a join reuses an argument that equals the result', () => {
    const [small, large] = [clock('a1:1'), clock('a1:2 b1:1')];
    expect(joinClocks(small, large)).toBe(large);
    expect(joinClocks(large, small)).toBe(large);
  });

  test.for<[string, string, string]>([
    ['', 'b1:1', 'b1:1'],
    ['b1:1', 'a1:1', 'a1:1 b1:1'],
    ['b1:1', 'c1:1', 'b1:1 c1:1'],
    ['a1:1 c1:1', 'b1:4', 'a1:1 b1:4 c1:1'],
    ['a1:1 b1:4 c1:1', 'b1:5', 'a1:1 b1:5 c1:1'],
    ['a1:1 b1:4 c1:1', 'b1:3', 'a1:1 b1:4 c1:1'],
    ['a1:1 a3:1', 'a2:1', 'a1:1 a2:1 a3:1'],
  ])('%s with %s is %s', ([before, added, after]) => {
    const given = clock(before);
    const copy = structuredClone(given);
    expect(withDot(given, dot(added))).toEqual(clock(after));
    expect(given).toEqual(copy);
  });

  test('a clock covers earlier writes in the same epoch only', () => {
    const known = clock('a1:5 a3:2');
    expect([1, 5, 6].map((counter) => covers(known, dot(`a1:${counter}`)))).toEqual([true, true, false]);
    expect(covers(known, dot('a2:1'))).toBe(false);
    expect(covers(known, dot('b1:1'))).toBe(false);
    expect([counterOf(known, dot('a3:1')), counterOf(known, dot('b1:1'))]).toEqual([2, 0]);
  });

  test('latestOf returns the entry with the greatest epoch', () => {
    const known = clock('a1:5 a3:2 b1:9');
    expect(latestOf(known, replicaId(1))).toEqual(dot('a3:2'));
    expect(latestOf(known, replicaId(2))).toEqual(dot('b1:9'));
    expect(latestOf(known, replicaId(3))).toBeUndefined();
  });
});

describe('actor', () => {
  const me = replicaId(7);
  const other = replicaId(9);
  const clock = (...entries: [replica: number, epoch: number, counter: number][]): VectorClock =>
    entries.map(([replica, epoch, counter]) => ({ replica: replicaId(replica), epoch, counter }));

  test.for<[string, VectorClock | undefined, VectorClock, boolean]>([
    ['the sender has no writes by this replica', clock([7, 1, 1]), clock([9, 1, 5]), false],
    ['no local record, and the sender has a write by this replica', undefined, clock([7, 1, 1]), true],
    ['no local record, and the sender has no write by this replica', undefined, clock([9, 1, 1]), false],
    ['the record was never written here', clock([9, 1, 1]), clock([7, 1, 1]), true],
    ['a later counter', clock([7, 2, 3]), clock([7, 2, 4]), true],
    ['equal clocks', clock([7, 2, 3]), clock([7, 2, 3]), false],
    ['an earlier counter', clock([7, 2, 3]), clock([7, 2, 2]), false],
    ['a later epoch, whatever its counter', clock([7, 2, 3]), clock([7, 3, 1]), true],
    ['an earlier epoch, whatever its counter', clock([7, 2, 3]), clock([7, 1, 99]), false],
  ])('amnesia: %s', ([, local, incoming, expected]) => {
    expect(provesAmnesia(local, incoming, me)).toBe(expected);
  });

  test.for<[string, VectorClock | undefined, VectorClock, number, number]>([
    ['no local record', undefined, [], 0, 50],
    ['never wrote this key', clock([9, 1, 1]), [], 0, 50],
    ['continues its greatest epoch', clock([7, 2, 3], [7, 4, 1]), [], 0, 4],
    ['the context is ahead', clock([7, 2, 3]), clock([7, 2, 4]), 0, 50],
    ['the context is equal', clock([7, 2, 3]), clock([7, 2, 3]), 0, 2],
    ['its epoch is below the floor', clock([7, 2, 3]), [], 3, 50],
    ['its epoch is at the floor', clock([7, 3, 3]), [], 3, 3],
  ])('coordinating: %s', ([, local, context, epochFloor, epoch]) => {
    const own = { replica: me, epochFloor, nextEpoch: () => 50 };
    const actor = coordinatingActor(local, context, own);
    expect([actor.replica, actor.epoch]).toEqual([me, epoch]);
    expect(actor.replica).not.toBe(other);
  });
});

describe('hybrid clock', () => {
  function at(micros: number, startAt = 0): { wall: { micros: number }; clock: HybridClock } {
    const wall = { micros };
    return { wall, clock: new HybridClock(() => wall.micros, startAt) };
  }

  test('follows the wall clock, and advances while that is stopped', () => {
    const { wall, clock } = at(1000);
    expect([clock.tick(0), clock.tick(0)]).toEqual([1000, 1001]);
    wall.micros = 5000;
    expect(clock.tick(0)).toBe(5000);
    expect(clock.last).toBe(5000);
  });

  test('does not follow the wall clock backward', () => {
    const { wall, clock } = at(5000);
    clock.tick(0);
    wall.micros = 10;
    expect([clock.tick(0), clock.tick(0)]).toEqual([5001, 5002]);
  });

  test('resumes from the persisted watermark', () => {
    const { clock } = at(10, 9000);
    expect(clock.last).toBe(9000);
    expect(clock.tick(0)).toBe(9001);
  });

  test.for<[after: number, expected: number]>([
    [999, 1000],
    [1000, 1001],
    [1500, 1501],
  ])('at time 1000, tick(%i) returns %i', ([after, expected]) => {
    const { clock } = at(1000);
    expect(clock.tick(after)).toBe(expected);
    expect(clock.last).toBe(expected);
  });

  test('adopts a peer time up to 10 s ahead', () => {
    const { clock } = at(1000);
    expect(clock.observe(1000 + aheadMicrosMax)).toBe(true);
    expect(clock.last).toBe(1000 + aheadMicrosMax);
    expect(clock.observe(1001 + aheadMicrosMax)).toBe(false);
    expect(clock.last).toBe(1000 + aheadMicrosMax);
    expect(clock.observe(5)).toBe(true);
    expect(clock.last).toBe(1000 + aheadMicrosMax);
  });

  test('orders a write after a far-future time without advancing the clock', () => {
    const { clock } = at(1000);
    const far = 1001 + aheadMicrosMax;
    expect(clock.tick(far)).toBe(far + 1);
    expect(clock.tick(0)).toBe(1000);
    expect(clock.tick(1000 + aheadMicrosMax)).toBe(far);
    expect(clock.tick(0)).toBe(far + 1);
  });

  test('never exceeds the maximum timestamp', () => {
    const { clock } = at(1000);
    expect(clock.tick(Number.MAX_SAFE_INTEGER)).toBe(timeMicrosMax);
    expect(clock.tick(timeMicrosMax - 1)).toBe(timeMicrosMax);
    expect(clock.tick(timeMicrosMax)).toBe(timeMicrosMax);
    expect(clock.tick(0)).toBe(1000);
  });

  test('the limit on clock skew is configurable', () => {
    const clock = new HybridClock(() => 1000, 0, 50);
    expect([clock.observe(1051), clock.observe(1050), clock.last]).toEqual([false, true, 1050]);
  });
});
