/**
 * The `StorageEngine` that one process opens on a simulated disk. It runs tasks one at a time in call order. Each takes virtual
 * time, and a crash decides the outcome of an unfinished task.
 */

import {
  type DirectoryMark,
  EngineError,
  type EngineKind,
  type EngineOperation,
  type KeyRange,
  type StorageEngine,
} from '../../../src/storage/engine.ts';
import { engineError, FailStop } from '../../../src/storage/engines/engine-failure.ts';
import type { EventOwner } from '../kernel/scheduler.ts';
import type { DiskCapacity } from './disk-capacity.ts';

export type DiskTask = WriteTask | FlushTask;

export interface WriteTask {
  readonly kind: 'write';
  readonly operations: readonly EngineOperation[];
  readonly sync: boolean;
  /** True once the disk has done the work and only the completion is pending. */
  performed: boolean;
  readonly done: (failure: unknown) => void;
}

interface FlushTask {
  readonly kind: 'flush';
  readonly done: (failure: unknown) => void;
}

/** The engine's interface to its disk. */
export interface DiskInterface {
  /** Runs the task in virtual time, then calls `over` in one of the owner's events, with the error if it failed. */
  perform(task: DiskTask, owner: EventOwner, over: (failure: unknown) => void): void;
  get(key: Uint8Array): Uint8Array | undefined;
  /** Calls `over` in one of the owner's events, after the time that a read from the disk takes. */
  prefetch(owner: EventOwner, over: () => void): void;
  range(range: KeyRange): readonly { readonly key: Uint8Array; readonly value: Uint8Array }[];
  sizeBytes(): number;
  closed(engine: SimulatedEngine): void;
}

export interface SimulatedEngineOptions {
  readonly kind: EngineKind;
  readonly path: string;
  readonly tailDropped: boolean;
  readonly mark: DirectoryMark;
  readonly capacity?: DiskCapacity | undefined;
}

export class SimulatedEngine implements StorageEngine {
  readonly kind: EngineKind;
  readonly tailDropped: boolean;
  readonly mark: DirectoryMark;
  readonly owner: EventOwner;
  /** Present only on a disk with a capacity. */
  readonly reclaim?: (range: Pick<KeyRange, 'from' | 'to'>) => Promise<void>;
  readonly reusableBytes?: () => number;
  readonly #disk: DiskInterface;
  readonly #path: string;
  readonly #state: FailStop;
  /** The first task is in progress. */
  readonly #tasks: DiskTask[] = [];
  #idleListeners: (() => void)[] = [];
  #dead = false;

  constructor(disk: DiskInterface, owner: EventOwner, options: SimulatedEngineOptions) {
    this.#disk = disk;
    this.owner = owner;
    this.kind = options.kind;
    this.tailDropped = options.tailDropped;
    this.mark = options.mark;
    this.#path = options.path;
    this.#state = new FailStop(options.path);
    const { capacity } = options;
    if (capacity === undefined) return;
    if (options.kind === 'btree') this.reusableBytes = () => capacity.reusableBytes;
    else this.reclaim = (range) => this.flush().then(() => capacity.reclaim(range));
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#check();
    try {
      return this.#disk.get(key)?.slice();
    } catch (cause) {
      // As in the real engines, a read error doesn't stop writes.
      throw engineError(cause, 'reading from', this.#path);
    }
  }

  prefetch(): Promise<void> {
    return this.#dead ? never() : new Promise((resolve) => this.#disk.prefetch(this.owner, resolve));
  }

  async write(operations: readonly EngineOperation[], options: { readonly sync: boolean }): Promise<void> {
    if (this.#dead) return never();
    this.#state.check();
    const copied = operations.map(
      (operation): EngineOperation =>
        operation.kind === 'put'
          ? { kind: 'put', key: operation.key.slice(), value: operation.value.slice() }
          : { kind: 'delete', key: operation.key.slice() },
    );
    // LMDB syncs every commit.
    const sync = options.sync || this.kind === 'btree';
    return this.#queue((done) => ({ kind: 'write', operations: copied, sync, performed: false, done }));
  }

  async *entries(range: KeyRange): AsyncIterable<readonly [Uint8Array, Uint8Array]> {
    this.#check();
    for (const { key, value } of this.#disk.range(range)) {
      yield [key.slice(), value.slice()];
      this.#check();
    }
  }

  async sizeBytes(): Promise<number> {
    this.#check();
    return this.#disk.sizeBytes();
  }

  async flush(): Promise<void> {
    if (this.#dead) return never();
    this.#state.check();
    return this.#queue((done) => ({ kind: 'flush', done }));
  }

  async close(): Promise<void> {
    if (this.#dead) return never();
    if (!this.#state.close()) return;
    while (this.#tasks.length > 0) await new Promise<void>((resolve) => this.#idleListeners.push(resolve));
    this.#disk.closed(this);
  }

  get isWriting(): boolean {
    return this.#tasks.some(({ kind }) => kind === 'write');
  }

  /** Kills the engine, so that no pending promise settles. Returns the unfinished tasks, oldest first. */
  die(): readonly DiskTask[] {
    this.#dead = true;
    return this.#tasks.splice(0);
  }

  #check(): void {
    // A caller that gets here is using the engine of a dead process.
    if (this.#dead) throw new EngineError('closed', `the process that had ${this.#path} open is gone`);
    this.#state.check();
  }

  #queue(taskOf: (done: (failure: unknown) => void) => DiskTask): Promise<void> {
    return new Promise((resolve, reject) => {
      const task = taskOf((failure) => {
        if (failure === undefined) resolve();
        else reject(this.#state.fail(failure, task.kind === 'write' ? 'writing to' : 'flushing'));
      });
      this.#tasks.push(task);
      if (this.#tasks.length === 1) this.#next();
    });
  }

  #next(): void {
    const task = this.#tasks[0];
    if (task === undefined) {
      const listeners = this.#idleListeners;
      this.#idleListeners = [];
      for (const listener of listeners) listener();
      return;
    }
    this.#disk.perform(task, this.owner, (failure) => {
      if (this.#dead) return;
      this.#tasks.shift();
      task.done(failure);
      // The engine stops after a failed write, so the queued tasks fail too.
      if (failure !== undefined) for (const later of this.#tasks.splice(0)) later.done(failure);
      this.#next();
    });
  }
}

function never(): Promise<never> {
  return new Promise<never>(() => {});
}
