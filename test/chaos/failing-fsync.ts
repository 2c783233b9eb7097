/** Injects fsync errors with strace. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readlinkSync } from 'node:fs';
import type { RunDirectory } from '../campaign/run-directory.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { pathOf } from './program.ts';

const syncCalls = 'fsync,fdatasync,msync,sync_file_range';

/** With `first`, fsync fails once and then reports success even though the pages are lost. */
export type FailingFsyncs = 'all' | 'first';

/** Makes the process's fsync calls fail from the time that this function returns. */
export async function failFsync(
  directory: RunDirectory,
  pid: number,
  which: FailingFsyncs,
): Promise<AsyncDisposable> {
  // The front log syncs with O_DSYNC. In the other engines, a failing pwrite would hide the fsync after it.
  const calls = hasFrontLog(pid) ? `${syncCalls},pwrite64` : syncCalls;
  const inject = `inject=${calls}:error=EIO${which === 'first' ? ':when=1' : ''}`;
  const tracer = spawn(
    pathOf('strace') ?? 'strace',
    ['-f', '-o', '/dev/null', '-e', `trace=${calls}`, '-e', inject, '-p', String(pid)],
    { stdio: ['ignore', 'ignore', 'pipe'] },
  );
  directory.note(tracer.pid);
  const gone = once(tracer, 'exit');
  let said = '';
  tracer.stderr.on('data', (text: Buffer) => {
    said += text.toString();
  });
  await until(async () => said.includes(`Process ${pid} attached`));
  return {
    async [Symbol.asyncDispose]() {
      tracer.kill('SIGTERM');
      await gone;
    },
  };
}

function hasFrontLog(pid: number): boolean {
  return readdirSync(`/proc/${pid}/fd`).some((descriptor) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${descriptor}`).endsWith('/front-log');
    } catch (error) {
      // The process has closed this descriptor in the meantime.
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
      throw error;
    }
  });
}
