import { expect, test } from 'vitest';
import type { Arrangement } from '../cluster-map/cluster-map.ts';
import type { Bucket } from './bucket.ts';
import { copiesMax, copiesOf, ownerClass, ownerClasses } from './owner-class.ts';

test('each pair of replication factors has a distinct one-byte class, and the class of N is N', () => {
  const classes = new Set<number>();
  for (let present = 1; present <= copiesMax; present++) {
    for (let other = 1; other <= copiesMax; other++) {
      const pair = { present, other };
      expect(copiesOf(ownerClass(pair, 'copy'), 'copy')).toEqual(pair);
      expect(copiesOf(ownerClass(pair, 'cleanup'), 'cleanup')).toEqual(pair);
      classes.add(ownerClass(pair, 'copy'));
      // The arrangements swap in the cleanup phase, but the class stays the same.
      expect(ownerClass({ present: other, other: present }, 'cleanup')).toBe(ownerClass(pair, 'joint'));
    }
    expect(ownerClass({ present, other: present }, undefined)).toBe(present);
  }
  expect([classes.size, Math.max(...classes)]).toEqual([225, 254]);
});

test('a bucket whose N is changing gets a separate class and needs a newer format', () => {
  const withCopies = (copies: Readonly<Record<string, number>>): Arrangement => ({
    members: [],
    buckets: Object.entries(copies).map(([name, replication]) => ({ name, replication }) as Bucket),
  });
  const present = withCopies({ a: 3, b: 3, c: 5 });
  const other = withCopies({ a: 3, b: 5, c: 5 });
  const change = { step: 'copy', other } as const;
  const [a, b, c] = ownerClasses({ present, change }).values();
  expect([a, c]).toEqual([3, 5]);
  expect([a, c]).not.toContain(b);
  expect([...ownerClasses({ present: other, change: undefined }).values()]).toEqual([3, 5, 5]);
});
