import { expect, test } from 'vitest';
import {
  budgetBytesMin,
  cacheSizes,
  chooseBudget,
  heapGrowthPercent,
  nextGarbageBytes,
  planMemory,
  unplannedBytes,
} from './memory-budget.ts';
import { type ConfigSources, type ParsedConfig, parseConfig } from './parse-config.ts';

const mib = 2 ** 20;

function parsed(text: string, containerMib = 0): ParsedConfig {
  const sources: ConfigSources = {
    file: { name: 'k.yaml', text: `members: [{ id: n1, host: 127.0.0.1 }]\n${text}\n` },
    memory: { machineBytes: 16_384 * mib, containerBytes: containerMib * mib, nodes: 1 },
  };
  return parseConfig(sources);
}

test.each([
  ['no limit', 0, 1, 4096, 'machine'],
  ['an unlimited cgroup', 2 ** 44, 1, 4096, 'machine'],
  ['three nodes on a machine', 0, 3, 1365, 'machine'],
  ['a container', 2048, 1, 1536, 'container'],
  ['two nodes in a container', 2048, 2, 768, 'container'],
  ['the smallest container that fits', 256, 1, 192, 'container'],
  ['a container that is too small', 128, 1, 192, 'minimum'],
])('derives the budget for %s', (_, containerMib, nodes, budgetMib, source) => {
  const available = { machineBytes: 8192 * mib, containerBytes: containerMib * mib, nodes };
  expect(chooseBudget(undefined, available)).toEqual({ bytes: budgetMib * mib, source });
  expect(chooseBudget(300 * mib, available)).toEqual({ bytes: 300 * mib, source: 'setting' });
});

test('the parts fit in every budget, and grow gradually with it', () => {
  let before = planMemory(budgetBytesMin);
  for (let budget = budgetBytesMin; budget <= 4096 * mib; budget += 7 * mib) {
    const plan = planMemory(budget);
    const caches =
      plan.recordCacheBytes + plan.digestTableBytes + plan.blockCacheBytes + 3 * plan.writeBufferBytes;
    const queues = plan.bytesInFlight + plan.hintQueueBytes + plan.watchLogBytes;
    expect(128 * mib + caches + queues + 2 * plan.semiSpaceBytes + plan.garbageBytesMax).toBeLessThan(budget);
    for (const [name, bytes] of Object.entries(before)) {
      if (name === 'digestTableBytes' && bytes === 0) continue;
      expect(bytes).toBeGreaterThanOrEqual(mib);
      const growth = plan[name as keyof typeof plan] / bytes;
      expect(growth >= 1 && growth <= 2, `${name} at ${budget}`).toBe(true);
    }
    before = plan;
  }
  const caches = { recordCacheBytes: 262_112 * mib, digestTableBytes: 262_112 * mib };
  expect(planMemory(1024 * 1024 * mib)).toEqual({ ...before, ...caches });
});

test.each([
  [192, undefined, 16, 0],
  [256, undefined, 32, 0],
  [384, undefined, 64, 0],
  [1_024, undefined, 224, 220],
  [12_288, undefined, 3_040, 3_040],
  [1_024, 0, 0, 0],
  [1_024, 300, 300, 144],
  [1_024, 500, 500, 0],
])(
  'a budget of %i MiB with a setting of %s caches %i MiB of records and %i of digests',
  (budget, setting, records, digests) => {
    const storage = setting === undefined ? '' : `storage: { record_cache_bytes: ${setting * mib} }`;
    const { config } = parsed(`memory: { budget_bytes: ${budget * mib} }\n${storage}`);
    expect(cacheSizes(config.memory.budgetBytes, config.storage.recordCacheBytes)).toEqual({
      recordBytes: records * mib,
      digestBytes: digests * mib,
    });
  },
);

test.each([
  ['rare collections', 64, 300_000, 16],
  ['slightly too rare collections', 64, 60_000, 32],
  ['collections that only raise the tail latency', 64, 2000, 96],
  ['frequent collections', 16, 0, 32],
  ['frequent collections at the limit', 64, 10, 100],
])('adjusts the garbage allowance after %s', (_, lastMib, cpuMs, nextMib) => {
  const range = { garbageBytesMin: 16 * mib, garbageBytesMax: 100 * mib };
  expect(nextGarbageBytes(range, { garbageBytes: lastMib * mib, cpuMs })).toBe(nextMib * mib);
});

test('the indexes get the memory that a small record cache leaves', () => {
  const roomMib = (cacheMib: number): number => unplannedBytes(1_024 * mib, cacheMib * mib) / mib;
  expect([500, 224, 64, 0].map(roomMib)).toEqual([28, 28, 344, 472]);
});

test('the heap can always grow, even if its live size exceeds the budget', () => {
  expect(heapGrowthPercent(60 * mib, 24 * mib)).toBe(40);
  expect(heapGrowthPercent(4096 * mib, 8 * mib)).toBe(10);
});

test('a large machine gets the largest sizes, and a small container gets smaller ones', () => {
  const sizes = ({ config: { storage, limits, peers, watch } }: ParsedConfig): number[] =>
    [storage.recordCacheBytes, limits.bytesInFlightMax, peers.queueBytesMax, watch.logBytes].map(
      (bytes) => bytes / mib,
    );
  expect(sizes(parsed(''))).toEqual([2_016, 256, 64, 64]);
  expect(sizes(parsed('', 256))).toEqual([16, 8, 40, 4]);
  const explicit = `
storage: { record_cache_bytes: 0 }
limits: { bytes_in_flight_max: ${512 * mib} }
peers: { queue_bytes_max: ${41 * mib} }
watch: { log_bytes: ${100 * mib} }`;
  expect(sizes(parsed(explicit, 256))).toEqual([0, 512, 41, 100]);
});

test('the largest message and frame fit in the smallest budget', () => {
  const text = `limits: { message_bytes_max: ${128 * mib} }\npeers: { frame_bytes_max: ${64 * mib} }`;
  expect(parsed(text, 256).config).toMatchObject({
    limits: { bytesInFlightMax: 128 * mib },
    peers: { queueBytesMax: 64 * mib },
  });
});

test('rejects a budget that is too small, and says what to do', () => {
  expect(parsed(`memory: { budget_bytes: ${budgetBytesMin} }`).warnings).toEqual([]);
  expect(() => parsed(`memory: { budget_bytes: ${budgetBytesMin - 1} }`)).toThrow(
    /k\.yaml:2: memory\.budget_bytes: must be at least 201326592 \(192 MiB\).*raise it, or remove it/,
  );
});

test.each([
  ['', 128, /too little memory/],
  [`memory: { budget_bytes: ${1024 * mib} }`, 512, /is 1024 MiB, but only 512 MiB is available/],
  [`storage: { record_cache_bytes: ${300 * mib} }`, 512, /more than half of the memory budget of 384 MiB/],
])('starts with a warning if the memory is unlikely to suffice: %s', (text, containerMib, warning) => {
  expect(parsed(text, containerMib).warnings).toEqual([expect.stringMatching(warning)]);
});
