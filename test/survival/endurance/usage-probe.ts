/**
 * Reports what a process holds, without any support from the node. Preload it with `--import=usage-probe.ts?in=<directory>`. The
 * process then responds on the Unix socket `<directory>/<pid>`.
 */

import { readdirSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { isMainThread } from 'node:worker_threads';

export interface ProcessUsage {
  /** The size of the heap after a full collection. */
  readonly heapBytes: number;
  readonly bufferBytes: number;
  /** The resident memory, which includes the storage engine's. */
  readonly residentBytes: number;
  readonly descriptors: number;
}

const directory = new URL(import.meta.url).searchParams.get('in');
const collect = globalThis.gc;

if (isMainThread) {
  if (directory === null || collect === undefined)
    throw new Error('use --expose-gc --import=usage-probe.ts?in=<directory>');
  const server = createServer((socket) => {
    collect();
    const { heapUsed: heapBytes, external: bufferBytes, rss: residentBytes } = process.memoryUsage();
    const descriptors = readdirSync('/proc/self/fd').length;
    const usage: ProcessUsage = { heapBytes, bufferBytes, residentBytes, descriptors };
    socket.end(JSON.stringify(usage));
  });
  server.listen(join(directory, String(process.pid))).unref();
}
