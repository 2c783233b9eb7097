/**
 * Syncs this replica with its peers before a watching client reads or receives the existing keys. A write from before the watch
 * started may have reached only this replica. A QUORUM read could miss that write, and the watch would never report it.
 *
 * To prevent this, the node runs anti-entropy with enough peers that every QUORUM read includes a replica with all of this node's
 * data. The same exchanges also give this replica every previously acknowledged write.
 *
 * An unrepairable key delays a watch only briefly. The key's partition is then skipped, and the node logs that the watch may miss
 * earlier writes to that partition.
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
  /** Flushes all queued writes to the disk. Rejects with EngineError. */
  readonly flush: () => Promise<void>;
  /** Runs anti-entropy with a peer, for the given keys or for all shared partitions. Rejects with EngineError. */
  readonly compare: (
    node: NodeId,
    ownerClass: OwnerClass,
    keys: readonly Uint8Array[] | undefined,
  ) => Promise<EqualReplicas | { readonly kind: 'looked' | 'not-ready' | 'stopped' | 'failed' }>;
  readonly log: Pick<Logger, 'warn'>;
}

/** A successful anti-entropy exchange. */
export interface EqualReplicas {
  readonly kind: 'equal';
  readonly mapNumber: number;
  /** See `ComparedReplica`. */
  readonly place: ComparedReplica['place'];
  /** Partitions with keys that cannot be repaired. */
  readonly left?: ReadonlySet<PartitionId> | undefined;
}

const retryMs = 250;
/** How long to wait for an unrepairable key. A corrupt record is usually restored from other replicas within this time. */
const repairMs = 10_000;

/** The result of an incomplete exchange. A watch can't use it to fail over to the peer or to advance `knownUntil`. */
const incompleteExchange = { begunAtMicros: undefined, place: undefined };

export class SettledChanges {
  readonly #deps: SettledChangesDependencies;
  /** The sync in progress for each owner class. Concurrent callers wait for it, and then start another sync if necessary. */
  readonly #runs = new Map<number, Promise<void>>();
  /** The time at which this node first found keys that it couldn't repair, for each owner class and peer. */
  readonly #leftSinceMs = new Map<string, number>();

  constructor(dependencies: SettledChangesDependencies) {
    this.#deps = dependencies;
  }

  /**
   * Returns true once enough peers hold this replica's data. Retries until `untilMs` (monotonic), but gives up early if the change
   * log has been discarded. It also gives up if the cluster map changes, because the bucket may then have different replicas.
   * Rejects with EngineError.
   */
  async settle(query: ChangesQuery, untilMs: number): Promise<boolean> {
    const { env, feed, layout } = this.#deps;
    const { clock } = env;
    const { version } = layout;
    const { keys, share, position } = query;
    for (;;) {
      // Check only that the log still exists. The watch may have read past `position`, so that entry may have been evicted.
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

  /** Syncs a single key, which avoids a full exchange. */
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
      // Avoid an unhandled rejection if all waiting callers have timed out. Callers that are still waiting receive the error.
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
      // Merkle trees include queued writes, but clients see only what is on the disk.
      if (equal !== undefined) await flush();
      // Discard the result if the map or the log was replaced, because the partitions or log positions may no longer apply.
      if (layout.version !== version || feed.begin() !== log) return;
      if (equal === undefined || !this.#isEnough(ownerClass, node, equal)) continue;
      const reported = equal.left === undefined ? { begunAtMicros, place: equal.place } : incompleteExchange;
      feed.compared(ownerClass).add({ node, heldTo, endedAt: log.end, ...reported });
    }
    if (layout.version === version && !this.#isSettled(share, heldTo)) await sleep(env.timers, retryMs);
  }

  /** Runs an exchange. Ignores the result if the cluster map has changed, because the nodes may now share different partitions. */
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
      'some keys in these partitions cannot be repaired: a watch that starts now may miss earlier writes to these partitions',
    );
    return true;
  }
}
