import { expect, test } from 'vitest';
import { type KeyState, type Violations, violationFigures, violationsOf, type Write } from './journal.ts';

type Case = readonly [
  name: string,
  writes: readonly Partial<Write>[],
  state: KeyState,
  broken?: keyof Violations,
];

const put = { adds: 'a' };
const cases: readonly Case[] = [
  ['concurrent puts become siblings', [put, { adds: 'b' }], ['a', 'b']],
  ['a concurrent put is dropped', [put, { adds: 'b' }], ['b'], 'lost'],
  ['a put supersedes what it read', [put, { adds: 'b', removes: ['a'] }], ['b']],
  ['an overwritten value returns', [put, { adds: 'b', removes: ['a'] }], ['a', 'b'], 'returned'],
  ['a deleted value returns', [put, { removes: ['a'] }], ['a'], 'returned'],
  ['a delete drops a value that it did not read', [put, { adds: 'b' }, { removes: ['b'] }], [], 'lost'],
  ['an unknown delete takes effect', [put, { removes: ['a'], outcome: 'unknown' }], []],
  ['an unknown delete has no effect', [put, { removes: ['a'], outcome: 'unknown' }], ['a']],
  ['a rejected delete takes effect', [put, { removes: ['a'], outcome: 'not-applied' }], [], 'lost'],
  ['an unknown put takes effect', [{ ...put, outcome: 'unknown' }], ['a']],
  ['an unknown put has no effect', [{ ...put, outcome: 'unknown' }], []],
  ['a rejected put takes effect', [{ ...put, outcome: 'not-applied' }], ['a'], 'unwritten'],
  ['an unknown increment takes effect', [{ amount: 2 }, { amount: 3, outcome: 'unknown' }], 5],
  ['an unknown increment has no effect', [{ amount: 2 }, { amount: 3, outcome: 'unknown' }], 2],
  ['an increment is lost', [{ amount: 2 }, { amount: 3 }], 3, 'miscounted'],
  ['a rejected increment counts', [{ amount: 2 }, { amount: 3, outcome: 'not-applied' }], 5, 'miscounted'],
];

test.each(cases.map(([name, writes, state, broken]) => ({ name, writes, state, broken })))(
  '$name',
  ({ writes, state, broken }) => {
    const journal = writes.map((write): Write => ({ region: 'eu', key: 'k', outcome: 'applied', ...write }));
    const found = violationsOf(journal, new Map([['k', state]]));
    const kinds = Object.entries(found).flatMap(([kind, examples]) => (examples.length > 0 ? [kind] : []));
    expect(kinds).toEqual(broken === undefined ? [] : [broken]);
    expect(violationFigures('eu', found, () => {}).filter(({ kept }) => !kept)).toHaveLength(kinds.length);
  },
);

test('a key that was not read cannot pass', () => {
  expect(() => violationsOf([{ region: 'eu', key: 'k', outcome: 'applied' }], new Map())).toThrow(
    'k was not read',
  );
});
