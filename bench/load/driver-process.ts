/**
 * The entry point of a driver process. The parent sends a job, waits for `ready`, sends `{ window }`, and receives the samples.
 * Without a window, the driver writes each key once. It exits when it is done or when its parent exits.
 */

import type { Window } from '../measurement.ts';
import { prepareLoad } from './load-generator.ts';
import type { LoadJob } from './load-job.ts';

async function work(job: LoadJob): Promise<void> {
  const run = await prepareLoad(job);
  const reported = new Promise<{ readonly window: Window }>((resolve) => process.once('message', resolve));
  process.send?.('ready');
  process.send?.(await run((await reported).window));
}

process.once('disconnect', () => process.exit());
process.once('message', (job: LoadJob) => {
  work(job)
    .catch((error: unknown) => {
      process.stderr.write(`${(error as Error).stack}\n`);
      process.exitCode = 1;
    })
    .finally(() => {
      // The IPC channel would keep the process alive. Disconnecting flushes the messages to the parent.
      if (process.connected) process.disconnect();
    });
});
