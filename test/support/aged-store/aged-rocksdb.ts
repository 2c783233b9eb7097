/**
 * Gives RocksDB the smallest write buffers that it accepts, and keeps an iterator open for as long as it would be in a large store.
 * With `--import` in NODE_OPTIONS, this module runs on both the main thread and the storage thread.
 */

import { isMainThread } from 'node:worker_threads';
import { RocksDatabase } from '@harperfast/rocksdb-js';

const tinyBytes = 64 * 1024;
const lingerMs = 10_000;
const { config, open } = RocksDatabase;

RocksDatabase.config = (options) => config({ ...options, blockCacheSize: tinyBytes });

RocksDatabase.open = (path, options) => {
  const database = open.call(RocksDatabase, path, { ...options, writeBufferSize: tinyBytes });
  if (isMainThread) keepIteratorOpen(database);
  return database;
};

function keepIteratorOpen(database: RocksDatabase): void {
  const iterator = database.getRange()[Symbol.iterator]();
  iterator.next();
  setTimeout(() => {
    if (!database.isOpen()) return;
    iterator.return?.();
    keepIteratorOpen(database);
  }, lingerMs).unref();
}
