/** An update that adds nothing creates no value, but a restore must still store a value that is empty. */

import { expect, test } from 'vitest';
import type { Change } from '../../../src/gen/kindred/v1/kv.ts';
import { count, policies, start } from './harness/rewound-bucket.ts';

const flag = (value: boolean): Change => ({ path: [], change: { $case: 'flag', value } });

test.for(policies)('disabling an absent flag leaves the TTL to the next update under %s', async (policy) => {
  const store = await start(policy);
  await store.update('locked', [flag(false)]);
  expect(await store.contents()).toEqual({});
  await store.update('locked', [flag(true)], { ttl: { seconds: 1, nanos: 0 } });
  await store.cluster.advance(3_000);
  expect(await store.contents()).toEqual({});
});

test.for(policies)('a rewind restores empty values under %s', async (policy) => {
  const store = await start(policy);
  await store.update('off', [flag(true), flag(false)]);
  await store.update('zero', [count(1), count(-1)]);
  const saved = await store.contents();
  expect(Object.keys(saved)).toHaveLength(2);
  await store.backUp();
  for (const name of ['off', 'zero']) await store.remove(name);
  await store.rewind();
  expect(await store.contents()).toEqual(saved);
});

test('an import restores an empty value in a linearizable bucket', async () => {
  const store = await start('linearizable');
  await store.update('off', [flag(true), flag(false)]);
  const saved = await store.contents();
  await store.backUp();
  await store.remove('off');
  await store.restore();
  expect(await store.contents()).toEqual(saved);
});
