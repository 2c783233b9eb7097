/**
 * The program of the storage thread, which commits batches and runs iterators for storage-thread.ts. Cursors run in short slices,
 * one for each turn of the event loop, so a batch waits for at most one slice.
 */

import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { Transaction } from '@harperfast/rocksdb-js';
import { Semaphore, yieldToEventLoop } from '../../../env/async.ts';
import { systemEnv } from '../../../env/system-env.ts';
import type { KeyRange } from '../../engine.ts';
import { FieldReader, FieldWriter } from './packed-fields.ts';
import { type DatabaseSettings, openDatabase } from './rocksdb-binding.ts';
import { Cursor, type EntryVisitor } from './rocksdb-cursor.ts';
import type { CursorStart, Page, ThreadCall, ThreadReply, ThreadRequest } from './storage-thread.ts';
import { LogRecorder, proofKey } from './sync-record.ts';

type Call<Kind> = Extract<ThreadCall, { readonly kind: Kind }>;

const sliceMs = 0.5;
const denseStepsPerCheck = 16;
const pageBytesMax = 256 * 1024;
const commitAttemptsMax = 8;
const noValue = new Uint8Array(0);

const { clock, timers } = systemEnv();
const port = parentPort as MessagePort;
const database = openDatabase(workerData as DatabaseSettings);
const recorder = new LogRecorder((workerData as DatabaseSettings).folder);
const cursors = new Map<number, Cursor>();
const turns = new Semaphore(1);
/** The writers that no page is using. They are reused, because this thread rarely collects its garbage. */
const spareWriters: FieldWriter[] = [];
let batchBuffer: ArrayBufferLike = new ArrayBuffer(0);
/** The most recent sync of the log that ran on the thread pool. */
let syncing: Promise<void> | undefined;
/** Later batches may already be queued when one fails, and they must not be committed without it. */
let writeFailure: Error | undefined;

port.on('message', async ({ id, call }: ThreadRequest) => {
  try {
    const page = await handle(call);
    port.postMessage({ id, page } satisfies ThreadReply, page && [page.fields]);
  } catch (error) {
    port.postMessage({ id, error: (error as Error).message } satisfies ThreadReply);
  }
});

async function handle(call: ThreadCall): Promise<Page | undefined> {
  switch (call.kind) {
    case 'ready':
      return;
    case 'write':
      batchBuffer = call.buffer ?? batchBuffer;
      await write(batchBuffer, call.length, call.sync, call.isRecorded);
      return;
    case 'apply':
      await write(call.buffer, call.buffer.byteLength, call.sync);
      // This thread rarely collects its garbage, so it frees the memory now.
      call.buffer.transfer(0);
      return;
    case 'page':
      return await nextPage(call);
    case 'release':
      release(call.cursor);
      return;
    case 'reopen':
      reopen(call.outcome);
      return;
    case 'close':
      await turns.run(async () => {
        for (const cursor of cursors.keys()) release(cursor);
        recorder.close();
        database.close();
      });
      return;
  }
}

function reopen(outcome: Int32Array): void {
  try {
    database.close();
    database.open();
    recorder.forgetLogs();
    Atomics.store(outcome, 0, 1);
  } finally {
    Atomics.compareExchange(outcome, 0, 0, 2);
    Atomics.notify(outcome, 0);
  }
}

async function write(
  buffer: ArrayBufferLike,
  length: number,
  sync: boolean,
  isRecorded = false,
): Promise<void> {
  if (writeFailure !== undefined) throw writeFailure;
  try {
    commit(buffer, length);
    if (!sync) return;
    const lengths = recorder.measure(database.getDBIntProperty('rocksdb.current-super-version-number'));
    await syncLog();
    recorder.record(lengths);
    // This blocks, so no cursor can return the batch first.
    if (isRecorded) recorder.sync();
  } catch (error) {
    writeFailure = error as Error;
    throw error;
  }
}

async function syncLog(): Promise<void> {
  // Syncing on this thread saves two thread hops, but it would hold up the cursors. Delaying the scrubber is harmless, and
  // its cursor is the only one without a snapshot.
  if (![...cursors.values()].some((cursor) => cursor.hasSnapshot)) return database.syncWalSync();
  syncing = database.syncWal();
  await syncing;
}

