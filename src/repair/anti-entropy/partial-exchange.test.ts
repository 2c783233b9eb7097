import { expect, test, vi } from 'vitest';
import { compare, pair } from '../../../test/support/services/compared-pair.ts';
import { keyOf } from '../../../test/support/services/wired-node.ts';
import { partitionId } from '../../core/identity.ts';

const keys = Array.from({ length: 200 }, (_, number) => `k${number}`);

test.each(['here', 'there'])(
  'repairs the other partitions while a tree is missing %s, but proves nothing',
  async (where) => {
    const { a, b } = await pair();
    const building = where === 'here' ? a : b;
    const unbuilt = partitionId(3);
    await building.trees.emptied(unbuilt, [], async () => {}, true);
    expect((await compare(a, b, { allowsPartial: true })).outcome).toEqual({ kind: 'not-ready', where });

    for (const [at, key] of keys.entries()) await (at % 2 === 0 ? a : b).write(key, 'v');
    const skipped = keys.filter((key) => a.records.place(keyOf(key)).partition === unbuilt).length;
    expect(await compare(a, b)).toMatchObject({
      outcome: { kind: 'not-ready' },
      counts: { keysRepaired: 0 },
    });
    expect(await compare(a, b, { allowsPartial: true })).toMatchObject({
      outcome: { kind: 'not-ready', where },
      counts: { keysRepaired: keys.length - skipped },
    });

    await building.trees.rebuild(unbuilt);
    expect(await compare(a, b)).toMatchObject({
      outcome: { kind: 'equal' },
      counts: { keysRepaired: skipped },
    });
  },
);

test('one differing leaf reads only the values under that leaf', async () => {
  const { a, b } = await pair();
  for (const key of keys) await b.receive(key, await a.write(key, 'v'));
  await a.write('k7', 'new');
  const [entries, read] = [vi.spyOn(b.store, 'entries'), vi.spyOn(b.store, 'read')];
  expect((await compare(a, b)).counts.keysRepaired).toBe(1);
  expect(entries).toHaveBeenCalledTimes(0);
  expect(read.mock.calls.length).toBeLessThan(5);
});
