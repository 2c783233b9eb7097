/** The log's file and the database in memory. The model decides when each operation completes, which one fails, and what a crash keeps. */

import assert from 'node:assert/strict';
import type { EngineOperation } from '../../../src/storage/engine.ts';
import type { Database } from '../../../src/storage/engines/rocksdb/front-log.ts';
import type { LogFile } from '../../../src/storage/engines/rocksdb/log-file.ts';
import { FieldReader } from '../../../src/storage/engines/rocksdb/packed-fields.ts';
import type { SeededRandom } from '../../support/fakes/seeded-random.ts';

export type Contents = Map<string, string>;
/** A change without a value deletes its key. */
export type Changes = readonly (readonly [key: string, value: string | undefined])[];

export interface PendingOperation {
  readonly device: 'file' | 'database';
  readonly complete: () => void;
}

const sectorBytes = 512;

export const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1');
export const bytesOf = (text: string): Uint8Array => Buffer.from(text, 'latin1');

export function changed(contents: Contents, batches: readonly Changes[]): Contents {
  const result = new Map(contents);
  for (const [key, value] of batches.flat()) {
    if (value === undefined) result.delete(key);
    else result.set(key, value);
  }
  return result;
}

export class ModelDisk {
  readonly pending: PendingOperation[] = [];
  /** The number of operations that have started, and the number of the one that fails. */
  started = 0;
  failing: number | undefined;
  hasFailed = false;
  /** The number of writes to the start of the file. */
  passes = 0;
  /** The file in the page cache. */
  bytes: Buffer = Buffer.alloc(0);
  #durableBytes: Buffer = Buffer.alloc(0);
  #synced: Contents = new Map();
  #unsynced: Changes[] = [];
  /** Gets see a commit only when it completes, which is the worst case for the log's index. */
  #visible: Contents = new Map();
  #hidden: Changes[] = [];
  #history: Changes[] = [];
  #isDatabaseBroken = false;
  #syncs = 0;
  readonly #random: SeededRandom;

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  /** Leaves out the number of the last attachment, which the engine hides from its callers. */
  get contents(): Contents {
    return changed(this.#synced, [...this.#unsynced, [['format\0\0\0', undefined]]]);
  }

  /** Forgets the last commits of the database, as corruption at the end of its log does. */
  loseCommits(count: number): void {
    this.#synced = this.#visible = changed(new Map(), this.#history.slice(0, -count));
    this.#unsynced = [];
  }

  async snapshot(): Promise<Contents> {
    if (this.#isDatabaseBroken) throw new Error('the disk failed');
    return this.contents;
  }

  readonly file: LogFile = {
    path: 'front-log',
    read: async () => Buffer.from(this.bytes),
    create: async (contents) => {
      await this.file.remove();
      await this.#writeFile(Buffer.from(contents), 0);
    },
    write: (bytes, position) => {
      assert.ok(position + bytes.length <= this.bytes.length, 'a write made the file grow');
      if (position === 0) this.passes++;
      return this.#writeFile(bytes, position);
    },
    remove: () => {
      this.bytes = Buffer.alloc(0);
      return this.#run('file', this.#startsFailure(), () => undefined);
    },
    close: async () => undefined,
  };

  readonly database: Database = {
    get: (key) => {
      const value = this.#visible.get(textOf(key));
      return value === undefined ? undefined : bytesOf(value);
    },
    write: (operations, sync) => {
      assert.equal(this.#syncs, 0, 'a batch was written during a sync');
      return this.commit(operations.map(changeOf), sync);
    },
    apply: ({ buffer }, sync) => {
      const changes: Changes[number][] = [];
      for (const reader = new FieldReader(buffer); !reader.atEnd; ) {
        const [key, value] = [reader.take(), reader.takeOptional()];
        changes.push([textOf(key), value && textOf(value)]);
      }
      return this.commit(changes, sync);
    },
  };

  commit(changes: Changes, sync: boolean): Promise<void> {
    // Either the disk is full and the commit is lost, or its sync fails.
    const fails = this.#startsFailure();
    if (!this.#isDatabaseBroken && (!fails || this.#random.percent(50))) this.#unsynced.push(changes);
    this.#isDatabaseBroken ||= fails;
    this.#hidden.push(changes);
    this.#history.push(changes);
    if (sync) assert.equal(this.#syncs++, 0, 'two syncs overlap');
    const done = this.#run('database', this.#isDatabaseBroken, () => {
      this.#visible = changed(this.#visible, this.#hidden.splice(0, this.#hidden.indexOf(changes) + 1));
      if (!sync) return;
      this.#synced = changed(this.#synced, this.#unsynced.splice(0, this.#unsynced.indexOf(changes) + 1));
    });
    return sync ? done.finally(() => this.#syncs--) : done;
  }

  /** Returns the disk after a `kill -9`. The page cache survives, but it still isn't durable. */
  afterKill(): ModelDisk {
    const disk = new ModelDisk(this.#random);
    disk.bytes = Buffer.from(this.bytes);
    disk.#durableBytes = this.#durableBytes;
    disk.#synced = this.#synced;
    disk.#unsynced = [...this.#unsynced];
    disk.#visible = changed(this.#synced, this.#unsynced);
    disk.#history = [...this.#history];
    return disk;
  }

  /** Returns the disk after a power failure, which keeps any of the unsynced commits and sectors, and may garble such a sector. */
  afterPowerFailure(): ModelDisk {
    const random = this.#random;
    const disk = new ModelDisk(random);
    const [before, after] = [this.#durableBytes, this.bytes];
    const keptPercent = random.pick([0, 50, 90, 100]);
    disk.bytes = Buffer.from(random.pick([before, after]));
    for (let at = 0; at < Math.min(before.length, after.length); at += sectorBytes) {
      const end = at + sectorBytes;
      if (before.compare(after, at, end, at, end) === 0) continue;
      (random.percent(keptPercent) ? after : before).copy(disk.bytes, at, at, end);
      if (random.percent(3)) disk.bytes.fill(random.below(256), at + random.below(sectorBytes), end);
    }
    disk.#durableBytes = Buffer.from(disk.bytes);
    disk.#synced = changed(
      this.#synced,
      this.#unsynced.filter(() => random.percent(50)),
    );
    disk.#visible = disk.#synced;
    return disk;
  }

  #writeFile(bytes: Uint8Array, position: number): Promise<void> {
    const fails = this.#startsFailure();
    // A full disk cuts the write short. After a failed sync, the bytes are in the page cache.
    const length =
      fails && this.#random.percent(50)
        ? sectorBytes * this.#random.below(bytes.length / sectorBytes)
        : bytes.length;
    if (this.bytes.length === 0) this.bytes = Buffer.alloc(length);
    this.bytes.set(bytes.subarray(0, length), position);
    return this.#run('file', fails, () => {
      this.#durableBytes = Buffer.from(this.bytes);
    });
  }

  #startsFailure(): boolean {
    return this.started++ === this.failing;
  }

  #run(device: PendingOperation['device'], fails: boolean, onSuccess: () => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const complete = (): void => {
        this.hasFailed ||= fails;
        if (fails) reject(new Error('the disk failed'));
        else resolve(onSuccess());
      };
      this.pending.push({ device, complete });
    });
  }
}

function changeOf(operation: EngineOperation): Changes[number] {
  return [textOf(operation.key), operation.kind === 'put' ? textOf(operation.value) : undefined];
}
