/**
 * Makes sure that other homes hold what this home holds, before a watching client reads or is told what exists. When a watch
 * begins, a write may have reached this home alone. A read at QUORUM might not show it, and this home would report no later
 * change of it. So this node is compared with enough other homes that every read at QUORUM meets one that holds all of it.
 * Afterwards this home also holds everything that was acknowledged before.
 *
 * A key that cannot be repaired delays a watch only for a while. Then its partition is left out, and the node logs that the watch
 * may miss earlier writes there.
 */

import { quorumOf } from '../core/coordinator/consistency-level.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import type { ComparedReplica } from '../core/watch/compared-replicas.ts';
import { othersNeeded } from '../core/watch/followed-replicas.ts';
import { sleep } from '../env/async.ts';
import type { Env } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import type { ChangeFeed, ChangesQuery } from './change-feed.ts';
import type { FollowedShare, WatchedLayout } from './followed-share.ts';

export interface SettledChangesDependencies {
  readonly env: Env;
  readonly feed: ChangeFeed;
  readonly layout: WatchedLayout;
  readonly isUp: (node: NodeId) => boolean;
  /** Brings everything that was queued before to the disk. Rejects with EngineError. */
  readonly flush: () => Promise<void>;
  /**
   * Makes this node and another home equal, in all partitions that they share or for some keys.
   * Rejects with EngineError.
   */
  readonly compare: (
    node: NodeId,
    ownerClass: OwnerClass,
    keys: readonly Uint8Array[] | undefined,
  ) => Promise<EqualReplicas | { readonly kind: 'looked' | 'not-ready' | 'stopped' | 'failed' }>;
  readonly log: Pick<Logger, 'warn'>;
}

/** A comparison that ended well. */
export interface EqualReplicas {
  readonly kind: 'equal';
  readonly mapNumber: number;
  /** See `ComparedReplica`. */
  readonly place: ComparedReplica['place'];
  /** Partitions with keys that cannot be repaired. */
  readonly left?: ReadonlySet<PartitionId> | undefined;
}

/** The pause after homes could not be compared. */
const retryMs = 250;
/** By then a damaged record has usually been repaired, because all its homes are asked. */
const repairMs = 10_000;

/** This home does not know everything that the other one held. So no watch can continue there, and none can be complete. */
const nothingTold = { begunAtMicros: undefined, place: undefined };

export class SettledChanges {
  readonly #deps: SettledChangesDependencies;
  /** By owner class. Callers that arrive during a run wait for it, and then for another one if necessary. */
  readonly #runs = new Map<number, Promise<void>>();
  /** For each owner class and node, since when there are keys that cannot be repaired. */
  readonly #leftSinceMs = new Map<string, number>();

  constructor(dependencies: SettledChangesDependencies) {
    this.#deps = dependencies;
  }

