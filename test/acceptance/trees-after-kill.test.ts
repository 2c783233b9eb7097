/**
 * Tests that a killed process never leaves stale Merkle trees on a real disk. For power loss, see
 * test/property/replica-trees.test.ts.
 *
 * @module-tag slow
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { openEngine } from '../../src/storage/engines/open-engine.ts';
import { TreeNode } from '../support/services/tree-node.ts';

const script = join(import.meta.dirname, '../support/services/tree-writer-process.ts');
const kills = 6;

test('after a kill, stored trees are correct and missing trees are rebuilt', async () => {
  const path = await mkdtemp(join(tmpdir(), 'kindred-trees-'));
  let stored = 0;
  let unbuilt = 0;
  try {
    for (let seed = 1; seed <= kills; seed++) {
      const child = spawn(process.execPath, [script, path, String(seed)], { stdio: 'inherit' });
      const [, signal] = (await once(child, 'exit')) as [number | null, string | null];
      expect(signal).toBe('SIGKILL');
      const engine = await openEngine({ kind: 'lsm', path });
      try {
        const node = await TreeNode.open(engine);
        stored += node.trees.progress.stored;
        unbuilt += node.trees.progress.unbuilt;
        await node.rest();
        expect(node.leaves()).toEqual(await node.leavesOnDisk());
        // Also verify the trees that were loaded from disk against a scan of their partitions.
        for (let turn = 0; turn < node.trees.progress.partitions; turn++) {
          node.fire('rebuild');
          await node.rest();
        }
        expect(node.repaired).toEqual([]);
        expect(node.errors).toEqual([]);
      } finally {
        await engine.close();
      }
    }
  } finally {
    await rm(path, { recursive: true, force: true });
  }
  // Otherwise the test proves nothing.
  expect(stored).toBeGreaterThan(0);
  expect(unbuilt).toBeGreaterThan(0);
});
