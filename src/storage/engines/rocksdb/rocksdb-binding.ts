/** Configures @harperfast/rocksdb-js. Each thread opens its own handle, and the handles of one folder share a database. */

import { constants, RocksDatabase, Transaction } from '@harperfast/rocksdb-js';

export interface DatabaseSettings {
  readonly folder: string;
  readonly blockCacheBytes: number;
  readonly writeBufferBytes: number;
  readonly openTablesMax: number;
}

/** Sorts after all real keys, so reading it touches no table. */
export const beyondKeys: Uint8Array = new Uint8Array(8).fill(0xff);
const firstKey = Uint8Array.of(0);
const warningsOnly = 2;

/** Opens or creates the database. The keys and values that reads return are valid only until the thread's next call. */
export function openDatabase(settings: DatabaseSettings): RocksDatabase {
  // Only one thread writes, so parallel validation would only add locks.
  RocksDatabase.config({ blockCacheSize: settings.blockCacheBytes, occValidation: 'serial' });
  return RocksDatabase.open(settings.folder, {
    // The binding's own `binary` key encoding turns a plain Uint8Array into text.
    keyEncoder: {
      writeKey(key, target, start) {
        target.set(key as Uint8Array, start);
        return start + (key as Uint8Array).length;
      },
      readKey: (source, _start, end) => prefixOf(source, end),
    },
    encoding: 'binary',
    decoder: { decode: (source) => prefixOf(source, source.end) },
    writeBufferSize: settings.writeBufferBytes,
    maxWriteBufferNumber: 2,
    // Keep no flushed write buffers for conflict checks. A value of 0 would select the default.
    maxWriteBufferSizeToMaintain: 1,
    maxOpenFiles: settings.openTablesMax,
    // One thread flushes, and one compacts.
    parallelismThreads: 2,
    infoLogLevel: warningsOnly,
    maxLogFileSize: 2 ** 20,
  });
}

/** Returns a view of the database as it is now. The caller must release it with `abort`. */
export function takeSnapshot(database: RocksDatabase): Transaction {
  const snapshot = new Transaction(database.store);
  // A transaction takes its snapshot at its first read.
  snapshot.getBinaryFastSync(beyondKeys);
  return snapshot;
}

/** Returns true if the write buffers, the filters and the block cache are enough to look up the key. */
export function isInMemory({ store }: RocksDatabase, key: Uint8Array): boolean {
  const found: unknown = store.db.getSync(store.encodeKey(key).end, constants.ONLY_IF_IN_MEMORY_CACHE_FLAG);
  return found !== constants.NOT_IN_MEMORY_CACHE_FLAG;
}

/** The binding rejects an empty key, even as the bound of a range. */
export function boundOf(key: Uint8Array): Uint8Array {
  return key.length === 0 ? firstKey : key;
}

function prefixOf(source: Uint8Array, length: number = source.length): Uint8Array {
  return new Uint8Array(source.buffer, source.byteOffset, length);
}
