import { afterEach, expect, test, vi } from 'vitest';
import { CoordinatedCluster } from '../../test/support/clusters/coordinated-cluster.ts';

afterEach(() => {
  vi.unstubAllGlobals();
});

/** Counts the sets and maps that a write allocates when the other replicas behave as given. */
async function setsMadeBy(merging: 'answer' | 'lost'): Promise<number> {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').merging = merging;
  let made = 0;
  for (const name of ['Set', 'Map'] as const) {
    const Plain = globalThis[name] as new (values?: Iterable<never>) => object;
    vi.stubGlobal(
      name,
      class extends Plain {
        constructor(values?: Iterable<never>) {
          super(values);
          made++;
        }
      },
    );
  }
  const result = await cluster.write('quorum');
  vi.unstubAllGlobals();
  expect(result).toMatchObject({ kind: 'written' });
  return made;
}

test('a put allocates sets and maps only when a replica misses it', async () => {
  expect(await setsMadeBy('answer')).toBe(0);
  expect(await setsMadeBy('lost')).toBeGreaterThan(0);
});
