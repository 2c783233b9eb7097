/**
 * Real processes: a node exits even if a thread of its storage engine is blocked.
 *
 * @module-tag slow
 */

import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { SERVER_EXIT } from '../../src/toolkit/exit-code.ts';
import { temporaryStore } from '../acceptance/engine/store-files.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';

const linuxOnly = { skip: process.platform !== 'linux' };

testWithAndWithoutShards(
  'a node exits with the reason if a flush fails while a write is stalled',
  linuxOnly,
  async (shards) => {
    const disk = stuckDisk(shards);
    await using cluster = await disk.startNode();
    const node = cluster.node(0);
    disk.set('hang');
    await fillWriteBuffers(node);

    disk.set('full');
    disk.clear('hang');
    await node.logged('the node failed');
    expect(node.log).toMatch(/No space left.*Free up disk space/);
    expect((await fetch(`${node.httpOrigin}/readyz`).catch(() => undefined))?.status).not.toBe(200);
    expect(await node.exited).toBe(SERVER_EXIT.storage);
  },
);

for (const [when, signals, code] of [
  ['after the drain deadline', 1, SERVER_EXIT.failed],
  ['on a second signal', 2, SERVER_EXIT.killed],
] as const)
  testWithAndWithoutShards(
    `a node whose disk hangs exits ${when}, and loses nothing`,
    linuxOnly,
    async (shards) => {
      const disk = stuckDisk(shards);
      await using cluster = await disk.startNode();
      const node = cluster.node(0);
      const key = { key: Buffer.from('cart') };
      await node.keyValue.put({ key, value: { data: Buffer.from('milk') } });
      disk.set('hang');

      node.signal('SIGTERM');
      await until(async () => node.log.includes('stopping'));
      if (signals === 2) node.signal('SIGTERM');
      expect(await node.exited, node.log).toBe(code);

      disk.clear('hang');
      node.start();
      await cluster.ready();
      expect((await node.keyValue.get({ key })).versions).toMatchObject([
        { body: { value: { data: Buffer.from('milk') } } },
      ]);
    },
  );

test("a disk's size doesn't depend on its preferred I/O size", linuxOnly, async () => {
  await using cluster = await stuckDisk().startNode();
  const node = cluster.node(0);
  const { blocks, frsize } = statfsSync(node.data);
  const reported = async () => (await node.metrics()).sum('kindred_disk_size_bytes');
  await until(async () => (await reported()) > 0);
  expect(await reported()).toBe(blocks * frsize);
});

function stuckDisk(shards = 1) {
  const folder = temporaryStore();
  const library = join(folder, 'stuck-disk.so');
  execFileSync('cc', ['-shared', '-fPIC', '-o', library, join(import.meta.dirname, 'stuck-disk.c'), '-ldl']);
  return {
    set: (fault: 'hang' | 'full') => writeFileSync(join(folder, fault), ''),
    clear: (fault: 'hang' | 'full') => rmSync(join(folder, fault)),
    startNode: () =>
      RealCluster.start({
        nodes: 1,
        shards,
        engine: 'lsm',
        standalone: true,
        flags: quickFlags,
        settings: ['timeouts.drain_ms=1000', `memory.budget_bytes=${shards * 256 * 2 ** 20}`],
        of: () => ({ environment: { LD_PRELOAD: library, STUCK_DISK: folder } }),
      }),
  };
}

/** Writes until RocksDB stalls a batch in every member, because no write buffer is free. */
async function fillWriteBuffers(node: RealNode): Promise<void> {
  const put = (_: unknown, index: number) =>
    (node.members[index % node.members.length] as RealNode).keyValue.put(
      { key: { key: randomBytes(8) }, value: { data: randomBytes(1_900) } },
      { signal: AbortSignal.timeout(2_000) },
    );
  await until(async () => {
    await Promise.allSettled(Array.from({ length: 500 }, put));
    const metrics = await Promise.all(node.members.map((member) => member.metrics()));
    return metrics.every((samples) => samples.sum('kindred_disk_pending_seconds') >= 4);
  }, node.members.length * 60_000);
}
