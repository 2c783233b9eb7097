import { expect, test } from 'vitest';
import { memberOf, settledMap } from '../../../test/support/cluster-maps.ts';
import type { ClusterMap, MapMember } from '../../core/cluster-map/cluster-map.ts';
import { nodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { loadHash64 } from '../../env/xxhash.ts';
import { type ChangeRequest, type PlannedChange, planChange } from './change-plan.ts';
import { beginChange, nextStepOf } from './change-steps.ts';

const hash = await loadHash64();
const member = (id: string) => memberOf(id, { host: `127.0.0.${id.slice(1)}`, zone: `zone-${id}` });
const bucket = { name: 'default', replication: 3 } as Bucket;
const present = { members: ['n1', 'n2', 'n3'].map(member), buckets: [bucket] };
const settled = settledMap(present, { number: 3, partitions: 4096, replication: 3 });
const [n1, n2, n4] = ['n1', 'n2', 'n4'].map(nodeId) as [MapMember['id'], MapMember['id'], MapMember['id']];

function planned(
  request: ChangeRequest,
  map = settled,
): Extract<PlannedChange, { readonly kind: 'planned' }> {
  const plan = planChange(map, request, hash);
  if (plan.kind === 'rejected') throw new Error(plan.reason);
  return plan;
}

const copying: ClusterMap = {
  ...beginChange(settled, planned({ add: [member('n4')] }).next, { nodes: [], stores: [] }),
  deciders: [],
};

const four = { ...settled, present: copying.change?.other ?? settled.present };

test('a fourth member takes its share from all others, and nothing else moves', () => {
  const { moves } = planned({ add: [member('n4')] });
  const [first, second, third, fourth] = moves.members;
  expect(moves.of).toBe(3 * 4096);
  expect(fourth).toMatchObject({ node: 'n4', before: 0, after: moves.copies, gains: moves.copies });
  expect(moves.copies).toBeGreaterThan(2_000);
  expect(moves.copies).toBeLessThan(4_000);
  for (const one of [first, second, third]) expect(one).toMatchObject({ before: 4096, gains: 0 });
});

test('a replacement takes exactly the partitions of the node that it replaces, and its weight', () => {
  const by = { ...member('n5'), zone: 'zone-n2' };
  const { next, moves, notes } = planned({ replace: [[n2, by]] }, four);
  expect(next.members.map(({ id, ringName }) => ringName ?? id)).toEqual(['n1', 'n3', 'n4', 'n2']);
  const { before } = moves.members.find(({ node }) => node === 'n2') ?? {};
  expect(moves.copies).toBe(before);
  expect(notes).toEqual([]);
  // The ring name is taken, so a new n2 gets a different one.
  const replaced = { ...four, present: next };
  const again = planned({ add: [member('n2')] }, replaced).next.members;
  expect(again.map(({ id, ringName }) => ringName ?? id)).toEqual(['n1', 'n2.2', 'n3', 'n4', 'n2']);
});

test.each<[string, ChangeRequest, ClusterMap]>([
  [
    '2 members cannot hold the 3 copies of bucket default; add other nodes in the same plan, or lower the replication factor first',
    { remove: [n1] },
    settled,
  ],
  [
    'n1 is already a member; start the new node with another ID, or replace n1',
    { add: [member('n1')] },
    settled,
  ],
  ['n4 is not a member; the members are n1, n2, n3', { remove: [n4] }, settled],
  ['n4 is not a member; the members are n1, n2, n3', { weights: { n4: 2 } }, settled],
  ['the weight of n1 must be between 0.1 and 10, not 11', { weights: { n1: 11 } }, settled],
  ['the zone of n1 must be 1 to 64 characters long', { zones: { n1: '' } }, settled],
  [
    'n1 cannot be declared lost while it remains a member; remove or replace it in the same plan',
    { lost: [n1] },
    settled,
  ],
  ['the plan would not change anything', { weights: { n1: 1 } }, settled],
  [
    'n1 and n5 have the same address, 127.0.0.1:2',
    { add: [{ ...member('n5'), host: '127.0.0.1' }] },
    settled,
  ],
  ['n4 is already being added', { add: [member('n4')] }, copying],
  ['this would undo the change in progress; abort that change instead', { remove: [n4] }, copying],
])('rejects a plan: %s', (reason, request, map) => {
  expect(planChange(map, request, hash)).toMatchObject({ kind: 'rejected', reason });
});

test('a plan builds on a change in the copy phase, and is rejected in later phases', () => {
  const { next, moves } = planned({ add: [member('n5')] }, copying);
  expect(next.members).toHaveLength(5);
  expect(moves.members.filter(({ before }) => before === 0)).toHaveLength(2);
  const reports = new Map(
    ['n1', 'n2', 'n3', 'n4'].map((id, store) => [
      nodeId(id),
      { number: 4, store: store + 1, done: true, waitsFor: '', settledEpoch: 0, droppedUpTo: 0 },
    ]),
  );
  const step = nextStepOf(copying, { reports, awayMs: () => 0 });
  const joint = step.kind === 'due' ? { ...step.map, deciders: [] } : copying;
  expect(planChange(joint, { add: [member('n5')] }, hash)).toMatchObject({
    kind: 'rejected',
    cause: 'state',
  });
});

test('a departing member can be declared lost after the change has started', () => {
  const { next } = planned({ remove: [n1] }, four);
  const copy: ClusterMap = { ...four, change: { step: 'copy', other: next } };
  expect(planned({ lost: [n1] }, copy).next).toEqual(next);
  const known: ClusterMap = { ...four, change: { step: 'copy', other: next, without: [n1] } };
  expect(planChange(known, { lost: [n1] }, hash)).toMatchObject({
    reason: 'the plan would not change anything',
  });
});

test('warns about consequences that an operator could overlook', () => {
  const single: ClusterMap = {
    ...settled,
    replication: 1,
    present: { members: [member('n1')], buckets: [{ ...bucket, replication: 1 }] },
  };
  expect(planned({ add: [member('n2')] }, single).notes).toEqual([
    'each key will still have 1 copy, regardless of the number of members',
  ]);
  const locks = { ...bucket, name: 'locks', replication: 1, conflictPolicy: 'linearizable' } as const;
  const withLocks = {
    ...single,
    present: { ...single.present, buckets: [...single.present.buckets, locks] },
  };
  expect(planned({ add: [member('n2')] }, withLocks).notes).toContainEqual(
    expect.stringContaining('the linearizable bucket locks will still have one replica'),
  );
  expect(planned({ remove: [n1], add: [member('n4')], lost: [n1] }).notes).toEqual([
    'writes stored only on n1 will be lost: those at ONE or ANY, and buffered writes',
  ]);
  const two = { ...single, present: { ...single.present, members: [member('n1'), member('n2')] } };
  expect(planned({ remove: [n1], lost: [n1] }, two).notes).toContainEqual(
    expect.stringMatching(
      /^no other node has a copy of \d+ of \d+ partitions in buckets with 1 copy; their keys will be lost$/,
    ),
  );
  const mixed = {
    ...settled,
    present: { ...settled.present, buckets: [bucket, { ...bucket, name: 'single', replication: 1 }] },
  };
  expect(planned({ weights: { n1: 0.1 } }, settled).notes).toEqual(['no data will move']);
  const { notes, moves } = planned({ weights: { n1: 0.1 } }, mixed);
  expect([notes, moves.copies > 0]).toEqual([[], true]);
});

test('a plan notes that it adds too many shards for the partitions', () => {
  const notesWith = (shards: number): string =>
    planned({ add: [{ ...member('n4'), shards }] }, { ...settled, partitions: 256 }).notes.join();
  expect(notesWith(4)).toContain('7 shards share 256 partitions');
  expect(notesWith(3)).not.toContain('partitions');
});
