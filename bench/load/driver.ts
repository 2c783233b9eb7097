/** Runs a load generator in a separate process, so that it doesn't share a thread with the measuring code. */

import { type ChildProcess, fork } from 'node:child_process';
import { join } from 'node:path';
import type { Samples, Window } from '../measurement.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import type { LoadJob, LoadSamples } from './load-job.ts';

const driverPath = join(import.meta.dirname, 'driver-process.ts');

/** A single-use process that is ready to send its load. */
export interface Driver<Seen extends Samples> {
  /** Runs the load and returns its samples. Without a window, it writes each key once. */
  run(window: Window | undefined): Promise<Seen>;
}

/** Resolves when the process is ready. Rejects if it exits, in which case the reason is on stderr. */
export async function startDriver(job: LoadJob): Promise<Driver<LoadSamples>> {
  // `advanced` serialization preserves byte arrays.
  const child = fork(driverPath, {
    serialization: 'advanced',
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  });
  endWithThisProcess(child);
  const ready = nextMessage(child);
  child.send(job);
  await ready;
  return {
    run(window) {
      const samples = nextMessage(child);
      child.send({ window });
      return samples as Promise<LoadSamples>;
    },
  };
}

function nextMessage(child: ChildProcess): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const ended = (code: number | null, signal: string | null): void => {
      reject(new Error(`the load driver exited with ${signal ?? `exit code ${code}`}`));
    };
    child.once('exit', ended);
    child.once('error', reject);
    child.once('message', (message) => {
      child.off('exit', ended);
      resolve(message);
    });
  });
}
