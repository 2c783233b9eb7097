import { spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ProcessTree } from './process-tree.ts';

test.runIf(process.platform === 'linux')(
  'finds a process that was forked after the processes were listed',
  { tags: 'gate' },
  async () => {
    const marker = `KINDRED_TEST_JOB_${process.pid}`;
    const tree = new ProcessTree(process.pid, marker);
    const child = spawn('/bin/sh', ['-c', 'echo ready; read line'], { env: { [marker]: '1' } });
    onTestFinished(() => void child.kill('SIGKILL'));
    await once(child.stdout, 'data');

    // The first listing has only the parent, which exits before it is inspected. No process can have this ID.
    const readdir = vi.spyOn(fs, 'readdirSync').mockReturnValueOnce([String(2 ** 23)] as never);
    syncBuiltinESMExports();
    try {
      expect(tree.remaining()).toEqual([child.pid]);
    } finally {
      readdir.mockRestore();
      syncBuiltinESMExports();
    }
  },
);
