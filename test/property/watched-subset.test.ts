import fc from 'fast-check';
import { expect, test } from 'vitest';
import { clockPeers, watchedSubset } from '../../src/membership/core/watched-subset.ts';

const members = fc.uniqueArray(fc.stringMatching(/^[a-z0-9]{1,8}$/), { minLength: 1, maxLength: 90 });
const watchedMax = fc.constantFrom(4, 8, 16, 32);

test('a shard measures the clocks of four other machines, or of all of them', () => {
  const sizes = fc.array(fc.constantFrom(1, 2, 32), { minLength: 1, maxLength: 7 });
  fc.assert(
    fc.property(sizes, watchedMax, fc.nat(), (machines, max, at) => {
      const shards = machines.flatMap((length, index) =>
        Array.from({ length }, (_, shard) => ({ id: `m${index}-${shard}`, machine: `m${index}` })),
      );
      const self = shards[at % shards.length] as (typeof shards)[number];
      const watchedIds = watchedSubset(
        self.id,
        shards.map(({ id }) => id),
        max,
      );
      const watched = shards.filter(({ id }) => watchedIds.includes(id));
      const further = clockPeers(
        self,
        shards.filter((shard) => shard !== self),
        watched,
      );
      const clocks = (peers: typeof shards): number =>
        new Set([self, ...peers].map(({ machine }) => machine)).size;
      expect(clocks([...watched, ...further])).toBe(Math.max(clocks(watched), Math.min(5, machines.length)));
      expect(further).toHaveLength(clocks([...watched, ...further]) - clocks(watched));
    }),
  );
});

test('nodes monitor all peers in a small cluster, and a symmetric, fixed-size subset in a large one', () => {
  fc.assert(
    fc.property(members, watchedMax, (nodes, max) => {
      const watchedBy = new Map(nodes.map((node) => [node, new Set(watchedSubset(node, nodes, max))]));
      for (const node of nodes) {
        const watched = watchedBy.get(node) as Set<string>;
        expect(watched.has(node)).toBe(false);
        expect(watched.size).toBe(nodes.length <= 2 * max ? nodes.length - 1 : max);
        // Monitoring is symmetric.
        for (const other of watched) expect(watchedBy.get(other)?.has(node)).toBe(true);
      }
    }),
  );
});

test('the selection does not depend on the member order or on which node computes it', () => {
  fc.assert(
    fc.property(members, fc.integer(), (nodes, seed) => {
      const shuffled = [...nodes].sort((a, b) => ((a.length * 31 + seed) % 7) - ((b.length * 31 + seed) % 7));
      for (const node of nodes.slice(0, 5)) {
        expect(watchedSubset(node, shuffled, 8)).toEqual(watchedSubset(node, nodes, 8));
      }
    }),
  );
});

test('nodes that monitor each other share peers for indirect probes, and adding a member changes little', {
  tags: 'gate',
}, () => {
  const nodes = Array.from({ length: 1_000 }, (_, i) => `node-${i}`);
  const before = new Map(nodes.map((node) => [node, new Set(watchedSubset(node, nodes, 32))]));
  for (const [node, watched] of before) {
    for (const other of watched) {
      const common = [...watched].filter((prober) => before.get(other)?.has(prober));
      expect(common.length, `${node} and ${other}`).toBeGreaterThanOrEqual(15);
    }
  }
  const grown = [...nodes, 'one-more'];
  const changed = nodes.filter((node) =>
    watchedSubset(node, grown, 32).some((other) => !before.get(node)?.has(other)),
  );
  expect(changed.length).toBe(32);
});

test('with regions, nodes monitor their own ring and at least four nodes of each other region, symmetrically', () => {
  const sizes = fc.array(fc.integer({ min: 1, max: 30 }), { minLength: 1, maxLength: 3 });
  const regionOf = (node: string): string => node.charAt(0);
  fc.assert(
    fc.property(sizes, (counts) => {
      const regions = counts.map((length, region) => Array.from({ length }, (_, at) => `${region}-${at}`));
      const nodes = regions.flat();
      fc.pre(nodes.length > 8);
      const watchedBy = new Map(nodes.map((node) => [node, watchedSubset(node, nodes, 4, regionOf)]));
      for (const [node, watched] of watchedBy) {
        expect(watched.filter((other) => !watchedBy.get(other)?.includes(node))).toEqual([]);
        const own = regions.find((region) => region.includes(node)) as string[];
        for (const region of regions) {
          const there = watched.filter((other) => region.includes(other));
          if (region === own) expect(there).toEqual(watchedSubset(node, own, 4));
          else if (region.length <= own.length) expect(there).toHaveLength(Math.min(4, region.length));
          else expect(there.length).toBeGreaterThanOrEqual(Math.min(4, region.length));
        }
      }
    }),
    { numRuns: 30 },
  );
});
