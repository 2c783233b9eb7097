import { expect, test } from 'vitest';
import { compactionRoomBytes } from '../core/disk-reserve.ts';
import { ordinaryCompactionBytes } from '../core/table-layout.ts';
import { createLogger } from '../observe/log.ts';
import { DiskGuard } from './disk-guard.ts';

const mib = 2 ** 20;

/** Opens the guard of one of four shards on a disk of 100 GiB. */
async function shardGuard(
  freeMib: number,
  { tableMib = 0, reusableMib = 0, reserveBytes = undefined as number | undefined } = {},
): Promise<{ guard: DiskGuard; lines: string[] }> {
  const lines: string[] = [];
  const target = { write: (line: string) => void lines.push(line) };
  const log = createLogger({ level: 'warn', format: 'json' }, { node: 'a-0', target });
  const measure = async () => ({ free: freeMib * mib, size: 102_400 * mib });
  const guard = new DiskGuard({ log, measure }, { node: 'a-0', reserveBytes, diskStores: 4 });
  await guard.open(
    () => reusableMib * mib,
    () => tableMib * mib,
  );
  return { guard, lines };
}

test('the forced compactions of all shards fit on the disk together', async () => {
  const { guard } = await shardGuard(1_000);
  expect(4 * compactionRoomBytes(guard.freeBytes)).toBeLessThan(1_000 * mib);
});

test.for([600, 1_200, 20_000])(
  'shards with %i MiB of tables each are full while all their ordinary compactions still fit',
  async (tableMib) => {
    const { guard } = await shardGuard((4 * ordinaryCompactionBytes(tableMib * mib)) / mib, { tableMib });
    expect(guard.isFull).toBe(true);
  },
);

test('a configured reserve is for the whole disk, and messages give the sizes of the whole disk', async () => {
  const settings = { reserveBytes: 1_000 * mib, tableMib: 300 };
  expect((await shardGuard(1_001, settings)).guard.isLow).toBe(false);
  const { guard, lines } = await shardGuard(999, settings);
  expect([guard.isLow, guard.isFull]).toEqual([true, false]);
  expect(guard.problem).toMatch(/999 MiB free, 1000 MiB reserved.* until 1125 MiB is free/);
  expect(JSON.parse(lines[0] ?? '{}')).toMatchObject({
    msg: expect.stringContaining('storage.reserve_bytes is too small'),
    reserveBytes: 1_000 * mib,
    neededBytes: 4 * 2 * 364 * mib,
  });
});

test('between two measurements, a shard writes only its share of the space above the reserve', async () => {
  const { guard } = await shardGuard(1_400, { reserveBytes: 1_000 * mib });
  guard.queued(100 * mib);
  expect(guard.isLow).toBe(false);
  guard.queued(1);
  expect(guard.isLow).toBe(true);
});

test("the free pages in a shard's own file count in full", async () => {
  const { guard } = await shardGuard(600, { reserveBytes: 1_000 * mib, reusableMib: 101 });
  expect(guard.isLow).toBe(false);
});
