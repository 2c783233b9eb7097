/** What a key's leader does about intents and leases. Every step is resent until it succeeds. */

import type { Attempt } from '../../../src/core/linearizable/linearizable-record.ts';
import { isOlder } from '../../../src/linearizable/core/intent.ts';
import { committedStamp, fenced, type Status } from '../../../src/transaction/core/status-record.ts';
import { leaseKey } from '../../checkers/strictly-serializable.ts';
import { type KeyRecord, Partition } from './registers.ts';
import type { ModelNode, Task, World } from './world.ts';

/** Returns the new record, or `undefined` to write nothing. */
type KeyChange = (state: KeyRecord, stamp: number) => KeyRecord | undefined;

const serveMsMax = 200;

export class Leaders {
  readonly #world: World;
  readonly #partitions: readonly Partition[];
  readonly #placement = new Map<string, Partition>();
  readonly #lockTimeoutMs: number;

  constructor(world: World) {
    this.#world = world;
    const length = world.bug === 'one-batch-per-group' ? 1 : world.random.pick([1, 3, 3]);
    this.#partitions = Array.from({ length }, () => new Partition(world));
    this.#lockTimeoutMs = world.random.pick([5, 40, 120]);
  }

  partitionOf(key: string): Partition {
    const partition = this.#placement.get(key) ?? this.#world.random.pick(this.#partitions);
    this.#placement.set(key, partition);
    return partition;
  }

  *get(node: ModelNode, key: string): Task<KeyRecord> {
    const state = yield* this.partitionOf(key).readQuorum(node, key);
    const isLocked = state?.intent !== undefined && this.#world.bug !== 'read-ignores-intent';
    if (state !== undefined && state.lease === undefined && !isLocked) return state;
    return yield* this.change(node, key, () => undefined);
  }

  /** Applies a change once the key is unlocked. A step of an attempt leaves the key's lease for its coordinator to check. */
  change(node: ModelNode, key: string, change: KeyChange, attempt?: Attempt): Task<KeyRecord> {
    return this.#send(node, key, serveMsMax + 20, (leader) => this.#serve(leader, key, change, attempt));
  }

  *status(node: ModelNode, slot: number, change?: (status: Status) => Status | undefined): Task<Status> {
    const key = `status ${slot}`;
    if (change === undefined) return (yield* this.get(node, key)).status;
    const record = yield* this.change(node, key, (state) => {
      const status = change(state.status);
      return status && { ...state, status };
    });
    return record.status;
  }

  /** Applies the attempt's intent if it has the version number `committed`, and otherwise discards it. */
  resolve(node: ModelNode, key: string, attemptId: number, committed: number): Task<KeyRecord> {
    return this.#send(node, key, 40, (leader) =>
      this.#lead(leader, key, (state) => {
        const { intent } = state;
        if (intent?.attempt.id !== attemptId) return undefined;
        const applied = intent.stamp === committed &&
          intent.staged && { ...intent.staged, revision: committed };
        return { ...state, ...applied, intent: undefined };
      }),
    );
  }

  *#serve(
    node: ModelNode,
    key: string,
    change: KeyChange,
    attempt: Attempt | undefined,
  ): Task<KeyRecord | undefined> {
    const world = this.#world;
    const isAlive = new Map<string, boolean>();
    for (const deadlineMs = world.nowMs + serveMsMax; world.nowMs < deadlineMs; ) {
      let isBlocked = false;
      const found = yield* this.#lead(node, key, (state, stamp) => {
        const { intent, lease } = state;
        const isUnchecked = lease !== undefined && attempt === undefined && !isAlive.has(lease);
        isBlocked = isUnchecked || (intent !== undefined && intent.attempt !== attempt);
        if (isBlocked) return undefined;
        if (lease === undefined || isAlive.get(lease) !== false) return change(state, stamp);
        const deleted = { ...state, content: undefined, lease: undefined, revision: stamp };
        return change(deleted, stamp) ?? deleted;
      });
      if (found === undefined || !isBlocked) return found;
      if (found.intent !== undefined) yield* this.#wait(node, key, found.intent.attempt, attempt);
      else if (found.lease !== undefined)
        isAlive.set(found.lease, (yield* this.get(node, leaseKey)).content === found.lease);
    }
    return undefined;
  }

  /** Waits for the holder to release the key, and resolves its intent if it takes too long. */
  *#wait(node: ModelNode, key: string, holder: Attempt, waiter: Attempt | undefined): Task<void> {
    const world = this.#world;
    const timeoutMs =
      waiter !== undefined && isOlder(waiter, holder)
        ? 0
        : Math.min(serveMsMax, this.#lockTimeoutMs * (1 + holder.restarts) ** 2);
    for (const untilMs = world.nowMs + timeoutMs; world.nowMs < untilMs; ) {
      if (this.partitionOf(key).latest(node, key)?.intent?.attempt !== holder) return;
      yield* world.sleep(3);
    }
    const status = yield* this.status(node, holder.slot, (before) =>
      world.bug === 'abort-without-fence' ? undefined : fenced(before, holder),
    );
    yield* this.resolve(node, key, holder.id, committedStamp(status, holder, Buffer.from(key)));
  }

  *#lead(node: ModelNode, key: string, change: KeyChange): Task<KeyRecord | undefined> {
    const records = yield* this.partitionOf(key).lead(node, [key], (states, stamp) => {
      const changed = change(states[0] as KeyRecord, stamp);
      return changed === undefined ? states : [changed];
    });
    return records?.[0];
  }

  *#send(
    node: ModelNode,
    key: string,
    timeoutMs: number,
    task: (leader: ModelNode) => Task<KeyRecord | undefined>,
  ): Task<KeyRecord> {
    for (;;) {
      const record = yield* this.#world.call(node, this.partitionOf(key).leader(), timeoutMs, task);
      if (record !== undefined) return record;
    }
  }
}
