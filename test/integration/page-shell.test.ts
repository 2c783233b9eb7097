/** Tests how the shell that runs the examples in the docs stops its background jobs. */

import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Shell } from '../support/docs/shell.ts';

test.skipIf(!existsSync('/proc/self/wchan'))(
  'a job that ignores SIGTERM is described and killed',
  async () => {
    const directory = mkdtempSync(join(tmpdir(), 'kindred-shell-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const shell = new Shell({ LOG: join(directory, 'log') });
    const pid = await shell.run(`(trap '' TERM; seq 5; exec sleep 600) >"$LOG" & echo $!`);
    await expect.poll(() => shell.run(`cat /proc/${pid}/comm`)).toBe('sleep');
    // The job holds the shell's output open, so `stop` returns only after the job has been killed.
    await expect(shell.stop(100)).rejects.toThrow(
      new RegExp(
        `^job ${pid} did not exit after SIGTERM: State: .*\nthreads: \\(sleep\\) \\w \\S+\nend of its log: 3\n4\n5$`,
      ),
    );
  },
);
