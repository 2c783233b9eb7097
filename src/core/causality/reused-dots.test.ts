import { expect, test } from 'vitest';
import { maximum, minimum } from '../crdt/extremum.ts';
import { lwwRegister } from '../crdt/lww-register.ts';
import { replicaId } from '../identity.ts';
import { mergeRecords } from './record.ts';

const dot = { replica: replicaId(1), epoch: 1, counter: 2 };
const clocks = { a: [dot], b: [dot] };

test.each(['siblings', 'last-write-wins'] as const)(
  '%s: replicas that hold different writes under one dot converge on the later write',
  (policy) => {
    const written = (text: string, writtenAt: number) => ({
      clock: [dot],
      versions: [
        { dot, clock: [], value: Buffer.from(text), writtenAt, expiresAt: undefined, requestId: undefined },
      ],
    });
    const [earlier, later] = [written('tea', 10), written('coffee', 20)];
    expect(mergeRecords(earlier, later, policy)).toBe(later);
    expect(mergeRecords(later, earlier, policy)).toBe(later);
  },
);

test('registers that hold different values under one dot converge on the later value', () => {
  const earlier = [{ ...dot, writtenAt: 10, value: Buffer.from('tea') }];
  const later = [{ ...dot, writtenAt: 20, value: Buffer.from('coffee') }];
  expect(lwwRegister.merge(earlier, later, clocks)).toEqual(later);
  expect(lwwRegister.merge(later, earlier, clocks)).toBe(later);
});

test.each([
  ['maximum', maximum, 7n],
  ['minimum', minimum, 3n],
])('a %s that holds different values under one dot converges on the extreme value', (_, type, value) => {
  const [low, high] = [[{ ...dot, value: 3n }], [{ ...dot, value: 7n }]];
  expect(type.merge(low, high, clocks)).toEqual([{ ...dot, value }]);
  expect(type.merge(high, low, clocks)).toEqual([{ ...dot, value }]);
});
