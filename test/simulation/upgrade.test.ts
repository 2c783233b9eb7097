/** Clusters whose nodes run different releases. `npm run simulate -- --profile upgrade` is the large campaign. */

import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, test } from 'vitest';
import { canonicalConfiguration } from '../../src/config/config.ts';
import { parseConfig } from '../../src/config/parse-config.ts';
import { closedEpochsFormat, newestFormat } from '../../src/core/format-numbers.ts';
import { checkoutOfRelease, releaseCommits, releases, releasesWithShards } from '../../tools/releases.ts';
import { planOf } from './plan/generate-plan.ts';
import type { FaultPlan, SeedPlan } from './plan/seed-plan.ts';
import { runSeed } from './simulation.ts';
import { type NodeProgram, releasedProgram, thisRelease } from './world/node-program.ts';

/** Tests that load an earlier release need the git history, which a source archive or a shallow clone doesn't have. */
const needsHistory = { tags: 'slow' };

// Consecutive seeds select different releases, so these seeds cover all of them.
test.each(releases.map((_, index) => index + 1))(
  'switching between an earlier release and this one keeps every guarantee: seed %i',
  needsHistory,
  async (seed) => {
    const { violations, crash, counts } = await runSeed(planOf(seed, 'upgrade'));
    expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
    expect(counts.restarts).toBeGreaterThan(3);
  },
);

// The upgrade profile uses only the features that release 0.1.0 has.
const laterProfiles = ['updates', 'linearizable', 'scans', 'grow', 'regions'] as const;

test.each([
  ...laterProfiles.map((profile) => ['0.3.0', profile] as const),
  ...[...laterProfiles, 'transactions' as const, 'watches' as const].flatMap((profile) => [
    ['0.4.0', profile] as const,
    ['0.5.0', profile] as const,
    ['0.6.0', profile] as const,
    ['0.7.0', profile] as const,
  ]),
  ...releasesWithShards.map((release) => [release, 'machines'] as const),
])(
  'a cluster that mixes release %s with this one passes the %s profile',
  needsHistory,
  async (release, profile) => {
    const earlier = await releasedProgram(releaseCommits[release]);
    const plan = planOf(2, profile);
    const { violations, crash } = await runSeed(plan, {
      programOf: (node, life) => ((plan.nodes.indexOf(node) + life) % 2 === 0 ? thisRelease : earlier),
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

/** Untagged commits that also count as releases. They read storage formats up to 2 and 3. */
const releasedFromMain = [
  '58bcebde38ce1f26976a863567398bd9cdede3ca',
  '41ade2e02b4d0abd00727365840374ccab907a4b',
];

test.each([releaseCommits['0.1.0'], ...releasedFromMain])(
  'compaction starts only after the last node on %s is upgraded',
  needsHistory,
  async (commit) => {
    const earlier = await releasedProgram(commit);
    const plan = planOf(11, 'deletes');
    const { nodes } = plan;
    const faults = nodes.map(
      (node, index): FaultPlan => ({
        id: index,
        atMs: 2_500 * (index + 1),
        kind: 'restart',
        node,
        downMs: 100,
      }),
    );
    // The first node is rolled back once during the upgrade.
    faults.push({ id: 99, atMs: 6_000, kind: 'restart', node: 'n1', downMs: 100 });
    faults.push({ id: 100, atMs: 8_000, kind: 'restart', node: 'n1', downMs: 100 });
    const reported: { readonly atMs: number; readonly at: string; readonly text: string }[] = [];
    const { violations, crash, counts } = await runSeed(
      { ...plan, faults, repair: { comparisonMs: 500, closingGraceMs: 1_000 } },
      {
        trace: { add: ({ atMicros, at, text }) => reported.push({ atMs: atMicros / 1_000, at, text }) },
        programOf: (node, life) => (life === 1 || (node === 'n1' && life === 3) ? earlier : thisRelease),
      },
    );
    expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
    // Earlier releases log the second wording.
    const taken = reported.filter(({ text }) => /(upgrading the store to|takes) storage format/.test(text));
    expect(new Set(taken.map(({ at }) => at))).toEqual(new Set(nodes));
    for (const { atMs, text } of taken) {
      expect(text).toContain(`upgrading the store to storage format ${closedEpochsFormat}`);
      expect(atMs).toBeGreaterThan(2_500 * nodes.length);
    }
    expect(counts.keysClosed).toBeGreaterThan(0);
  },
);

test.each(releases)(
  'the configuration text that nodes compare matches release %s',
  needsHistory,
  async (release) => {
    const checkout = await checkoutOfRelease(releaseCommits[release]);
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
  },
);

test.each([
  ['a node of this release moves among nodes of 0.2.0', 'n3'],
  ['a node of 0.2.0 moves, and one peer runs this release', 'n2'],
])('%s', needsHistory, async (_, moving) => {
  const earlier = await releasedProgram(releaseCommits['0.2.0']);
  const plan: SeedPlan = {
    ...planOf(1, 'quiet'),
    profile: 'addresses',
    faults: [{ id: 1, atMs: 4_000, kind: 'move', nodes: [moving], downMs: 500, updatesAllFiles: false }],
    reconfiguration: {
      joining: [],
      operators: [{ name: 'operator', acts: [{ kind: 'create-bucket', name: 'carts', atMs: 0 }] }],
    },
  };
  const { violations, crash } = await runSeed(plan, {
    programOf: (node) => (node === 'n3' ? thisRelease : earlier),
  });
  expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
});
