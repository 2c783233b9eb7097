/** Clusters whose nodes run different releases. `npm run simulate -- --profile upgrade` is the large campaign. */

import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, test } from 'vitest';
import { canonicalConfiguration } from '../../src/config/config.ts';
import { parseConfig } from '../../src/config/parse-config.ts';
import { newestFormat } from '../../src/core/format-numbers.ts';
import { checkoutOfRelease, previousRelease, releaseCommits } from '../../tools/releases.ts';
import { planOf } from './plan/generate-plan.ts';
import { type FaultPlan, machineOf } from './plan/seed-plan.ts';
import { oldStartOf } from './plan/starting-format.ts';
import { runSeed } from './simulation.ts';
import { type NodeProgram, releasedProgram, thisRelease } from './world/node-program.ts';

/** Tests that load an earlier release need the git history, which a source archive or a shallow clone doesn't have. */
const needsHistory = { tags: 'slow' };

// Each run also checks that the cluster adopts the newest format after its last node is upgraded, and not before.
test.each([
  ['a new cluster', 2, undefined],
  ['a cluster in format 1', 1, 1],
  ['a cluster in format 13', 3, 13],
])('%s keeps every guarantee through upgrades and rollbacks', needsHistory, async (_, seed, format) => {
  const plan = planOf(seed, 'upgrade');
  expect(oldStartOf(plan)?.format).toBe(format);
  const { violations, crash, counts } = await runSeed(plan);
  expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
  expect(counts.restarts).toBeGreaterThan(3);
});

test.each([
  'updates',
  'linearizable',
  'scans',
  'grow',
  'regions',
  'transactions',
  'watches',
  'machines',
  'addresses',
] as const)(
  'a cluster that mixes the previous release with this one passes the %s profile',
  needsHistory,
  async (profile) => {
    const previous = await releasedProgram(releaseCommits[previousRelease]);
    const plan = planOf(2, profile);
    const machines = [...new Set(plan.nodes.map(machineOf))];
    const { violations, crash } = await runSeed(plan, {
      keepsPreviousRelease: true,
      programOf(node, life) {
        // The first machine is never upgraded, so the others can always be rolled back.
        const index = machines.indexOf(machineOf(node));
        return index > 0 && (index + life) % 2 === 0 ? thisRelease : previous;
      },
    });
    expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
  },
);

const nextFormat = newestFormat + 1;
const nextRelease: NodeProgram = {
  ...thisRelease,
  name: 'the next release',
  startNode: (config, overrides) => thisRelease.startNode(config, { ...overrides, newestFormat: nextFormat }),
};

test('adopts a new storage format once every node supports it, and then rejects downgrades', {
  tags: 'gate',
}, async () => {
  const plan = planOf(5, 'quiet');
  const { nodes } = plan;
  const restarts = nodes.map(
    (node, index): FaultPlan => ({
      id: index,
      atMs: 2_000 * (index + 1),
      kind: 'restart',
      node,
      downMs: 100,
    }),
  );
  const lastMs = 2_000 * nodes.length;
  const back: FaultPlan = { id: 99, atMs: lastMs + 4_000, kind: 'restart', node: 'n1', downMs: 100 };
  const reported: { readonly atMs: number; readonly at: string; readonly text: string }[] = [];
  const { violations, crash } = await runSeed(
    { ...plan, profile: 'mixed', trial: undefined, faults: [...restarts, back] },
    {
      trace: { add: ({ atMicros, at, text }) => reported.push({ atMs: atMicros / 1_000, at, text }) },
      // The third start is a downgrade, which rejects the data. The node is then upgraded again.
      programOf: (_, life) => (life === 1 || life === 3 ? thisRelease : nextRelease),
    },
  );
  expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
  const taken = reported.filter(({ text }) =>
    text.includes(`upgrading the store to storage format ${nextFormat}`),
  );
  expect(new Set(taken.map(({ at }) => at))).toEqual(new Set(nodes));
  for (const { atMs } of taken) expect(atMs).toBeGreaterThan(lastMs);
  const rejected = reported.filter(
    ({ text }) => text.includes('could not start: ') && text.includes(`has storage format ${nextFormat}`),
  );
  expect(rejected.map(({ at }) => at)).toEqual(['n1']);
});

test('a node that was down can return on its old release after its peers have upgraded', {
  tags: 'gate',
}, async () => {
  const plan = planOf(5, 'quiet');
  const [first, ...others] = plan.nodes as [string, ...string[]];
  const faults: FaultPlan[] = [
    { id: 0, atMs: 2_000, kind: 'restart', node: first, downMs: 100 },
    { id: 1, atMs: 9_000, kind: 'restart', node: first, downMs: 3_000 * others.length + 4_000 },
    ...others.map(
      (node, index): FaultPlan => ({
        id: index + 2,
        atMs: 10_000 + 3_000 * index,
        kind: 'restart',
        node,
        downMs: 100,
      }),
    ),
  ];
  const reported: string[] = [];
  const { violations, crash } = await runSeed(
    { ...plan, profile: 'mixed', trial: undefined, faults },
    {
      trace: { add: ({ at, text }) => reported.push(`${at} ${text}`) },
      programOf: (node, life) => (life === 1 || (node === first && life === 3) ? thisRelease : nextRelease),
    },
  );
  expect(
    reported.filter(
      (text) =>
        text.includes(`upgrading the store to storage format ${nextFormat}`) ||
        /handshake with \S+ was rejected/.test(text),
    ),
  ).toEqual([]);
  expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
  expect(reported.filter((text) => text.includes('starts, life 3'))).toHaveLength(1);
});

test('the configuration text that nodes compare matches the previous release', needsHistory, async () => {
  const checkout = await checkoutOfRelease(releaseCommits[previousRelease]);
  const released = async (path: string) => await import(pathToFileURL(join(checkout, path)).href);
  const { canonicalConfiguration: canonicalBefore } = await released('src/config/config.ts');
  const { parseConfig: parseBefore } = await released('src/config/parse-config.ts');
  const texts = [
    'node: n1\nmembers: [{ id: n1, host: 127.0.0.1 }]\n',
    `node: b
cluster: { id: shop, replication: 2, partitions: 64 }
members:
  - { id: b, host: 127.0.0.2, zone: east, weight: 2, peer_port: 7501 }
  - { id: a, host: 127.0.0.1 }
buckets:
  - { name: sessions, ttl_ms: 60000, conflict_policy: last-write-wins }
  - { name: carts, read_level: one, durability: buffered, siblings_max: 90 }
`,
  ];
  for (const text of texts) {
    const file = { name: 'kindred.yaml', text };
    expect(canonicalConfiguration(parseConfig({ file }).config)).toBe(
      canonicalBefore(parseBefore({ file }).config),
    );
  }
});
