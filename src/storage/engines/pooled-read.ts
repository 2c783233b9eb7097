import { Semaphore } from '../../env/async.ts';

const poolThreads = Number(process.env['UV_THREADPOOL_SIZE']) || 4;
/** One of libuv's threads stays free, so that an fsync never waits behind a queue of reads. */
const reads = new Semaphore(Math.max(1, poolThreads - 1));

/** Runs a read on libuv's thread pool for `StorageEngine.prefetch`. Never rejects, because the get that follows reports any error. */
export async function pooledRead(read: () => Promise<unknown>): Promise<void> {
  await reads.run(read).catch(() => undefined);
}
