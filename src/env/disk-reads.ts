import { readFileSync } from 'node:fs';

let hasThreadCount = true;

/**
 * Returns a counter that grows whenever this thread reads from a disk instead of the page cache. If the system has no counter for
 * each thread, the result includes the other threads of the process.
 */
export function diskReadCount(): number {
  const count = hasThreadCount ? threadCount() : undefined;
  hasThreadCount = count !== undefined;
  return count ?? process.resourceUsage().fsRead;
}

function threadCount(): number | undefined {
  try {
    const match = /^read_bytes: (\d+)/m.exec(readFileSync('/proc/thread-self/io', 'latin1'));
    return match === null ? undefined : Number(match[1]);
  } catch {
    // Only Linux has this file, and a sandbox can deny access to it.
    return undefined;
  }
}
