// @module-tag gate

import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { root } from '../../tools/command.ts';
import { type LocalNode, startLocalNodes } from '../support/clusters/local-nodes.ts';

test.skipIf(process.platform === 'win32')(
  "Kindred's files are private, but those of a locked command aren't",
  async () => {
    const folder = mkdtempSync(join(tmpdir(), 'kindred-modes-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const cluster = await startLocalNodes(1, {
      buckets: [{ name: 'default' }, { name: 'locks', conflict_policy: 'linearizable' }],
    });
    onTestFinished(() => cluster.stop());
    const env = { ...process.env, KINDRED_ENDPOINT: (cluster.nodes[0] as LocalNode).address };
    const program = ['-c', 'umask 022 && exec "$@"', 'sh', process.execPath, join(root, 'src/main.ts')];
    const kindred = (line: string) =>
      promisify(execFile)('sh', [...program, ...line.split(' ')], { cwd: folder, env });
    await kindred('backup backup --timeout 1m');
    await kindred('lock job --bucket locks --timeout 1m -- touch output');
    const modes = ['backup', 'backup/backup.json', 'output'].map(
      (name) => statSync(join(folder, name)).mode & 0o777,
    );
    expect(modes).toEqual([0o700, 0o600, 0o644]);
  },
);
