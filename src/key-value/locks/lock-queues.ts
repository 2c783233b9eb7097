/** The queues of the locks that this node leads. See docs/internals/linearizable.md. */

import type { NodeContext } from '../../context/node-context.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { sleep } from '../../env/async.ts';
import type { BackgroundService } from '../../env/background-service.ts';
import type { Timer } from '../../env/env.ts';
import { nameOf } from '../../env/key-name.ts';
import type { LockWaiters, LockWaitersQueued } from '../../gen/kindred/peer/v1/peer.ts';
import type { KeyRequest } from '../../linearizable/core/key-request.ts';
import type { KeyOperation, KeyOperations, KeyResult } from '../../linearizable/key-operation.ts';
import { LockQueue, pollers, type WaiterCall } from '../core/lock-queue.ts';
import type { NamedKey } from '../named-key.ts';
import { isLeaderFailure, keepaliveMs, leaderRead } from './lock-leader.ts';

export interface LockQueuesDependencies extends Pick<NodeContext, 'env' | 'clusterTime' | 'reportIncident'> {
  readonly keyOperations: KeyOperations;
  /** Returns the key with its bucket if this node is the key's leader. */
  readonly ledKey: (recordKey: Uint8Array) => NamedKey | undefined;
  readonly call: (recordKey: Uint8Array, waiter: WaiterCall) => void;
}

interface LedLock {
  readonly recordKey: Uint8Array;
  readonly queue: LockQueue;
  /** Counts acquisitions and releases, so that the result of a slow read can't undo one. */
  changes: number;
  /** When to read the key next. A read notices an expiry, a transaction and the loss of leadership. */
  readMs: number;
  /** When a put last ran. */
  putMs: number;
  /** The revision of the last acquisition, until it is released. */
  token: number | undefined;
  /** Starts the release that is waiting for the next put. */
  startRelease: (() => void) | undefined;
  /** Aborted by the next acquisition. */
  handover: AbortController | undefined;
}

/** The limit on a node's queues plus their places. Further waiters poll. */
const entriesMax = 30_000;
const tickMs = 50;
/** How long a put without a place yields to the waiter whose turn it is. It must stay below the clients' start deadline of 400 ms. */
const yieldMsMax = 250;
/** How long a release waits for the next waiter's put. */
const releaseDelayMsMax = 20;
/** At most this often, a put that isn't next reads the lock anyway, so that its client can name the holder. */
const describeMs = 100;

