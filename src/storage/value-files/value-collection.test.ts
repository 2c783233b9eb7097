import { expect, test } from 'vitest';
import { ValueCollection, type ValueCollectionDependencies } from './value-collection.ts';
import type { FoundValue, ValueFiles } from './value-files.ts';

const badSector = Object.assign(new Error('EIO: i/o error, read'), { code: 'EIO', syscall: 'read' });

test.each(['its keys', 'its values'])('leaves a file alone if the disk cannot read %s', async (what) => {
  const removed: number[] = [];
  const failures: unknown[] = [];
  const found: FoundValue = { key: Uint8Array.of(1), place: { file: 1, offset: 10, length: 100 } };
  const files = {
    complete: [1, 2],
    async *valuesIn(file: number) {
      if (file === 1 && what === 'its keys') throw badSector;
      if (file === 1) yield [found];
    },
    read: () => {
      throw badSector;
    },
    remove: async (file: number) => void removed.push(file),
  } as unknown as ValueFiles;
  const never = (): never => {
    throw new Error('unexpected call');
  };
  const collection = new ValueCollection({
    ...{ files, fileBytesMax: 1_000, isCurrent: () => true, currentIn: never, move: never },
    unused: async () => {},
    onFailed: (error) => failures.push(error),
  } satisfies ValueCollectionDependencies);
  collection.fileFull();
  while (removed.length === 0 && failures.length === 0) await new Promise((resolve) => setImmediate(resolve));
  await collection.stop();
  expect(failures).toEqual([]);
  expect(removed).toContain(2);
});