  /**
   * Returns whether enough other homes hold it. Tries until `untilMs` on the monotonic clock. Gives up earlier if the log is gone, or
   * if the cluster map changes, because the bucket may then have other homes. Rejects with EngineError.
   */
  async settle(query: ChangesQuery, untilMs: number): Promise<boolean> {
    const { env, feed, layout } = this.#deps;
    const { clock } = env;
    const { version } = layout;
    const { keys, share, position } = query;
    for (;;) {
      // The log does not have to reach back to the position, because the watch may have read on.
      if (feed.logNamed(query.log) === undefined || layout.version !== version) return false;
      if (keys.kind === 'key') {
        if (await this.#settleKey(keys.recordKey, share)) return true;
        if (clock.monotonicMs() >= untilMs) return false;
        await sleep(env.timers, retryMs);
        continue;
      }
      if (this.#isSettled(share, position)) return true;
      if (clock.monotonicMs() >= untilMs) return false;
      await Promise.race([this.#run(share), sleep(env.timers, Math.max(0, untilMs - clock.monotonicMs()))]);
    }
  }

  #isSettled({ ownerClass, partitions }: FollowedShare, position: number): boolean {
    const { feed, layout } = this.#deps;
    const compared = feed.compared(ownerClass);
    const placement = layout.placementFor(ownerClass);
    return partitions.every((partition) => {
      const replicas = placement.homes(partition);
      const holding = replicas.filter((node) => compared.holds(node, position)).length;
      return holding >= othersNeeded(replicas.length, quorumOf(replicas.length));
    });
  }

  /** A single key does not need a comparison of all others. */
  async #settleKey(
    recordKey: Uint8Array,
    { ownerClass, others, partitions }: FollowedShare,
  ): Promise<boolean> {
    const { layout, flush, isUp } = this.#deps;
    const copies =
      partitions[0] === undefined ? 0 : layout.placementFor(ownerClass).homes(partitions[0]).length;
    let missing = othersNeeded(copies, quorumOf(copies));
    if (missing <= 0) return true;
    await flush();
    for (const node of others) {
      if (isUp(node) && (await this.#compare(node, ownerClass, [recordKey])) !== undefined) missing--;
      if (missing === 0) break;
    }
    if (missing === 0) await flush();
    return missing === 0;
  }

  #run(share: FollowedShare): Promise<void> {
    const { ownerClass } = share;
    let run = this.#runs.get(ownerClass);
    if (run === undefined) {
      run = this.#compareAll(share).finally(() => this.#runs.delete(ownerClass));
      // A caller that waits learns of the error. Perhaps nobody waits any more.
      run.catch(() => undefined);
      this.#runs.set(ownerClass, run);
    }
    return run;
  }

  async #compareAll(share: FollowedShare): Promise<void> {
    const { env, feed, layout, flush, isUp } = this.#deps;
    const { ownerClass, others } = share;
    const log = feed.begin();
    if (log === undefined) return;
    const { version } = layout;
    const heldTo = log.end;
    await flush();
    for (const node of others) {
      if (layout.version !== version || this.#isSettled(share, heldTo)) return;
      if (!isUp(node)) continue;
      const begunAtMicros = env.clock.wallMicros();
      const equal = await this.#compare(node, ownerClass, undefined);
      // Trees include changes on their way to the disk, but clients see only what is on the disk.
      if (equal !== undefined) await flush();
      // Under another map the node may own other partitions, and another log has other positions.
      if (layout.version !== version || feed.begin() !== log) return;
      if (equal === undefined || !this.#isEnough(ownerClass, node, equal)) continue;
      const told = equal.left === undefined ? { begunAtMicros, place: equal.place } : nothingTold;
      feed.compared(ownerClass).add({ node, heldTo, endedAt: log.end, ...told });
    }
    if (layout.version === version && !this.#isSettled(share, heldTo)) await sleep(env.timers, retryMs);
  }

  /** An exchange under another map doesn't count, because the two nodes may share other partitions now. */
  async #compare(
    node: NodeId,
    ownerClass: OwnerClass,
    keys: readonly Uint8Array[] | undefined,
  ): Promise<EqualReplicas | undefined> {
    const outcome = await this.#deps.compare(node, ownerClass, keys);
    return outcome.kind === 'equal' && outcome.mapNumber === this.#deps.layout.version ? outcome : undefined;
  }

  #isEnough(ownerClass: OwnerClass, node: NodeId, { left }: EqualReplicas): boolean {
    const nowMs = this.#deps.env.clock.monotonicMs();
    const name = `${ownerClass} ${node}`;
    if (left === undefined) {
      this.#leftSinceMs.delete(name);
      return true;
    }
    const sinceMs = this.#leftSinceMs.get(name) ?? nowMs;
    this.#leftSinceMs.set(name, sinceMs);
    if (nowMs - sinceMs < repairMs) return false;
    this.#deps.log.warn(
      { peer: node, partitions: [...left] },
      'some keys of these partitions cannot be repaired: a watch that begins now may miss what was written there before',
    );
    return true;
  }
}
