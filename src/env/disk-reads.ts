import { existsSync, readFileSync } from 'node:fs';

const threadPath = '/proc/thread-self/io';
let hasThreadCount: boolean | undefined;

/**
 * Returns a counter that grows whenever this thread reads from a disk instead of the page cache. Without Linux's accounting for
 * threads, the counter also includes the other threads of the process.
 */
export function diskReadCount(): number {
  hasThreadCount ??= existsSync(threadPath);
  try {
    if (hasThreadCount) return Number(/^read_bytes: (\d+)/m.exec(readFileSync(threadPath, 'latin1'))?.[1]);
  } catch {
    // A sandbox can deny access to the file, and the read that is being timed must not fail because of that.
    hasThreadCount = false;
  }
  return process.resourceUsage().fsRead;
}
