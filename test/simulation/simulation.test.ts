/**
 * Properties of every simulation run: it is deterministic, operations succeed without faults, and faults have visible effects.
 *
 * @module-tag slow
 */

import { expect, test } from 'vitest';
import type { Attempt, WriteAttempt } from '../checkers/history.ts';
import { planOf } from './plan/generate-plan.ts';
import type { SeedPlan } from './plan/seed-plan.ts';
import type { SeedResult } from './seed-result.ts';
import { runSeed } from './simulation.ts';

/** INVALID_ARGUMENT and FAILED_PRECONDITION. The workload deliberately sends some requests that must be rejected. */
const rejections = new Set([3, 9]);

/** The `retrier` clients abandon some puts after 1 to 8 ms and retry them. No other deadline is that short. */
function isGivenUpOnPurpose({ outcome, invokedMs, returnedMs }: Attempt): boolean {
  return outcome.kind !== 'done' && outcome.code === 4 && returnedMs - invokedMs <= 8;
}

function calm(plan: SeedPlan): SeedPlan {
  return {
    ...plan,
    network: { ...plan.network, lossPercent: 0, spikePercent: 0, resetPerTenThousand: 0 },
    disk: { ...plan.disk, stallPercent: 0 },
    clocks: plan.nodes.map((node) => ({ node, wallOffsetMicros: 0, driftPpm: 0 })),
    faults: [],
    rarePaths: {},
  };
}

test.each([3, 159])('without faults, every valid operation of seed %i succeeds', async (seed) => {
  const { history, violations, crash, counts } = await runSeed(calm(planOf(seed, 'mixed')));
  expect({ violations, crash }).toEqual({ violations: [], crash: undefined });
  expect(counts.operations).toBeGreaterThan(400);
  const failed = history.keys.flatMap(({ attempts }) =>
    attempts.filter(
      (attempt) =>
        attempt.outcome.kind !== 'done' &&
        !rejections.has(attempt.outcome.code) &&
        !isGivenUpOnPurpose(attempt),
    ),
  );
  expect(failed).toEqual([]);
});

test('peers detect a volume that was rolled back to a snapshot, and the node returns with a new replica ID', async () => {
  const plan = calm(planOf(3, 'mixed'));
  const logged: string[] = [];
  const result = await runSeed(
    {
      ...plan,
      faults: [
        { id: 1, atMs: 8_000, kind: 'restore', node: 'n2', ageMs: 6_000, downMs: 300, belowFileSystem: true },
      ],
    },
    { trace: { add: ({ text }) => logged.push(text) } },
  );
  expect({ violations: result.violations, crash: result.crash }).toEqual({
    violations: [],
    crash: undefined,
  });
  expect(logged.some((text) => text.includes('was rolled back'))).toBe(true);
  // The node starts from the snapshot, is rejected, and restarts with a new replica ID.
  expect(result.counts.restarts).toBe(2);
});

const faultySeeds = [100, 101, 102] as const;
let faultyRuns: Promise<readonly SeedResult[]> | undefined;

/** Runs the seeds with their faults once, and shares the results between tests. */
function runFaultySeeds(): Promise<readonly SeedResult[]> {
  faultyRuns ??= (async () => {
    const results: SeedResult[] = [];
    for (const seed of faultySeeds) results.push(await runSeed(planOf(seed, 'mixed')));
    return results;
  })();
  return faultyRuns;
}

test('a seed produces the same run regardless of earlier runs and of tracing', async () => {
  const first = (await runFaultySeeds())[0] as SeedResult;
  let entries = 0;
  const again = await runSeed(planOf(faultySeeds[0], 'mixed'), {
    trace: {
      add: () => {
        entries++;
      },
    },
  });
  expect(entries).toBeGreaterThan(1_000);
  expect(again.hash).toBe(first.hash);
  expect(again.counts).toEqual(first.counts);
  expect(again.violations).toEqual(first.violations);
});

test('faults cause restarts and a mix of acknowledged, rejected and unknown writes', async () => {
  const results = await runFaultySeeds();
  const sum = (pick: (result: SeedResult) => number): number =>
    results.reduce((total, result) => total + pick(result), 0);
  expect(sum(({ counts }) => counts.acknowledged)).toBeGreaterThan(300);
  expect(sum(({ counts }) => counts.unknown)).toBeGreaterThan(10);
  expect(sum(({ counts }) => counts.notApplied)).toBeGreaterThan(10);
  expect(sum(({ counts }) => counts.restarts)).toBeGreaterThan(1);
  for (const { counts } of results) {
    expect(counts.operations).toBeGreaterThanOrEqual(500);
    expect(counts.faults).toBeGreaterThanOrEqual(10);
  }
  const writes = results.flatMap(({ history }) =>
    history.keys.flatMap(({ attempts }) =>
      attempts.filter((each): each is WriteAttempt => each.kind === 'write'),
    ),
  );
  expect(new Set(writes.map(({ action }) => action))).toEqual(new Set(['put', 'delete', 'touch']));
});
