import { expect, test } from 'vitest';
import { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { configurationDifferences, rejectionIn } from './hello.ts';

function differences(one: unknown, other: unknown): readonly string[] {
  const text = (value: unknown): string => (typeof value === 'string' ? value : JSON.stringify(value));
  return configurationDifferences(
    { node: 'n1', configuration: text(one) },
    { node: 'n2', configuration: text(other) },
  );
}

test('a difference names the path, both values and both nodes', () => {
  expect(differences({ replication: 3, q: { bits: 4 } }, { replication: 3, q: { bits: 5 } })).toEqual([
    'q.bits: 4 on "n1", 5 on "n2"',
  ]);
});

test('matches list elements by ID or name instead of by position', () => {
  const one = {
    members: [
      { id: 'a', weight: 1 },
      { id: 'b', weight: 1 },
    ],
    buckets: [{ name: 'x', ttl: 1 }],
  };
  const other = { members: [{ id: 'b', weight: 2 }], buckets: [{ name: 'x', ttl: 2 }] };
  expect(differences(one, other)).toEqual([
    'members[a]: {"id":"a","weight":1} on "n1", nothing on "n2"',
    'members[b].weight: 1 on "n1", 2 on "n2"',
    'buckets[x].ttl: 1 on "n1", 2 on "n2"',
  ]);
});

test('compares other lists by position', () => {
  expect(differences({ seeds: ['a', 'b'] }, { seeds: ['a', 'c', 'd'] })).toEqual([
    'seeds[1]: "b" on "n1", "c" on "n2"',
    'seeds[2]: nothing on "n1", "d" on "n2"',
  ]);
});

test('shows five differences, counts the rest, and truncates long values', () => {
  const one = Object.fromEntries(Array.from({ length: 9 }, (_, i) => [`f${i}`, i]));
  const other = Object.fromEntries(Array.from({ length: 9 }, (_, i) => [`f${i}`, 'x'.repeat(500)]));
  const found = differences(one, other);
  expect(found.length).toBe(6);
  expect(found[5]).toBe('and 4 more');
  expect(found.every((line) => line.length < 200)).toBe(true);
});

test('reports invalid JSON, mismatched types and deep nesting as differences without crashing', () => {
  expect(differences('{', '{}')).toEqual(['the configuration of "n1" is not JSON']);
  expect(differences('{}', '[]')).toEqual(['all: {} on "n1", [] on "n2"']);
  expect(differences('3', 'null')).toEqual(['all: 3 on "n1", null on "n2"']);
  const deep = (leaf: number): string => `${'{"a":'.repeat(1_000)}${leaf}${'}'.repeat(1_000)}`;
  expect(differences(deep(1), deep(2)).length).toBe(1);
  expect(differences('{"a":1,"b":2}', '{"b":2,"a":1}')).toEqual([
    'the values are equal, but their order or formatting differs',
  ]);
  // `__proto__` is treated like any other field.
  expect(differences('{"__proto__":1}', '{}')).toEqual(['__proto__: 1 on "n1", nothing on "n2"']);
});

test('a response from the wrong node is reported with its address', () => {
  const own = Hello.fromPartial({ protocolVersion: 3 });
  const rejection = (self: Partial<Hello> | undefined, peer: string): string | undefined =>
    rejectionIn(
      { accepted: true, refusal: '', self: self && Hello.fromPartial(self), setBack: false, outdated: false },
      { peer, address: 'a:1', own },
    );
  const self = { nodeId: 'n3', protocolVersion: 3 };
  expect(rejection(self, 'n3')).toBeUndefined();
  expect(rejection(self, 'n2')).toBe(
    'the node at a:1 is "n3", not "n2": check both addresses in the configuration',
  );
  expect(rejection(undefined, 'n2')).toBe('the node at a:1 did not identify itself');
});
