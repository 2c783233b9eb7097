/**
 * Runs the exchanges that an empty store needs before it serves reads (empty-store.ts), even if scheduled anti-entropy is disabled.
 * Peers in the store's own region come first, so that replacing one disk doesn't copy its data across the WAN.
 */

import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { sleep } from '../../env/async.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { Peers } from '../../membership/peers.ts';
import { request } from '../../peer-link/peer-request.ts';
import { logFailure } from '../../storage/log-failure.ts';
import type { AntiEntropy } from '../anti-entropy/anti-entropy.ts';
import type { EmptyStore } from './empty-store.ts';

export interface StoreSyncDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout'> {
  readonly peers: Peers;
  readonly antiEntropy: Pick<AntiEntropy, 'compare' | 'compareSoon'>;
  readonly emptyStore: EmptyStore;
}

const pollMs = 100;
/** How long to wait before syncing again with a peer whose own store is still syncing. */
const againMs = 2_000;
const retryMs = 250;
const timeoutMs = 5_000;

export class StoreSync implements BackgroundService {
  readonly #deps: StoreSyncDependencies;
  readonly #tasks: TaskGroup;
  /** The earliest time of the next exchange, by class and peer. */
  readonly #dueMs = new Map<string, number>();
  #isRunning = false;

  constructor(dependencies: StoreSyncDependencies) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(
      dependencies.env.timers,
      logFailure(dependencies.log, 'syncing an empty store'),
    );
  }

  start(): void {
    this.#deps.layout.onChange(() => this.#resume());
    this.#resume();
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  #resume(): void {
    this.#dueMs.clear();
    if (this.#isRunning || !this.#deps.emptyStore.isSyncing) return;
    this.#isRunning = true;
    // Defer the work, because the other listeners may not have seen the new map yet.
    this.#tasks.after(0, (signal) => this.#run(signal));
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { env, log, layout, emptyStore, antiEntropy } = this.#deps;
    while (emptyStore.isSyncing && !signal.aborted) {
      for (const ownerClass of emptyStore.unsynced) await this.#sync(ownerClass, signal);
      if (emptyStore.unsynced.size > 0 || !(await this.#isMapRecent())) {
        await sleep(env.timers, emptyStore.unsynced.size > 0 ? pollMs : retryMs, signal);
        continue;
      }
      await emptyStore.finish();
      log.info({}, 'this store has synced with the other replicas');
      // Exchanges with peers that were still syncing don't bound the lag.
      for (const { id } of layout.others) antiEntropy.compareSoon(id);
    }
    this.#isRunning = false;
  }

  async #sync(ownerClass: OwnerClass, signal: AbortSignal): Promise<void> {
    const { layout, emptyStore } = this.#deps;
    const regions = Map.groupBy(emptyStore.peersOf(ownerClass), layout.regionOf);
    const inTurn = async (peers: readonly NodeId[] = []): Promise<void> => {
      for (const peer of peers) await this.#exchange(peer, ownerClass, signal);
    };
    await inTurn(regions.get(layout.region));
    regions.delete(layout.region);
    await Promise.all([...regions.values()].map(inTurn));
  }

  async #exchange(peer: NodeId, replication: OwnerClass, signal: AbortSignal): Promise<void> {
    const { env, peers, emptyStore, antiEntropy } = this.#deps;
    const name = `${replication} ${peer}`;
    const isDue = (this.#dueMs.get(name) ?? 0) <= env.clock.monotonicMs();
    if (!isDue || signal.aborted || !emptyStore.needs(peer, replication) || !peers.isUp(peer)) return;
    const { kind } = await antiEntropy.compare({ peer, replication, signal });
    this.#dueMs.set(
      name,
      env.clock.monotonicMs() + (kind === 'equal' || kind === 'looked' ? againMs : retryMs),
    );
  }

  /**
   * Checks that this node's map is recent. An empty store starts with the map from its configuration, and
   * under that map it may appear to have nothing to sync. The map counts as recent if a member with a synced
   * store uses it too. It also counts as recent if all members use it.
   */
  async #isMapRecent(): Promise<boolean> {
    const { layout, peers } = this.#deps;
    const { version: mapVersion, others, defaultClass: replication } = layout;
    const root = { replication, level: 0, parents: [], changing: false };
    const up = others.filter(({ id }) => peers.isUp(id));
    const outcomes = await Promise.all(
      up.map(({ id }) => request(peers.background(id), 'readTree', root, { timeoutMs, mapVersion })),
    );
    const replies = outcomes.flatMap((outcome) => (outcome.kind === 'reply' ? outcome.value : []));
    const isConfirmed = replies.length === others.length || replies.some(({ syncing }) => syncing !== true);
    return isConfirmed && layout.version === mapVersion;
  }
}
