// @module-tag gate
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

/**
 * Keeps replacing 20 MiB of live objects, which is more than the limits allow for. Prints the young generation's largest size after a
 * collection. Before a full collection, V8 lets it exceed its capacity for as long as the marking threads take.
 */
const churn = `
  import { setImmediate } from 'node:timers/promises';
  import { getHeapSpaceStatistics } from 'node:v8';
  import { limitHeap } from ${JSON.stringify(join(import.meta.dirname, 'heap-limits.ts'))};
  limitHeap({ semiSpaceBytes: 4 * 2 ** 20, garbageBytesMin: 8 * 2 ** 20, garbageBytesMax: 8 * 2 ** 20 })();
  const used = [];
  let peak = 0;
  new PerformanceObserver(() => {
    peak = Math.max(peak, getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size);
  }).observe({ type: 'gc' });
  for (let i = 0; i < 100_000; i++) {
    used[i % 25_000] = new Array(100).fill(i);
    if (i % 200 === 0) await setImmediate();
  }
  console.log(peak / 2 ** 20);
`;

/** Runs `work` without yielding, while the young generation is small enough to grow, and prints its size. */
const burst = (work: string): string => `
  import { setImmediate } from 'node:timers/promises';
  import { getHeapSpaceStatistics } from 'node:v8';
  import { systemEnv } from ${JSON.stringify(join(import.meta.dirname, '../env/system-env.ts'))};
  import { Admission } from ${JSON.stringify(join(import.meta.dirname, '../grpc-server/admission.ts'))};
  import { limitHeap } from ${JSON.stringify(join(import.meta.dirname, 'heap-limits.ts'))};
  limitHeap({ semiSpaceBytes: 4 * 2 ** 20, garbageBytesMin: 2 ** 28, garbageBytesMax: 2 ** 28 })();
  const env = systemEnv();
  const admission = new Admission({ env }, { requestsInFlightMax: 1, bytesInFlightMax: 2 ** 28 });
  let isReported = false;
  new PerformanceObserver(() => (isReported = true)).observe({ type: 'gc' });
  gc({ type: 'major', execution: 'sync', flavor: 'last-resort' });
  while (!isReported) await setImmediate();
  const used = [];
  const build = (count) => {
    for (let i = 0; i < count; i++) used.push(new Array(100).fill(i));
  };
  ${work}
  gc({ type: 'minor' });
  console.log(getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size / 2 ** 20);
`;

async function youngMib(script: string, ...flags: string[]): Promise<number> {
  const { stdout, stderr } = await promisify(execFile)(
    process.execPath,
    [...flags, '--input-type=module', '--eval', script],
    { env: { NODE_NO_WARNINGS: '1' } },
  );
  expect(stderr).toBe('');
  return Number(stdout);
}

test.runIf(Number.parseInt(process.versions.node, 10) <= 24)(
  'limits the young generation, unless the operator has enlarged it',
  async () => {
    expect(await youngMib(churn, '--max-semi-space-size=16')).toBeLessThan(12);
    expect(await youngMib(churn, '--max-semi-space-size=32')).toBeGreaterThan(12);
  },
);

test.runIf(Number.parseInt(process.versions.node, 10) <= 24).for([
  ['a huge message is decoded', 'admission.prepareToDecode(32 * 2 ** 20); build(40_000);'],
  [
    'thousands of streams open',
    'for (let i = 0; i < 4_000; i++) { env.checkYoungGeneration(0); build(10); }',
  ],
] as const)('limits the young generation while %s in one iteration of the event loop', async ([, work]) => {
  expect(await youngMib(burst(work), '--expose-gc')).toBeLessThan(12);
});
