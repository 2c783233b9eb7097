import { expect, test } from 'vitest';
import { brokenDisk, ControlledEngine } from '../../test/support/fakes/controlled-engine.ts';
import { systemEnv } from '../env/system-env.ts';
import { GroupCommit } from './engines/group-commit.ts';
import { removeRange } from './remove-range.ts';

const nameOf = (at: number) => Buffer.from(`key-${String(at).padStart(5, '0')}`);
const all = { from: Uint8Array.of(0), to: Uint8Array.of(255) };

async function filled(count: number) {
  const engine = new ControlledEngine();
  const puts = Array.from(
    { length: count },
    (_, at) => ({ kind: 'put', key: nameOf(at), value: nameOf(at) }) as const,
  );
  await engine.write(puts, { sync: true });
  return { engine, commit: new GroupCommit({ engine, env: systemEnv() }) };
}

test('removes all entries in the range and none outside it', async () => {
  const store = await filled(2_000);
  const writesBefore = store.engine.writes;
  await removeRange(store, { from: nameOf(1), to: nameOf(1_999) });
  const left: string[] = [];
  for await (const [key] of store.engine.entries(all)) left.push(Buffer.from(key).toString());
  expect(left).toEqual(['key-00000', 'key-01999']);
  // The 2,000 deletes share a few batches, each small enough not to delay other writes.
  expect(store.engine.writes - writesBefore).toBeLessThan(20);
});

test('reports a disk failure during the removal', async () => {
  const store = await filled(2_000);
  store.engine.failure = brokenDisk();
  await expect(removeRange(store, all)).rejects.toThrow('the disk is broken');
});
