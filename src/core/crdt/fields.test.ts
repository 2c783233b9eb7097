import fc from 'fast-check';
import { expect, test } from 'vitest';
import { replicaId } from '../identity.ts';
import type { Write } from './data-type.ts';
import { type Change, changeFields, type Fields } from './fields.ts';

function writeOf(counter: number): Write {
  return { dot: { replica: replicaId(1), epoch: 1, counter }, writtenAt: counter, hasSeen: () => true };
}

const names = fc.array(
  fc.integer({ min: 1, max: 3 }).map((byte) => Uint8Array.of(byte)),
  { maxLength: 2 },
);
const changes = fc.array(
  fc.oneof<fc.Arbitrary<Change>[]>(
    fc.record({ path: names, type: fc.constant('count'), change: fc.bigInt(-2n, 2n) }),
    fc.record({ path: names, type: fc.constant('flag'), change: fc.boolean() }),
    fc.record({ path: names, type: fc.constant('set'), change: fc.record({ add: names, remove: names }) }),
    fc.record({ path: names, type: fc.constant('remove') }),
  ),
  { maxLength: 30, size: 'max' },
);

test('changes that are applied together give the same fields as one at a time', () => {
  fc.assert(
    fc.property(changes, changes, (earlier, later) => {
      const start = changeFields([], earlier, writeOf(1));
      const expected = later.reduce<Fields>((fields, one) => changeFields(fields, [one], writeOf(2)), start);
      expect(changeFields(start, later, writeOf(2))).toEqual(expected);
    }),
  );
});
