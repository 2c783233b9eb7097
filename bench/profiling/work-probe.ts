/**
 * Counts the work that a member does, without any support from the node. `work-counts.ts` preloads this file, and reads the counts
 * from the Unix socket `<in>/<pid>`. A machine's main process isn't a member, so it doesn't listen.
 */

import { createServer } from 'node:net';
import { join } from 'node:path';
import { isMainThread } from 'node:worker_threads';
import type { WorkCounts } from './work-counts.ts';

const { searchParams } = new URL(import.meta.url);
const [directory, checkout] = [searchParams.get('in'), searchParams.get('checkout')];
if (directory === null || checkout === null) throw new Error('use work-probe.ts?in=<path>&checkout=<path>');

const counts: WorkCounts = { peerCalls: 0, frames: 0, records: 0, fsyncs: 0 };

async function observe(
  [file, type, method]: readonly [file: string, type: string, method: string],
  observer: (...args: never[]) => void,
): Promise<void> {
  const { prototype } = (await import(join(checkout as string, 'src', file)))[type];
  const original = prototype[method];
  if (original === undefined) throw new Error(`src/${file} has no method ${type}.${method} to count`);
  prototype[method] = function (this: unknown, ...args: never[]): unknown {
    observer(...args);
    return original.apply(this, args);
  };
}

if (isMainThread) {
  await observe(['peer-link/peer-link.ts', 'PeerLink', 'call'], () => counts.peerCalls++);
  await observe(['peer-link/frame-stream.ts', 'GrpcFrameStream', 'send'], () => counts.frames++);
  await observe(['storage/stores/record-store.ts', 'RecordStore', 'write'], () => counts.records++);
  const countSync = (_: unknown, isSynced: boolean): void => {
    if (isSynced) counts.fsyncs++;
  };
  const engine = 'storage/engines/rocksdb';
  for (const method of ['write', 'apply'])
    await observe([`${engine}/storage-thread.ts`, 'StorageThread', method], countSync);
  await observe([`${engine}/log-file.ts`, 'DiskLogFile', 'write'], () => counts.fsyncs++);
  await observe(['membership/peers.ts', 'Peers', 'start'], () => {
    const server = createServer((socket) => socket.end(JSON.stringify(counts)));
    server.listen(join(directory, String(process.pid))).unref();
  });
}
