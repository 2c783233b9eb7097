import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { partitionId } from '../../core/identity.ts';
import { systemEnv } from '../../env/system-env.ts';
import { GroupCommit } from '../engines/group-commit.ts';
import { openMemoryEngine } from '../engines/memory.ts';
import { openTombstoneStore } from './tombstone-store.ts';

test('removes the matching entries from all partitions and keeps the rest', async () => {
  const [engine, env] = [openMemoryEngine(), systemEnv()];
  const store = await openTombstoneStore({ engine, env, crc32, commit: new GroupCommit({ engine, env }) });
  const digest = new Uint8Array(8);
  const keys = Array.from({ length: 1_200 }, (_, at) => Buffer.from(String(at)));
  await Promise.all(
    keys.map((recordKey, at) =>
      store.put({ partition: partitionId(at % 7), recordKey, arrivedAtMs: at, digest }),
    ),
  );
  await store.forget((recordKey) => Number(Buffer.from(recordKey)) % 3 > 0);
  const { entries } = await store.page(undefined, 2_000);
  expect(entries).toHaveLength(400);
  expect(entries.every(({ recordKey }) => Number(Buffer.from(recordKey)) % 3 === 0)).toBe(true);
});
