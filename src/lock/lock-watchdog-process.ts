/**
 * The watchdog of `kindred lock` (see `lock-watchdog.ts`). It stops the job if the lease isn't renewed in time. It also stops the
 * job if the watchdog's standard input closes, which means that `kindred lock` has died.
 */

import { createInterface } from 'node:readline';
import { systemMonotonicMs, type WatchdogOrder } from './lock-watchdog.ts';
import { ProcessTree } from './process-tree.ts';

/** The longest timer delay. Node fires a timer with a longer delay immediately. */
const TIMER_MS_MAX = 2 ** 31 - 1;

// Rename the process, so that the watchdog survives if `killall node` kills `kindred lock`.
process.title = 'lock-watchdog';
// Ignore these signals, because a service manager may send them to every process, and the watchdog must outlive the job.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'])
  process.on(signal, () => {});
// Ignore write errors, because the processes that read these streams may have died along with `kindred lock`.
for (const stream of [process.stdout, process.stderr]) stream.on('error', () => {});

const [spawnerPid, marker = ''] = process.argv.slice(2);
const tree = new ProcessTree(Number(spawnerPid), marker);
let order: WatchdogOrder | undefined;
let timer: NodeJS.Timeout | undefined;
let isStopping = false;

async function stopJob(reason: string): Promise<void> {
  if (isStopping) return;
  isStopping = true;
  if (order !== undefined && tree.refresh().length > 0) {
    tree.signal('SIGTERM');
    await tree.ended(order.killAtMs - systemMonotonicMs());
    tree.kill();
    // Print the error only after stopping the job, because writing to standard error can block.
    process.stderr.write(`error: ${reason}, so its command was stopped\n`);
  }
  process.exit(0);
}

function checkDeadline(): void {
  clearTimeout(timer);
  const leftMs = (order as WatchdogOrder).terminateAtMs - systemMonotonicMs();
  if (leftMs <= 0) void stopJob('kindred lock did not renew the lock in time');
  // Use setImmediate so that any renewal waiting in the pipe is read before the deadline is checked.
  else timer = setTimeout(() => setImmediate(checkDeadline), Math.min(leftMs, TIMER_MS_MAX));
}

createInterface({ input: process.stdin })
  .on('line', (line) => {
    const next = JSON.parse(line) as WatchdogOrder;
    if (next.pid !== undefined && order?.pid === undefined) tree.addRoot(next.pid);
    order = next;
    setImmediate(() => {
      tree.refresh();
      checkDeadline();
    });
  })
  .on('close', () => void stopJob('kindred lock exited unexpectedly'));
process.stdout.write('ready\n');
