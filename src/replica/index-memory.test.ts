import { expect, test, vi } from 'vitest';
import { recordCacheOf } from '../../test/support/services/record-cache.ts';
import { IndexMemory } from './index-memory.ts';

const kib = 1024;

test.each([
  { indexKib: 100, cacheKib: 1024, warnings: 0 },
  { indexKib: 612, cacheKib: 512, warnings: 0 },
  { indexKib: 5000, cacheKib: 256, warnings: 1 },
])(
  '$indexKib KiB of indexes leave $cacheKib KiB for the record cache',
  ({ indexKib, cacheKib, warnings }) => {
    const cache = recordCacheOf(1024 * kib);
    for (let index = 0; index < 2_000; index++) cache.set(Buffer.from(`key-${index}`), new Uint8Array(kib));
    const log = { warn: vi.fn() };
    const timers = { every: () => ({ cancel: () => {} }) };
    const store = { indexBytes: () => indexKib * kib };
    new IndexMemory({ timers, log, store, cache }, { indexBytes: 100 * kib, sizes: cache.sizes }).start();
    expect(cache.bytes).toBeLessThanOrEqual(cacheKib * kib);
    expect(cache.bytes).toBeGreaterThan((cacheKib * kib) / 2);
    expect(log.warn).toHaveBeenCalledTimes(warnings);
  },
);
