import { expect, test } from 'vitest';
import { systemEnv } from '../../env/system-env.ts';
import { EngineError, type StorageEngine } from '../engine.ts';
import { GroupCommit } from './group-commit.ts';
import { openMemoryEngine } from './memory.ts';

function opened() {
  const engine = openMemoryEngine();
  const flushes: number[] = [];
  const disk = { isBroken: false };
  let writes = 0;
  const counting: StorageEngine = {
    kind: engine.kind,
    tailDropped: engine.tailDropped,
    get: (key) => engine.get(key),
    entries: (range) => engine.entries(range),
    sizeBytes: () => engine.sizeBytes(),
    close: () => engine.close(),
    async write(operations, options) {
      await engine.write(operations, options);
      writes += operations.length;
    },
    async flush() {
      if (disk.isBroken) throw new EngineError('io-error', 'fsync failed');
      flushes.push(writes);
      await engine.flush();
    },
  };
  const commit = new GroupCommit({ engine: counting, env: systemEnv() });
  const put = (name: string, sync: boolean): Promise<void> =>
    commit.write({ kind: 'put', key: Buffer.from(name), value: Buffer.from('v') }, { sync });
  return { commit, put, flushes, disk };
}

test('a flush runs after the queued writes', async () => {
  const { commit, put, flushes } = opened();
  const written = [put('a', false), put('b', false), put('c', false)];
  await commit.flush();
  expect(flushes).toEqual([3]);
  await Promise.all(written);
});

test('skips the flush if there were no unsynced writes', async () => {
  const { commit, put, flushes } = opened();
  // The previous run may have left unsynced writes.
  await commit.flush();
  expect(flushes).toEqual([0]);
  await put('a', true);
  await commit.flush();
  expect(flushes).toEqual([0]);
  await put('b', false);
  await commit.flush();
  await commit.flush();
  await put('c', true);
  await commit.flush();
  expect(flushes).toEqual([0, 2]);
});

test('rejects all operations after a failed flush, because acknowledged writes may be lost', async () => {
  const { commit, put, disk } = opened();
  const reported: string[] = [];
  commit.onFailure(({ message }) => reported.push(message));
  await put('a', false);
  disk.isBroken = true;
  await expect(commit.flush()).rejects.toThrow('fsync failed');
  expect(commit.failure).toMatchObject({ code: 'io-error' });
  await expect(put('b', false)).rejects.toThrow('fsync failed');
  expect(reported).toHaveLength(1);
});

test('a concurrent successful write does not mask a failed flush', async () => {
  const { commit, put, disk } = opened();
  await put('a', false);
  disk.isBroken = true;
  const flushed = commit.flush();
  const written = put('b', true);
  await expect(flushed).rejects.toThrow('fsync failed');
  await written;
  expect(commit.failure).toMatchObject({ code: 'io-error' });
});