/** Atomically applies packed pairs of a key and a value. An absent value deletes its key. */
function commit(buffer: ArrayBufferLike, length: number): void {
  if (length === 0) return;
  const proof = recorder.takeProof();
  if (proof === undefined && commitSinglePut(new FieldReader(buffer, length))) return;
  for (let attempt = 1; ; attempt++) {
    const transaction = new Transaction(database.store, { disableSnapshot: true });
    if (proof !== undefined) {
      transaction.putSync(proofKey, proof);
      transaction.removeSync(proofKey);
    }
    for (const batch = new FieldReader(buffer, length); !batch.atEnd; ) {
      const key = batch.take();
      const value = batch.takeOptional();
      if (value === undefined) transaction.removeSync(key);
      else transaction.putSync(key, value);
    }
    try {
      transaction.commitSync();
      return;
    } catch (error) {
      // RocksDB can't check for conflicts if a flush discards the write buffer at this moment. It has then written nothing.
      if ((error as { code?: string }).code !== 'ERR_TRY_AGAIN' || attempt === commitAttemptsMax) throw error;
      transaction.abort();
    }
  }
}

/** One put is atomic without the cost of a transaction. Returns false, and writes nothing, if the batch is anything else. */
function commitSinglePut(batch: FieldReader): boolean {
  const key = batch.take();
  const value = batch.takeOptional();
  if (value === undefined || !batch.atEnd) return false;
  database.putSync(key, value);
  return true;
}

async function nextPage(call: Call<'page'>): Promise<Page> {
  if (call.start !== undefined) {
    cursors.set(
      call.cursor,
      new Cursor(database, rangesOf(call.start), { snapshot: call.action !== 'verify' }),
    );
    // The snapshot may contain a batch that isn't durable yet.
    await syncing;
  }
  const page: PageInProgress = { fields: undefined, ranges: [] };
  let outcome: SliceOutcome = 'out-of-time';
  for (let slices = 0; outcome === 'out-of-time' && slices < call.slicesMax; slices++)
    outcome = await turns.run(async () => {
      await yieldToEventLoop(timers);
      return runSlice(page, call);
    });
  const fields = page.fields as FieldWriter;
  const packed = fields.copy().buffer;
  fields.clear();
  spareWriters.push(fields);
  const { ranges } = page;
  return {
    fields: packed,
    ranges: call.action === 'read' ? ranges : [],
    count: ranges.length,
    isLast: outcome === 'done',
  };
}

interface PageInProgress {
  fields: FieldWriter | undefined;
  readonly ranges: number[];
}

type SliceOutcome = 'done' | 'full' | 'out-of-time';

function runSlice(
  page: PageInProgress,
  { cursor: id, action, entriesMax, slicesMax }: Call<'page'>,
): SliceOutcome {
  if (writeFailure !== undefined) throw writeFailure;
  const cursor = cursors.get(id);
  if (cursor === undefined) throw new Error('the cursor is closed');
  page.fields ??= spareWriters.pop() ?? new FieldWriter();
  const { fields, ranges } = page;
  const visit: EntryVisitor = ({ key, value = noValue }, at) => {
    if (action === 'verify') fields.clear();
    fields.add(key);
    fields.add(action === 'remove' ? undefined : value);
    ranges.push(at);
  };
  const isFull = (): boolean => ranges.length >= entriesMax || fields.length >= pageBytesMax;
  let endMs: number | undefined;
  // Tiny entries share a table block, so few of them can wait for the disk.
  const stepsPerCheck = slicesMax > 1 ? denseStepsPerCheck : 1;
  for (let steps = 0; !cursor.isDone && !isFull(); steps++) {
    cursor.step(visit);
    if (steps % stepsPerCheck !== 0) continue;
    const nowMs = clock.monotonicMs();
    // The first step doesn't count. Otherwise, a slice on a slow disk would end right after its seek.
    endMs ??= nowMs + sliceMs;
    if (nowMs > endMs) break;
  }
  if (action === 'remove') {
    commit(fields.buffer, fields.length);
    fields.clear();
  }
  if (!cursor.isDone) return isFull() ? 'full' : 'out-of-time';
  release(id);
  return 'done';
}

function rangesOf({ bounds, reverse, keysOnly }: CursorStart): readonly KeyRange[] {
  const ranges: KeyRange[] = [];
  for (const reader = new FieldReader(bounds); !reader.atEnd; )
    ranges.push({ from: reader.take(), to: reader.take(), reverse, keysOnly });
  return ranges;
}

function release(cursor: number): void {
  cursors.get(cursor)?.close();
  cursors.delete(cursor);
}
