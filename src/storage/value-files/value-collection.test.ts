import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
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
    roomBytes: async () => 1_000,
    unused: async () => {},
    onFailed: (error) => failures.push(error),
  } satisfies ValueCollectionDependencies);
  collection.fileFull();
  while (removed.length === 0 && failures.length === 0) await new Promise((resolve) => setImmediate(resolve));
  await collection.stop();
  expect(failures).toEqual([]);
  expect(removed).toContain(2);
});

/** A disk without room. File 1 has a live value, and file 2 has only a dead one. */
function fullDisk() {
  const env = new FakeEnv();
  const disk = { roomBytes: 0, complete: [1, 2] };
  const files = {
    get complete() {
      return disk.complete;
    },
    async *valuesIn(file: number) {
      yield [{ key: Uint8Array.of(file), place: { file, offset: 10, length: 100 } }];
    },
    bytesOf: () => 1_000,
    read: () => new Uint8Array(100),
    append: async () => [{ file: 3, offset: 10, length: 100 }],
    remove: async (file: number) => {
      disk.complete = disk.complete.filter((each) => each !== file);
    },
  } as unknown as ValueFiles;
  const collection = new ValueCollection({
    files,
    fileBytesMax: 1_000,
    timers: env.timers,
    roomBytes: async () => disk.roomBytes,
    isCurrent: ({ place }) => place.file === 1,
    currentIn: async () => [],
    move: async () => {},
    unused: async () => {},
    onFailed: (error) => expect.unreachable(String(error)),
  });
  return { env, disk, collection };
}

const idle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const { signal } = new AbortController();

test('the collector removes only files without live values while the disk has no room', async () => {
  const { disk, collection } = fullDisk();
  collection.fileFull();
  await idle();
  expect(disk.complete).toEqual([1]);
  disk.roomBytes = 1_000;
  collection.timePassed();
  await idle();
  expect(disk.complete).toEqual([]);
});

test.each(['there is room', 'the collector stops'])('a purge waits until %s', async (until) => {
  const { env, disk, collection } = fullDisk();
  let isDone = false;
  const purged = collection
    .purge(
      async () => {},
      () => true,
      signal,
    )
    .then(() => {
      isDone = true;
    });
  await idle();
  env.advance(10_000);
  await idle();
  // The waiting purge doesn't block other collections.
  const needed: number[] = [];
  await collection.reclaim(
    async () => {},
    { deadShare: 0.1, roomBytes: () => 0, onNoRoom: (bytes) => needed.push(bytes) },
    signal,
  );
  expect([disk.complete, isDone, needed.length]).toEqual([[1], false, 1]);
  if (until === 'there is room') {
    disk.roomBytes = 1_000;
    env.advance(10_000);
  } else await collection.stop();
  await purged;
  expect(disk.complete).toEqual(until === 'there is room' ? [] : [1]);
});
