import { expect, test } from 'vitest';
import { partitionId } from '../core/identity.ts';
import { recordKeysOf } from '../core/layout/record-key.ts';
import { occupiedBlocks } from './occupied-blocks.ts';

test('reads only the partitions that may have records of the bucket, and keeps their indexes', async () => {
  const sought: number[] = [];
  const reader = occupiedBlocks(
    {
      async *blocksWithin(partitions) {
        sought.push(...partitions);
        yield partitions.map((_, at) => ({ at, entries: [] }));
      },
    },
    { mayHave: (partition, bucket) => bucket === 'small' && partition % 20 === 0 },
  );
  const indexesIn = async (bucket: string) => {
    const blocks = reader.blocksWithin([10, 20, 30, 40].map(partitionId), recordKeysOf(bucket), 1);
    return (await Array.fromAsync(blocks)).flat().map(({ at }) => at);
  };
  expect(await indexesIn('small')).toEqual([1, 3]);
  expect(await indexesIn('empty')).toEqual([]);
  expect(sought).toEqual([20, 40]);
});
