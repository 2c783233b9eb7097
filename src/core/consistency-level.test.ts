import { expect, test } from 'vitest';
import {
  type ConsistencyLevel,
  quorumOf,
  requirementOf,
  responsesNeeded,
  restoreResponsesOf,
} from './consistency-level.ts';
import { nodeId } from './identity.ts';

/** The required responses for N = 1 to 5. `-` means invalid. */
const table: readonly (readonly [ConsistencyLevel, string, string])[] = [
  // level            reads        writes
  ['any', '- - - - -', '1 1 1 1 1'],
  ['one', '1 1 1 1 1', '1 1 1 1 1'],
  ['two', '- 2 2 2 2', '- 2 2 2 2'],
  ['three', '- - 3 3 3', '- - 3 3 3'],
  ['quorum', '1 2 2 3 3', '1 2 2 3 3'],
  ['all', '1 2 3 4 5', '1 2 3 4 5'],
  ['local-one', '1 1 1 1 1', '1 1 1 1 1'],
  ['local-quorum', '1 2 2 3 3', '1 2 2 3 3'],
  ['each-quorum', '1 2 2 3 3', '1 2 2 3 3'],
];

const sizes = [1, 2, 3, 4, 5];

for (const [level, reads, writes] of table) {
  test(`level ${level}`, () => {
    for (const [operation, expected] of [
      ['read', reads],
      ['write', writes],
    ] as const) {
      const needed = sizes.map((n) => {
        const requirement = responsesNeeded({ kind: 'level', level }, n, operation);
        return requirement.kind === 'invalid' ? '-' : requirement.responses;
      });
      expect([operation, needed.join(' ')]).toEqual([operation, expected]);
    }
  });
}

test('a hint counts only for a write at ANY', () => {
  for (const [level] of table) {
    const requirement = responsesNeeded({ kind: 'level', level }, 3, 'write');
    expect([level, requirement.kind === 'required' && requirement.hintCounts]).toEqual([
      level,
      level === 'any',
    ]);
  }
});

test('an explicit replica count must be from 1 to N', () => {
  for (const n of sizes) {
    for (const count of [0, 1, n, n + 1, -1, 1.5, Number.NaN]) {
      const requirement = responsesNeeded({ kind: 'replicas', count }, n, 'read');
      if (count === 1 || count === n)
        expect(requirement).toMatchObject({ kind: 'required', responses: count });
      else expect(requirement.kind).toBe('invalid');
    }
  }
});

test('two quorums always share a replica', () => {
  for (const n of sizes) expect(2 * quorumOf(n)).toBeGreaterThan(n);
});

test('a restore reaches a member of every quorum that included the corrupt replica', () => {
  for (const n of sizes) {
    const others = n - 1;
    const inQuorum = quorumOf(n) - 1;
    // In the worst case, every replica outside the quorum responds first.
    const notInQuorum = others - inQuorum;
    const needed = restoreResponsesOf(n);
    expect(needed).toBeLessThanOrEqual(others);
    if (inQuorum > 0) expect(needed).toBe(notInQuorum + 1);
    else expect(needed).toBe(others);
  }
});

test('a level applies to each replica set and is capped at the size of the set', () => {
  const owners = [['A', 'B'].map(nodeId), ['A', 'B', 'C', 'D'].map(nodeId)];
  expect(requirementOf({ kind: 'level', level: 'quorum' }, owners, 'read')).toEqual({
    kind: 'required',
    groups: [
      { nodes: owners[0], responses: 2 },
      { nodes: owners[1], responses: 3 },
    ],
    hintCounts: false,
  });
  expect(requirementOf({ kind: 'level', level: 'any' }, owners, 'write')).toMatchObject({ hintCounts: true });
  for (const strength of [
    { kind: 'level', level: 'three' },
    { kind: 'replicas', count: 3 },
  ] as const) {
    expect(requirementOf(strength, owners, 'write')).toMatchObject({
      groups: [{ responses: 2 }, { responses: 3 }],
    });
  }
  expect(requirementOf({ kind: 'level', level: 'any' }, owners, 'read')).toMatchObject({ kind: 'invalid' });
});
