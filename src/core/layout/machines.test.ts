import { expect, test } from 'vitest';
import { loadHash64 } from '../../env/xxhash.ts';
import { nodeId, partitionId } from '../identity.ts';
import type { LayoutMember } from './layout.ts';
import { shardId, shortNames } from './machines.ts';
import { Placement } from './placement.ts';

const hash = await loadHash64();
const machineName = (id: string): string => id.replace(/-\d+$/, '');

/** All machines share one zone, so only the machines keep replicas apart. */
function membersOf(shardCounts: readonly number[]): LayoutMember[] {
  return shardCounts.flatMap((count, index): LayoutMember[] => {
    const [machine, rest] = [`m${index}`, { zone: 'only', weight: 1 }];
    if (count === 1) return [{ id: nodeId(machine), ...rest }];
    return Array.from({ length: count }, (_, shard) => ({ id: shardId(machine, shard), machine, ...rest }));
  });
}

function placed(members: readonly LayoutMember[], partitions = 1024): Placement {
  return new Placement({ version: 1, members, replication: 3, partitions }, 3, hash);
}

function tableOf(placement: Placement): (readonly string[])[] {
  return Array.from({ length: placement.layout.partitions }, (_, id) => placement.replicas(partitionId(id)));
}

test.for([[[4, 4, 4]], [[12, 1, 3, 2, 16]]] as const)(
  'machines with %j shards get the partitions of plain nodes, and split them evenly',
  ([counts]) => {
    const members = membersOf(counts);
    const sharded = placed(members);
    const plain = placed(membersOf(counts.map(() => 1)));
    expect(tableOf(sharded).map((replicas) => replicas.map(machineName))).toEqual(tableOf(plain));
    expect(tableOf(placed(members.toReversed()))).toEqual(tableOf(sharded));
    for (const { id } of members) {
      const machine = machineName(id);
      const share =
        plain.ownedPartitions(nodeId(machine)).length / (counts[Number(machine.slice(1))] as number);
      expect(Math.abs(sharded.ownedPartitions(id).length - share), id).toBeLessThan(1);
    }
  },
);

test.for([
  [3, 2],
  [10, 20],
] as const)(
  'on %i machines of 16 shards, a shard replicates with at most %i peers on average',
  ([machines, peersMax]) => {
    const placement = placed(membersOf(new Array(machines).fill(16)), 16_384);
    const peers = placement.memberIds.map(
      (id) =>
        new Set(placement.ownedPartitions(id).flatMap((partition) => placement.replicas(partition))).size - 1,
    );
    expect(peers.reduce((sum, count) => sum + count) / peers.length).toBeLessThanOrEqual(peersMax);
  },
);

test('the shards of a partition never change, because existing clusters depend on them', () => {
  expect(
    tableOf(placed(membersOf([2, 3, 1, 4]), 8)).map((replicas) => replicas.join(' ')),
  ).toMatchInlineSnapshot(`
    [
      "m2 m0-0 m1-0",
      "m1-2 m0-1 m3-2",
      "m0-0 m3-0 m1-1",
      "m0-1 m3-3 m2",
      "m2 m3-1 m0-0",
      "m3-0 m2 m1-0",
      "m1-2 m3-2 m0-1",
      "m1-1 m2 m3-1",
    ]
  `);
});

test('the first fallback nodes are on the machines that have no replica', () => {
  const placement = placed(membersOf([4, 4, 4, 4, 4]), 64);
  for (let id = 0; id < 64; id++) {
    const list = placement.preferenceList(partitionId(id));
    expect(list.toSorted()).toEqual(placement.memberIds);
    expect(new Set(list.slice(0, 5).map(machineName)).size).toBe(5);
  }
});

test('each region places its copies on its own machines', () => {
  const members = membersOf([2, 3, 4, 2]).map((member) => ({
    ...member,
    region: member.id < 'm2' ? 'eu' : 'us',
  }));
  const wanted = { replication: 3, copies: { eu: 2, us: 1 } };
  const placement = new Placement({ version: 1, members, replication: 3, partitions: 64 }, wanted, hash);
  const rows = tableOf(placement).map((replicas) => replicas.map(machineName).sort().join(' '));
  expect(new Set(rows)).toEqual(new Set(['m0 m1 m2', 'm0 m1 m3']));
});

test('names a machine instead of its shards only if all of them are listed', () => {
  expect(shortNames(membersOf([2, 2, 1]), ['m0-0', 'm0-1', 'm1-1', 'm2'])).toEqual(['m0', 'm1-1', 'm2']);
});

test('leaders stay in the leader region, and all nodes choose the same ones', () => {
  const members = membersOf([4, 4, 4, 4]).map((member) => ({
    ...member,
    region: member.id < 'm2' ? 'eu' : 'us',
  }));
  const wanted = { replication: 4, copies: { eu: 2, us: 2 }, leaderRegion: 'us' };
  const [table, again] = [members, members.toReversed()].map((listed) => {
    const layout = { version: 1, members: listed, replication: 3, partitions: 64 };
    return tableOf(new Placement(layout, wanted, hash).withLeadersFirst());
  });
  expect(again).toEqual(table);
  expect(new Set(table?.map(([first = '']) => machineName(first)))).toEqual(new Set(['m2', 'm3']));
});

test.for([
  [4, 1],
  [5, 1],
  [7, 1],
  [20, 1],
  [3, 6],
  [3, 32],
  [5, 4],
  [10, 32],
] as const)(
  'on %i machines with %i shards, each replica set has one order, and no machine leads much more than its share',
  ([machines, shards]) => {
    const plain = placed(membersOf(new Array(machines).fill(shards)), 4096);
    const table = tableOf(plain.withLeadersFirst());
    const sets = table.map((row) => row.toSorted().join());
    expect(sets).toEqual(tableOf(plain).map((row) => row.toSorted().join()));
    expect(new Set(table.map(String)).size).toBe(new Set(sets).size);
    const led = Map.groupBy(table, ([first = '']) => machineName(first));
    for (const { length } of led.values()) expect(length / (4096 / machines)).toBeLessThan(1.15);
  },
);
