/**
 * The `WaitForLock` streams on this node. For each lock, the node sends the leader one keepalive per second that lists its waiters.
 * That repairs lost messages and rebuilds the queue on a new leader. A peer call can't stay open instead, because the link would
 * consider the leader stalled.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { grouped, OperationError } from '../../core/failure.ts';
import type { PartitionId } from '../../core/identity.ts';
import type { Timer } from '../../env/env.ts';
import { nameOf } from '../../env/key-name.ts';
import type { LockWaiters, LockWaitersQueued } from '../../gen/kindred/peer/v1/peer.ts';
import type { WaitForLockResponse } from '../../gen/kindred/v1/kv.ts';
import type { StreamingCall } from '../../grpc-server/service.ts';
import type { KeyOperations } from '../../linearizable/key-operation.ts';
import type { GuardedStreams } from '../../membership/stream-guard.ts';
import type { NamedKey } from '../named-key.ts';
import { decodeResult } from '../operation-messages.ts';
import { isLeaderFailure, keepaliveMs, leaderRead } from './lock-leader.ts';

export interface WaitingStreamsDependencies extends Pick<NodeContext, 'env' | 'reportIncident'> {
  readonly keyOperations: KeyOperations;
  /** Returns `undefined` if the key's bucket has been deleted. */
  readonly keyOf: (recordKey: Uint8Array) => NamedKey | undefined;
  readonly streamGuard: GuardedStreams;
  readonly partitionOf: (recordKey: Uint8Array) => PartitionId;
  readonly likelyLeader: (key: NamedKey) => string | undefined;
  /** Resolves with `undefined` if the node is unreachable or runs a release without queues. */
  readonly send: (leader: string, waiters: LockWaiters) => Promise<LockWaitersQueued | undefined>;
}

type Call = Pick<StreamingCall<WaitForLockResponse>, 'send' | 'onCancel' | 'stop'>;

interface LockRoute {
  readonly recordKey: Uint8Array;
  leader: string | undefined;
}

interface AwaitedLock extends LockRoute {
  /** Ends each waiter's wait, by waiter ID, oldest first. */
  readonly waiters: Map<string, () => void>;
  readonly keepalive: Timer;
  search: Promise<void> | undefined;
}

/** Keeps proxies from closing an idle stream. */
const heartbeatMs = 5_000;
/** A waiter without a place is told to try after a random delay of up to this long. */
const pollMsMax = 500;

export class WaitingStreams {
  readonly #deps: WaitingStreamsDependencies;
  readonly #streamsMax: number;
  readonly #locks = new Map<string, AwaitedLock>();
  #streams = 0;

  constructor(dependencies: WaitingStreamsDependencies, streamsMax: number) {
    this.#deps = dependencies;
    this.#streamsMax = streamsMax;
  }

  /** Resolves when the waiter should send its put, or the call is canceled. Throws OperationError if the node can't serve the call. */
  wait(key: NamedKey, id: string, call: Call): Promise<void> {
    const { streamGuard, partitionOf } = this.#deps;
    this.#checkRoom();
    streamGuard.add(call, {
      bucket: key.bucket.name,
      partition: partitionOf(key.recordKey),
      level: 'quorum',
    });
    // A waiter that reconnects replaces its earlier stream.
    this.wake(key.recordKey, id);
    const lock = this.#open(key);
    const { promise, resolve } = Promise.withResolvers<void>();
    let isUnread = false;
    const beat = async (): Promise<void> => {
      if (isUnread) return;
      isUnread = true;
      await call.send({ ready: false });
      isUnread = false;
    };
    const heartbeat = this.#deps.env.timers.every(heartbeatMs, () => void beat());
    const end = (): void => {
      if (lock.waiters.get(id) !== end) return;
      lock.waiters.delete(id);
      this.#streams--;
      heartbeat.cancel();
      streamGuard.delete(call);
      resolve();
      if (lock.waiters.size > 0) return;
      lock.keepalive.cancel();
      this.#locks.delete(nameOf(lock.recordKey));
    };
    lock.waiters.set(id, end);
    this.#streams++;
    call.onCancel(() => {
      if (lock.waiters.get(id) !== end) return;
      end();
      void this.#send(lock, { left: [id] });
    });
    this.#announce(lock, [id]).catch(this.#deps.reportIncident);
    return promise;
  }

  wake(recordKey: Uint8Array, id: string): void {
    this.#locks.get(nameOf(recordKey))?.waiters.get(id)?.();
  }

  /** Tells the leader that a waiter has given up. If that fails, its place times out. Throws OperationError if the node is full. */
  async leave(key: NamedKey, id: string): Promise<void> {
    this.#checkRoom();
    const route: LockRoute = { recordKey: key.recordKey, leader: this.#deps.likelyLeader(key) };
    this.#streams++;
    try {
      if ((await this.#send(route, { gone: [id] })) !== undefined) return;
      await this.#findLeader(route);
      await this.#send(route, { gone: [id] });
    } finally {
      this.#streams--;
    }
  }

  #checkRoom(): void {
    if (this.#streams >= this.#streamsMax) {
      const problem = `this node has reached its limit of ${grouped(this.#streamsMax)} lock waiters; use another node, or raise memory.budget_bytes`;
      throw new OperationError({ kind: 'overloaded', retryAfterMs: 1_000, problem });
    }
  }

  #open(key: NamedKey): AwaitedLock {
    const { env, likelyLeader, reportIncident } = this.#deps;
    const name = nameOf(key.recordKey);
    const lock: AwaitedLock = this.#locks.get(name) ?? {
      recordKey: new Uint8Array(key.recordKey),
      waiters: new Map(),
      keepalive: env.timers.every(keepaliveMs, () => {
        this.#announce(lock, [...lock.waiters.keys()]).catch(reportIncident);
      }),
      leader: likelyLeader(key),
      search: undefined,
    };
    this.#locks.set(name, lock);
    return lock;
  }

  async #announce(lock: AwaitedLock, ids: string[]): Promise<void> {
    const { timers, random } = this.#deps.env;
    let reply = await this.#send(lock, { waiting: ids });
    if (reply === undefined && lock.waiters.size > 0) {
      lock.search ??= this.#findLeader(lock).finally(() => {
        lock.search = undefined;
      });
      await lock.search;
      reply = await this.#send(lock, { waiting: ids.filter((id) => lock.waiters.has(id)) });
    }
    if (reply !== undefined) lock.waiters.get(reply.next)?.();
    for (const id of reply?.rejected ?? ids) {
      const end = lock.waiters.get(id);
      if (end !== undefined) timers.after(random.fraction() * pollMsMax, end);
    }
  }

  async #send(
    { recordKey, leader }: LockRoute,
    { waiting = [], left = [], gone = [] }: Partial<LockWaiters>,
  ): Promise<LockWaitersQueued | undefined> {
    const reply =
      leader === undefined
        ? undefined
        : await this.#deps.send(leader, { key: recordKey, waiting, left, gone });
    return reply?.leads === true ? reply : undefined;
  }

  /** Reads the key, which also elects a leader if there is none. */
  async #findLeader(lock: LockRoute): Promise<void> {
    const { env, keyOf, keyOperations } = this.#deps;
    const key = keyOf(lock.recordKey);
    lock.leader = undefined;
    if (key === undefined) return;
    try {
      const result = await keyOperations.execute(leaderRead(key, env.clock.monotonicMs()));
      const { report } = result.kind === 'forwarded' ? decodeResult('get', result.result) : result;
      lock.leader = report?.coordinator;
    } catch (error) {
      if (!isLeaderFailure(error)) throw error;
    }
  }
}
