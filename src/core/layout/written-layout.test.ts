import fc from 'fast-check';
import { beforeAll, expect, test } from 'vitest';
import { loadHash64 } from '../../env/xxhash.ts';
import { nodeId } from '../identity.ts';
import type { LayoutMember } from './layout.ts';
import { Placement } from './placement.ts';
import type { Hash64 } from './token.ts';
import { decideLayout, type LayoutDecision, type Ownership } from './written-layout.ts';

let hash: Hash64;
beforeAll(async () => {
  hash = await loadHash64();
});

const partitions = 64;
const member = (id: string, zone: string, weight = 1): LayoutMember => ({ id: nodeId(id), zone, weight });
const four = [member('n1', 'a'), member('n2', 'a'), member('n3', 'b'), member('n4', 'b')];

function layout(members: readonly LayoutMember[], copies: Readonly<Record<string, number>>): Ownership {
  return { members, partitions, copies: new Map(Object.entries(copies)), policies: new Map() };
}

/** Returns the decision for data written under `before` when the node starts under `after`. */
function change(before: Ownership, after: Ownership): LayoutDecision {
  const first = decideLayout(undefined, before, hash);
  return decideLayout(first.kind === 'serve' ? first.remember : '', after, hash);
}

test('serves the same layout regardless of member order', () => {
  const before = layout(four, { default: 2, carts: 3 });
  const after = layout([...four].reverse(), { carts: 3, default: 2 });
  expect(change(before, after)).toEqual(decideLayout(undefined, before, hash));
});

test.each([
  ['another zone', [four[0], four[1], four[2], member('n4', 'a')], 2, 'members.n4.zone was b and is a'],
  ['another weight', [member('n1', 'a', 4), ...four.slice(1)], 2, 'members.n1.weight was 1 and is 4'],
  ['an added member', [...four, member('n5', 'b')], 2, 'member n5 was added'],
  ['a removed member', four.slice(0, 3), 2, 'member n4 was removed'],
  [
    'a replacement with a different ID',
    [...four.slice(0, 3), member('n5', 'b')],
    2,
    'member n4 was removed (its replacement must also have the ID n4)',
    'member n5 was added',
  ],
  ['more replicas', four, 3, 'buckets.default.replication (or cluster.replication) was 2 and is 3'],
  ['fewer replicas', four, 1, 'buckets.default.replication (or cluster.replication) was 2 and is 1'],
] as const)('rejects and reports %s', (_, members, copies, ...named) => {
  const decision = change(
    layout(four, { default: 2 }),
    layout(members as LayoutMember[], { default: copies }),
  );
  expect(decision).toMatchObject({ kind: 'reject', changes: named });
  expect(decision.kind === 'reject' && decision.partitions).toBeGreaterThan(0);
});

test('serves and stores a change that keeps all replicas', () => {
  // With three replicas on three members, each member has everything regardless of zone and weight.
  const three = four.slice(0, 3);
  const after = layout([member('n1', 'x', 3), ...three.slice(1)], { default: 3 });
  expect(change(layout(three, { default: 3 }), after)).toEqual(decideLayout(undefined, after, hash));
  expect(change(layout(four, { default: 2 }), layout(four, { default: 2, carts: 3 })).kind).toBe('serve');
});

test('rejects a removed bucket that returns with another replication factor, because its data still exists', () => {
  const removed = change(layout(four, { default: 2, carts: 3 }), layout(four, { default: 2 }));
  expect(removed.kind).toBe('serve');
  const back = decideLayout(
    removed.kind === 'serve' ? removed.remember : '',
    layout(four, { default: 2, carts: 1 }),
    hash,
  );
  expect(back).toMatchObject({
    changes: ['buckets.carts.replication (or cluster.replication) was 3 and is 1'],
  });
});

test('rejects a conflict policy with another record format, unless the stored layout has none', () => {
  const under = (policy: string): Ownership => ({
    ...layout(four, { carts: 2 }),
    policies: new Map([['carts', policy]]),
  });
  expect(change(under('siblings'), under('linearizable'))).toMatchObject({
    kind: 'reject',
    changes: ['buckets.carts.conflict_policy was siblings and is linearizable'],
  });
  expect(change(under('linearizable'), under('last-write-wins')).kind).toBe('reject');
  expect(change(under('siblings'), under('last-write-wins')).kind).toBe('serve');
  expect(change(under('last-write-wins'), under('siblings')).kind).toBe('serve');
  const earlier = JSON.stringify({ members: four, copies: { carts: 2 } });
  expect(decideLayout(earlier, under('siblings'), hash)).toEqual(
    decideLayout(undefined, under('siblings'), hash),
  );
});

test('treats unrecognized text as corrupt', () => {
  for (const text of ['', '{', '{}', '{"members":[]}', 'null'])
    expect(decideLayout(text, layout(four, { default: 2 }), hash)).toEqual({ kind: 'corrupt' });
});

test('serves a layout if and only if every partition keeps its replicas', { tags: 'gate' }, () => {
  const someMembers = fc
    .uniqueArray(fc.constantFrom('n1', 'n2', 'n3', 'n4', 'n5'), { minLength: 3 })
    .chain((ids) =>
      fc.tuple(
        ...ids.map((id) =>
          fc.record({ zone: fc.constantFrom('a', 'b'), weight: fc.constantFrom(1, 2) }).map((rest) => ({
            id: nodeId(id),
            ...rest,
          })),
        ),
      ),
    );
  fc.assert(
    fc.property(someMembers, someMembers, fc.integer({ min: 1, max: 3 }), (before, after, copies) => {
      const owners = (members: readonly LayoutMember[]): string[] => {
        const placement = new Placement(
          { version: 1, members, replication: copies, partitions },
          copies,
          hash,
        );
        return Array.from({ length: partitions }, (_, partition) =>
          [...placement.replicas(partition as never)].sort().join(),
        );
      };
      const same = owners(before).join(' ') === owners(after).join(' ');
      const decision = change(layout(before, { default: copies }), layout(after, { default: copies }));
      expect(decision.kind).toBe(same ? 'serve' : 'reject');
    }),
    { numRuns: 200 },
  );
});
