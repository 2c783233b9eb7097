/**
 * Clients that compete for one lock. Most wait in its queue, where some give up or ignore their turn, and the third one polls.
 * A holder renews the lock a few times, and then releases or abandons it.
 */

import {
  DeleteRequest,
  PutRequest,
  TouchRequest,
  WaitForLockRequest,
  WaitForLockResponse,
} from '../../src/gen/kindred/v1/kv.ts';
import type { Violation } from '../checkers/history.ts';
import {
  type LockHistory,
  type LockTenure,
  type LockWait,
  lockOrder,
  oneLockHolder,
  orderedPairs,
} from '../checkers/one-lock-holder.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import type { LockCounts } from './seed-result.ts';
import type { WatchersDependencies } from './watchers.ts';
import type { ClientConnection } from './world/client-connection.ts';

const ttlMs = 2_000;
/** Clients give up their lock this much earlier, because monotonic clocks drift. */
const driftMs = 5;
const options = { timeoutMs: 600 };
const waitMsMax = 12_000;
/** The time in which two nodes reconnect after a fault. */
const reconnectMs = 3_000;
const poller = 'h3';
const stoppedWithinMs = 20_000;
const key = { bucket: linearizableBucket.name, key: Buffer.from('lock') };
const expiry = { $case: 'ttl', value: { seconds: ttlMs / 1_000, nanos: 0 } } as const;

interface Waiter {
  readonly id: string;
  readonly askedMs: number;
  queuedMs: number | undefined;
  readonly waits: LockWait[];
}

export class LockHolders {
  readonly #deps: WatchersDependencies;
  readonly #history: LockHistory = { bucket: key.bucket, key: 'lock', tenures: [], rejections: [] };
  readonly counts: LockCounts = { acquired: 0, queued: 0, abandoned: 0, orderedPairs: 0 };
  #running = 0;
  #isStopped = false;

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
  }

  start(): void {
    for (let number = 1; number <= (this.#deps.plan.lockHolders ?? 0); number++) void this.#run(`h${number}`);
  }

  async stop(): Promise<void> {
    const { time } = this.#deps;
    if (this.#running === 0) return;
    // Restarts and failovers may delay an expiry, but the faults are over now.
    const { tenures } = this.#history;
    const before = tenures.length;
    await time.until(
      () => tenures.length > before,
      time.nowMs + stoppedWithinMs,
      'the lock is acquired again',
    );
    this.#isStopped = true;
    await time.until(() => this.#running === 0, time.nowMs + stoppedWithinMs, 'all lock holders stop');
  }

  end(): readonly Violation[] {
    // After a single fault, some reachable replica still knows the lock's full age.
    const mayBeLate = (atMs: number): boolean =>
      this.#deps.cluster.faults.disturbingNodes(atMs - ttlMs - reconnectMs, atMs).length > 1;
    const wasSilenced = (
      { node, fromMs }: LockWait,
      { leader = '', fromMs: passedMs }: LockTenure,
    ): boolean => this.#deps.cluster.faults.hasSilenced(node, leader, fromMs - reconnectMs, passedMs);
    this.counts.orderedPairs = orderedPairs(this.#history).length;
    return [...oneLockHolder(this.#history, mayBeLate), ...lockOrder(this.#history, wasSilenced)];
  }

  async #run(client: string): Promise<void> {
    const { cluster, owner, env, time, randomFor } = this.#deps;
    const random = randomFor(`lock holder ${client}`);
    const nodes = cluster.connections(client, owner);
    const pause = (maxMs: number): Promise<void> =>
      new Promise((resolve) => env.timers.after(random.between(50, maxMs), resolve));
    const condition = { test: { $case: 'absent', value: true } } as const;
    const acquire = PutRequest.fromPartial({ key, value: { data: Buffer.from(client) }, condition, expiry });
    this.#running++;
    let waiter: Waiter | undefined;
    while (!this.#isStopped) {
      // A waiter without a pause tries to take the lock back from those that are queued.
      if (waiter?.queuedMs === undefined && random.percent(70)) await pause(400);
      const sentMs = time.nowMs;
      if (client !== poller)
        waiter ??= { id: `${client} ${sentMs}`, askedMs: sentMs, queuedMs: undefined, waits: [] };
      const put = await random.pick(nodes).put({ ...acquire, waiterId: waiter?.id }, options);
      if (put.kind === 'failed') {
        if (waiter !== undefined) waiter.queuedMs = undefined;
        continue;
      }
      const { applied, revision: token = 0, context, report } = put.response;
      if (applied !== true) {
        this.#history.rejections.push({ token, atMs: sentMs });
        if (waiter === undefined) continue;
        waiter.queuedMs ??= time.nowMs;
        const givesUp = random.percent(15);
        const timeoutMs = givesUp ? random.between(50, ttlMs) : waitMsMax;
        const through = random.pick(nodes);
        waiter.waits.push({ node: through.node, fromMs: time.nowMs });
        if (!(await waitForTurn(through, waiter.id, timeoutMs))) waiter.queuedMs = undefined;
        if (givesUp) {
          this.counts.abandoned++;
          waiter = undefined;
        }
        continue;
      }
      const untilMs = sentMs + ttlMs - driftMs;
      const tenure: LockTenure = {
        ...waiter,
        client,
        token,
        leader: report?.coordinator,
        fromMs: time.nowMs,
        untilMs,
        freeByMs: time.nowMs + ttlMs,
      };
      this.#history.tenures.push(tenure);
      this.counts.acquired++;
      if (waiter?.queuedMs !== undefined) this.counts.queued++;
      waiter = undefined;
      for (let renewals = random.below(4); renewals > 0; renewals--) {
        await pause(ttlMs / 3);
        const renewedMs = time.nowMs;
        const touch = await random
          .pick(nodes)
          .touch(TouchRequest.fromPartial({ key, expiry, context }), options);
        tenure.freeByMs = time.nowMs + ttlMs;
        if (touch.kind === 'answered' && touch.response.applied) tenure.untilMs = renewedMs + ttlMs - driftMs;
      }
      if (random.percent(40)) continue;
      tenure.untilMs = Math.min(tenure.untilMs, time.nowMs);
      const release = DeleteRequest.fromPartial({ key, causality: { $case: 'context', value: context } });
      await random.pick(nodes).delete(release, options);
    }
    this.#running--;
  }
}

async function waitForTurn(node: ClientConnection, waiterId: string, timeoutMs: number): Promise<boolean> {
  const request = Buffer.from(WaitForLockRequest.encode({ key, waiterId, leave: false }).finish());
  let isReady = false;
  await node.sendOnce('WaitForLock', request, { timeoutMs }, (message) => {
    isReady = WaitForLockResponse.decode(message).ready;
  });
  return isReady;
}
