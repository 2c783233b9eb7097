/** Ensures that child processes don't outlive this process, unless it is killed with SIGKILL. */

import type { ChildProcess } from 'node:child_process';

const running = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

/** Kills `child` when this process exits. */
export function endWithThisProcess(child: ChildProcess): void {
  running.add(child);
  const forget = (): boolean => running.delete(child);
  child.once('error', forget);
  child.once('exit', forget);
}