export class LockQueues implements BackgroundService {
  readonly #deps: LockQueuesDependencies;
  readonly #locks = new Map<string, LedLock>();
  /** An upper bound, which each tick corrects. */
  #entries = 0;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(dependencies: LockQueuesDependencies) {
    this.#deps = dependencies;
  }

  /** Runs a put that acquires a lock, or resolves with `queued` if other waiters are ahead. See `PutRequest.waiter_id`. */
  acquire(operation: KeyOperation, waiterId: string | undefined): Promise<KeyResult | 'queued'> {
    const { recordKey } = operation;
    const lock = waiterId ? this.#open(recordKey, keepaliveMs) : this.#find(recordKey);
    if (lock === undefined) return this.#deps.keyOperations.execute(operation);
    const id = waiterId === '' ? undefined : (waiterId ?? pollers);
    const hasPlace = id !== undefined && this.#place(lock, id, undefined);
    if (!hasPlace || id === pollers) return this.#putAfterYielding(lock, operation, id);
    const isNext = (): boolean => (lock.queue.next(this.#nowMs) ?? id) === id;
    // A retry must run, because its first attempt may have acquired the lock.
    const runs = isNext() || operation.request.isRetry || this.#nowMs - lock.putMs >= describeMs;
    return runs ? this.#put(lock, operation, id, isNext) : Promise.resolve('queued');
  }

  /**
   * Runs a deletion. If it comes from the holder, the next waiter is called first, so that the deletion and that waiter's put share
   * frames and fsyncs. If the deletion then fails, so does the put's condition.
   */
  release(operation: KeyOperation): Promise<KeyResult> {
    const { env, keyOperations } = this.#deps;
    const lock = this.#find(operation.recordKey);
    if (lock === undefined) return keyOperations.execute(operation);
    const { request } = operation;
    const change: KeyRequest['change'] = (...call) => {
      const changed = request.change?.(...call);
      if (changed !== undefined) this.#free(lock);
      return changed;
    };
    const run = async (): Promise<KeyResult> =>
      await keyOperations.execute({ ...operation, request: { ...request, change } });
    const isHolder = request.condition?.kind === 'revision' && request.condition.revision === lock.token;
    if (!isHolder || lock.startRelease !== undefined || this.#free(lock) === 0) return run();
    return new Promise((resolve) => {
      lock.startRelease = () => {
        lock.startRelease = undefined;
        timer.cancel();
        resolve(run());
      };
      const timer = env.timers.after(this.#delayMs(operation, releaseDelayMsMax), lock.startRelease);
    });
  }

  /** Records which waiters have streams on `node`. */
  update(node: string, { key, waiting, left, gone }: LockWaiters): LockWaitersQueued {
    const lock = this.#open(key, 0);
    if (lock === undefined) return { leads: false, next: '', rejected: [] };
    const { queue } = lock;
    for (const id of left) queue.left(id, node, this.#nowMs);
    for (const id of gone) if (this.#hasRoom(queue, id)) queue.gaveUp(id, this.#nowMs);
    const rejected = waiting.filter((id) => !this.#place(lock, id, node));
    this.#advance(lock);
    return { leads: true, next: queue.isFree ? (queue.next(this.#nowMs) ?? '') : '', rejected };
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#locks.clear();
  }

  get #nowMs(): number {
    return this.#deps.env.clock.monotonicMs();
  }

  #find(recordKey: Uint8Array): LedLock | undefined {
    const lock = this.#locks.size === 0 ? undefined : this.#locks.get(nameOf(recordKey));
    return lock && this.#deps.ledKey(recordKey) && lock;
  }

  #open(recordKey: Uint8Array, readInMs: number): LedLock | undefined {
    if (this.#isStopped || this.#deps.ledKey(recordKey) === undefined) return undefined;
    const name = nameOf(recordKey);
    const known = this.#locks.get(name);
    if (known !== undefined || this.#entries >= entriesMax) return known;
    const lock: LedLock = {
      recordKey: new Uint8Array(recordKey),
      queue: new LockQueue(),
      changes: 0,
      readMs: this.#nowMs + readInMs,
      putMs: Number.NEGATIVE_INFINITY,
      token: undefined,
      startRelease: undefined,
      handover: undefined,
    };
    this.#locks.set(name, lock);
    this.#entries++;
    this.#timer ??= this.#deps.env.timers.every(tickMs, () => this.#tick());
    return lock;
  }

  #hasRoom(queue: LockQueue, id: string): boolean {
    return queue.has(id) || this.#entries++ < entriesMax;
  }

  /** Returns false if there is no room for the waiter. */
  #place({ queue }: LedLock, id: string, node: string | undefined): boolean {
    if (!this.#hasRoom(queue, id)) return false;
    queue.heard(id, node, this.#nowMs);
    return true;
  }

  /** An ordinary conditional put must not fail while the key is absent, so the queue can only delay it. */
  async #putAfterYielding(
    lock: LedLock,
    operation: KeyOperation,
    id: string | undefined,
  ): Promise<KeyResult> {
    const { queue } = lock;
    if (queue.isFree && (queue.next(this.#nowMs) ?? pollers) !== pollers) {
      lock.handover ??= new AbortController();
      await sleep(this.#deps.env.timers, this.#delayMs(operation, yieldMsMax), lock.handover.signal);
    }
    return await this.#put(lock, operation, id, () => true);
  }

  async #put(
    lock: LedLock,
    operation: KeyOperation,
    id: string | undefined,
    mayAcquire: () => boolean,
  ): Promise<KeyResult> {
    const { request } = operation;
    const change: KeyRequest['change'] = (state, stamp, nowMicros) => {
      const changed = mayAcquire() ? request.change?.(state, stamp, nowMicros) : undefined;
      if (changed === undefined) return undefined;
      lock.changes++;
      lock.token = stamp;
      if (id !== undefined) lock.queue.acquired(id);
      this.#observe(lock, changed);
      lock.handover?.abort();
      lock.handover = undefined;
      return changed;
    };
    lock.startRelease?.();
    lock.putMs = this.#nowMs;
    const result = await this.#execute(lock, { ...operation, request: { ...request, change } });
    if (result.kind === 'written' && result.isReplayed && id !== undefined) lock.queue.acquired(id);
    return result;
  }

  async #execute(lock: LedLock, operation: KeyOperation): Promise<KeyResult> {
    const { changes } = lock;
    const result = await this.#deps.keyOperations.execute(operation);
    if (result.kind === 'unchanged' && lock.changes === changes) this.#observe(lock, result.state);
    return result;
  }

  #observe(lock: LedLock, { value, expiresAt }: Pick<LinearizableRecord, 'value' | 'expiresAt'>): void {
    lock.queue.isFree = value === undefined;
    if (expiresAt !== undefined) {
      // The time only schedules the read. The further it is off, the less often the key is read.
      const dueInMs = Math.abs(expiresAt - this.#deps.clusterTime.nowMicros()) / 1000;
      lock.readMs = Math.min(lock.readMs, this.#nowMs + dueInMs);
    }
    this.#advance(lock);
  }

  #delayMs({ deadlineMs }: KeyOperation, msMax: number): number {
    return Math.max(0, Math.min(msMax, (deadlineMs - this.#nowMs) / 4));
  }

  #free(lock: LedLock): number {
    lock.changes++;
    lock.token = undefined;
    lock.queue.isFree = true;
    return this.#advance(lock);
  }

  /** Returns the number of waiters that it has called. */
  #advance({ recordKey, queue }: LedLock): number {
    const waiters = queue.advance(this.#nowMs);
    for (const waiter of waiters) this.#deps.call(recordKey, waiter);
    return waiters.length;
  }

  #tick(): void {
    const nowMs = this.#nowMs;
    this.#entries = 0;
    for (const [name, lock] of this.#locks) {
      this.#advance(lock);
      if (lock.readMs <= nowMs) this.#read(lock, nowMs);
      if (lock.queue.size === 0) this.#locks.delete(name);
      else this.#entries += 1 + lock.queue.size;
    }
    if (this.#locks.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #read(lock: LedLock, nowMs: number): void {
    const { ledKey, reportIncident } = this.#deps;
    lock.readMs = nowMs + keepaliveMs;
    lock.queue.prune(nowMs);
    const key = ledKey(lock.recordKey);
    // The queue outlives the term, because this node may win the next one.
    if (key === undefined) lock.queue.isFree = false;
    if (key === undefined || lock.queue.next(nowMs) === undefined) return;
    const read = { ...leaderRead(key, nowMs), passedOn: { replaces: 0, relay: false } };
    this.#execute(lock, read).catch((error: unknown) => isLeaderFailure(error) || reportIncident(error));
  }
}
