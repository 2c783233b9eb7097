import { expect, test } from 'vitest';
import type { ClusterLayout } from '../../config/cluster-layout.ts';
import { rangeCalls } from './range-calls.ts';

const names = Array.from({ length: 10 }, (_, at) => `${at === 5 ? 'kept' : 'moved'}\0key-${at}`);
const caller = { node: 'n4', deadlineMs: 0, mapVersion: 2 };
const ask = { partition: 1, after: new Uint8Array(0), bytesMax: 2 ** 20 };
/** Only the bucket "moved" is assigned to the caller. */
const layout = {
  buckets: new Map([
    ['kept', {}],
    ['moved', {}],
  ]),
  ownerClassOf: (bucket: string) => (bucket === 'moved' ? 3 : 1),
  isComing: (ownerClass: number, _: number, node: string) => ownerClass === 3 && node === caller.node,
} as unknown as ClusterLayout;

test('returns a range in pages, skipping corrupt records and keys that are not moving', async () => {
  const { readRange } = rangeCalls({
    ageOfValue: () => undefined,
    layout,
    records: {
      async *blocksWithin(_, { from }) {
        const entries = names.flatMap((name, at) => {
          if (at !== 5 && Buffer.compare(Buffer.from(name), from) < 0) return [];
          const read =
            at === 3
              ? ({ kind: 'corrupt' } as const)
              : ({ kind: 'found', record: Buffer.from('record') } as const);
          return [[Buffer.from(name), read] as const];
        });
        // Block boundaries are arbitrary.
        for (let at = 0; at < entries.length; at += 4) yield [{ at: 0, entries: entries.slice(at, at + 4) }];
      },
    },
  });
  const got: string[] = [];
  for (let after = ask.after, more = true; more; ) {
    const response = await readRange({ ...ask, after, bytesMax: 20 }, caller);
    if (!('$case' in response) || response.$case !== 'recordRange') throw new Error('unexpected response');
    got.push(...response.value.entries.map(({ key }) => Buffer.from(key).toString()));
    more = response.value.more;
    after = new Uint8Array(response.value.entries.at(-1)?.key ?? ask.after);
  }
  expect(got).toEqual(names.filter((_, at) => at !== 3 && at !== 5));
});

test('limits concurrent reads, and a failed read does not block later ones', async () => {
  let [reading, most] = [0, 0];
  const { readRange } = rangeCalls({
    ageOfValue: () => undefined,
    layout,
    records: {
      async *blocksWithin([partition]) {
        most = Math.max(most, ++reading);
        await new Promise((resolve) => setImmediate(resolve));
        reading--;
        if (partition === 1) throw new Error('the disk');
        yield [{ at: 0, entries: [[Buffer.from('key'), { kind: 'found', record: Buffer.from('record') }]] }];
      },
    },
  });
  const responses = await Promise.allSettled(
    Array.from({ length: 20 }, async (_, at) => await readRange({ ...ask, partition: at % 2 }, caller)),
  );
  expect(responses.filter(({ status }) => status === 'fulfilled')).toHaveLength(10);
  expect(most).toBe(2);
});
