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

test('all entries of the range go, and nothing beside it', async () => {
  const store = await filled(2_000);
  const writesBefore = store.engine.writes;
  await removeRange(store, { from: nameOf(1), to: nameOf(1_999) });
  const left: string[] = [];
  for await (const [key] of store.engine.entries(all)) left.push(Buffer.from(key).toString());
  expect(left).toEqual(['key-00000', 'key-01999']);
  // Two thousand removals share a few batches, and none of them is so large that it holds up other writes.
  expect(store.engine.writes - writesBefore).toBeLessThan(20);
});

test('a disk that fails on the way is told of', async () => {
  const store = await filled(2_000);
  store.engine.failure = brokenDisk();
  await expect(removeRange(store, all)).rejects.toThrow('the disk is broken');
});
