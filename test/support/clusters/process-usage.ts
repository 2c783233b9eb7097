/** Reads the memory and CPU time of a process from Linux's /proc. */

import { readFileSync, writeFileSync } from 'node:fs';

/** Returns a size from the status file in MiB. */
export function statusOf(pid: number | undefined, name: string): number {
  const [, kib] =
    new RegExp(`^${name}:\\s*(\\d+) kB`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'utf8')) ?? [];
  return Number(kib) / 1024;
}

/** Returns the peak memory since the last call, so that only the test that caused a peak fails. */
export function takePeakMib(pid: number | undefined): number {
  // The kernel's peak includes the pages of mapped files, which the budget doesn't cover.
  const peakMib = statusOf(pid, 'VmHWM') - statusOf(pid, 'RssFile');
  writeFileSync(`/proc/${pid}/clear_refs`, '5');
  return peakMib;
}

/** Returns the CPU time of the thread that runs the event loop. Unlike elapsed time, it doesn't grow while other processes run. */
export function mainThreadMs(pid: number | undefined): number {
  const stat = readFileSync(`/proc/${pid}/task/${pid}/stat`, 'utf8');
  const [userTicks, systemTicks] = stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11);
  // Linux reports 100 ticks per second.
  return 10 * (Number(userTicks) + Number(systemTicks));
}
