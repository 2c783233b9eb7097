import { expect, test } from 'vitest';
import { loadHash64 } from '../../env/xxhash.ts';
import { nodeId, partitionId } from '../identity.ts';
import type { Layout, LayoutMember } from './layout.ts';
import { Placement } from './placement.ts';
import { buildRing, virtualNodeCount, virtualNodeName } from './ring.ts';
import { compareTokens } from './token.ts';

const hash = await loadHash64();
const members = (count: number): LayoutMember[] =>
  Array.from({ length: count }, (_, i) => ({
    id: nodeId(`node-${i + 1}`),
    zone: `zone-${i + 1}`,
    weight: 1,
  }));
const layout = (count: number, partitions: number): Layout => ({
  version: 1,
  members: members(count),
  replication: 3,
  partitions,
});

test.each([
  { weight: 1, size: 480 },
  { weight: 40, size: 19_200 },
])('a ring of $size virtual nodes contains each once, sorted by token', ({ weight: each, size }) => {
  const three = members(3).map((member) => ({ ...member, weight: each }));
  const ring = buildRing(three, hash);
  expect(ring.size).toBe(size);
  const expected = three
    .flatMap(({ id, weight }, memberIndex) =>
      Array.from({ length: virtualNodeCount(weight) }, (_, i) => ({
        memberIndex,
        token: hash(virtualNodeName(id, i)),
      })),
    )
    .sort((a, b) => compareTokens(a.token, b.token));
  expect([...ring.memberIndex]).toEqual(expected.map(({ memberIndex }) => memberIndex));
  expect([...ring.high]).toEqual(expected.map(({ token }) => token.high));
});

test('a virtual node name is the ID, a zero byte and a four-byte index', () => {
  expect([...virtualNodeName(nodeId('ab'), 0x01020304)]).toEqual([0x61, 0x62, 0, 1, 2, 3, 4]);
  expect([virtualNodeCount(1), virtualNodeCount(0.1), virtualNodeCount(10)]).toEqual([160, 16, 1_600]);
});

test('replica lists are frozen and reused, and preference lists add all other nodes', () => {
  const placement = new Placement(layout(10, 64), 3, hash);
  for (let i = 0; i < 64; i++) {
    const partition = partitionId(i);
    const replicas = placement.replicas(partition);
    expect(placement.replicas(partition)).toBe(replicas);
    expect(Object.isFrozen(replicas)).toBe(true);
    const list = placement.preferenceList(partition);
    expect(list.slice(0, 3)).toEqual(replicas);
    expect([...list].sort()).toEqual(
      members(10)
        .map(({ id }) => id)
        .sort(),
    );
    expect(placement.preferenceList(partition)).toBe(list);
  }
});

test('the flattened table matches the per-partition lookups', () => {
  const placement = new Placement(layout(5, 16), 3, hash);
  expect(placement.memberIds).toEqual(members(5).map(({ id }) => id));
  expect(placement.replicaIndexes).toHaveLength(48);
  for (let i = 0; i < 16; i++) {
    const indexes = [...placement.replicaIndexes.subarray(i * 3, i * 3 + 3)];
    expect(indexes.map((index) => placement.memberIds[index])).toEqual(placement.replicas(partitionId(i)));
  }
});

test('asserts on invalid arguments', () => {
  const placement = new Placement(layout(3, 64), 3, hash);
  expect(() => placement.replicas(partitionId(64))).toThrow('64');
  expect(() => new Placement(layout(2, 64), 3, hash)).toThrow('its own node');
});

test('a non-member owns nothing', () => {
  const placement = new Placement(layout(3, 64), 2, hash);
  expect(placement.ownedPartitions(nodeId('stranger'))).toEqual([]);
  expect(placement.ownedFraction(nodeId('stranger'))).toBe(0);
});

test('the placement of a small cluster never changes', () => {
  // Stored data depends on this table. A failure means that the placement of every existing cluster has changed.
  const placement = new Placement(layout(5, 16), 3, hash);
  const table = Array.from({ length: 16 }, (_, i) =>
    placement
      .replicas(partitionId(i))
      .map((id) => id.slice('node-'.length))
      .join(' '),
  );
  expect(table).toMatchInlineSnapshot(`
    [
      "4 1 2",
      "2 1 3",
      "5 3 4",
      "5 2 3",
      "5 2 4",
      "4 3 1",
      "4 1 5",
      "5 1 4",
      "5 3 2",
      "2 3 1",
      "5 1 3",
      "5 2 1",
      "1 2 4",
      "1 3 4",
      "5 3 1",
      "3 2 5",
    ]
  `);
});
