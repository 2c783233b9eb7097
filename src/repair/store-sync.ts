/**
 * Gathers the facts from which store-state.ts decides: it asks the members about this node's earlier stores, and brings about the
 * exchanges that the store needs. It also notifies a peer that is back on an earlier store, for example after the peer has run
 * without its volume. Only other nodes can know that.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { NodeId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { sleep } from '../env/async.ts';
import { type BackgroundService, TaskGroup } from '../env/background-service.ts';
import type { Timer } from '../env/env.ts';
import type { ChangeProgress, ReadChange } from '../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../membership/peers.ts';
import { request } from '../peer-link/peer-request.ts';
import { logFailure } from '../storage/log-failure.ts';
import type { AntiEntropy } from './anti-entropy/anti-entropy.ts';
import type { ExchangeLog } from './anti-entropy/exchange-log.ts';
import { unproven } from './core/region-proofs.ts';
import type { RegionProofs } from './regions/region-proofs.ts';
import type { StoreState } from './store-state.ts';

export interface StoreSyncDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout' | 'store'> {
  readonly peers: Peers;
  readonly antiEntropy: Pick<AntiEntropy, 'compare' | 'compareSoon'>;
  readonly exchanges: Pick<ExchangeLog, 'returnedStores' | 'notified' | 'storesOf'>;
  readonly proofs: Pick<RegionProofs, 'of' | 'peersOf'>;
  readonly storeState: StoreState;
}

const pollMs = 100;
/** How long to wait before syncing again with a peer whose own store is still syncing. */
const againMs = 2_000;
const retryMs = 250;
const timeoutMs = 5_000;
/** The background link may connect just after the peer is up. The delay is short, because reads depend on the outcome. */
const connectMs = 2;
const expediteEveryMs = 1_000;
const unmetMax = 64;

export class StoreSync implements BackgroundService {
  readonly #deps: StoreSyncDependencies;
  readonly #tasks: TaskGroup;
  /** The earliest time of the next exchange, by class and peer. */
  readonly #dueMs = new Map<string, number>();
  /** The members that have reported, or that are being asked. */
  readonly #asked = new Set<NodeId>();
  readonly #notifying = new Set<NodeId>();
  #expediting: Timer | undefined;
  #isStarted = false;
  #isRunning = false;

  constructor(dependencies: StoreSyncDependencies) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(dependencies.env.timers, logFailure(dependencies.log, 'syncing a new store'));
  }

  start(): void {
    this.#deps.layout.onChange(() => this.#resume());
    // The view also changes after each new map.
    this.#deps.peers.onViewChange(() => this.#advance());
    this.#isStarted = true;
    this.#resume();
    this.#advance();
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Serves the part of a peer's `readChange` call that is about stores. Rejects with EngineError. */
  async respond({ store, returnedStore }: ReadChange, caller: NodeId): Promise<Partial<ChangeProgress>> {
    const { layout, exchanges, storeState } = this.#deps;
    if (returnedStore !== undefined) {
      storeState.returned(returnedStore);
      if (this.#isStarted) this.#advance();
      await storeState.saved;
    }
    const isRebuilding = !storeState.isComplete;
    if (store === undefined) return { isRebuilding };
    const unmet = layout.others.filter(({ id }) => exchanges.storesOf(id).length === 0);
    return {
      isRebuilding,
      knowsOtherStore: exchanges.storesOf(caller).some((id) => id !== store),
      unmet: { nodes: unmet.slice(0, unmetMax).map(({ id }) => id) },
    };
  }

  #advance(): void {
    const { layout, peers, exchanges, storeState } = this.#deps;
    for (const [peer, store] of exchanges.returnedStores)
      if (!this.#notifying.has(peer) && peers.isUp(peer))
        void this.#tasks.run(() => this.#notify(peer, store));
    storeState.update();
    if (storeState.isComplete) return;
    for (const { id } of layout.others)
      if (peers.isUp(id) && !this.#asked.has(id)) void this.#tasks.run(() => this.#ask(id));
    this.#expediting ??= this.#tasks.after(expediteEveryMs, () => this.#expedite());
  }

  #expedite(): void {
    const { layout, antiEntropy, storeState } = this.#deps;
    for (const { id } of layout.others) if (storeState.needsExchange(id)) antiEntropy.compareSoon(id);
    this.#expediting = undefined;
    this.#advance();
  }

  async #ask(peer: NodeId): Promise<void> {
    const { store, storeState } = this.#deps;
    this.#asked.add(peer);
    const reply = await this.#call(peer, { store: store.identity.replicaId });
    if (reply === undefined) this.#asked.delete(peer);
    else {
      const { number: mapVersion, knowsOtherStore, isRebuilding, unmet } = reply;
      storeState.reported(peer, {
        mapVersion,
        knowsPredecessor: knowsOtherStore === true,
        isComplete: isRebuilding !== true,
        unmet: unmet?.nodes ?? [],
      });
    }
    this.#advance();
  }

  async #notify(peer: NodeId, returnedStore: number): Promise<void> {
    this.#notifying.add(peer);
    const reply = await this.#call(peer, { returnedStore });
    if (reply !== undefined) this.#deps.exchanges.notified(peer, returnedStore);
    this.#notifying.delete(peer);
    this.#advance();
  }

  /** Resolves with `undefined` when it is time to retry. */
  async #call(peer: NodeId, call: ReadChange): Promise<ChangeProgress | undefined> {
    const { env, peers } = this.#deps;
    // A slow response from a starting peer would distort the latency by which the data link detects a stall.
    const outcome = await request(peers.background(peer), 'readChange', call, { timeoutMs });
    if (outcome.kind === 'reply') return outcome.value;
    await sleep(env.timers, outcome.kind === 'not-sent' ? connectMs : pollMs, this.#tasks.signal);
    return undefined;
  }

  /** Fills the empty partitions, even if scheduled anti-entropy is disabled. */
  #resume(): void {
    this.#dueMs.clear();
    if (this.#isRunning || !this.#deps.storeState.isJoiningRegions) return;
    this.#isRunning = true;
    // Defer the work, because the other listeners may not have seen the new map yet.
    this.#tasks.after(0, (signal) => this.#run(signal));
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { env, log, layout, storeState, antiEntropy } = this.#deps;
    while (storeState.isJoiningRegions && !signal.aborted) {
      for (const ownerClass of storeState.emptyClasses) await this.#sync(ownerClass, signal);
      if (!storeState.mayJoinRegions) {
        await sleep(env.timers, pollMs, signal);
        continue;
      }
      await storeState.joinedRegions();
      log.info({}, 'this store has synced with the other replicas');
      // Exchanges with peers that were still syncing don't bound the lag.
      for (const { id } of layout.others) antiEntropy.compareSoon(id);
    }
    this.#isRunning = false;
  }

  /** Peers in the store's own region come first, so that replacing one disk doesn't copy its data across the WAN. */
  async #sync(ownerClass: OwnerClass, signal: AbortSignal): Promise<void> {
    const { layout, proofs } = this.#deps;
    const regions = Map.groupBy(proofs.peersOf(ownerClass), layout.regionOf);
    const inTurn = async (peers: readonly NodeId[] = []): Promise<void> => {
      for (const peer of peers) await this.#exchange(peer, ownerClass, signal);
    };
    await inTurn(regions.get(layout.region));
    regions.delete(layout.region);
    await Promise.all([...regions.values()].map(inTurn));
  }

  async #exchange(peer: NodeId, replication: OwnerClass, signal: AbortSignal): Promise<void> {
    const { env, peers, proofs, storeState, antiEntropy } = this.#deps;
    const name = `${replication} ${peer}`;
    const isDue = (this.#dueMs.get(name) ?? 0) <= env.clock.monotonicMs();
    const isNeeded =
      storeState.emptyClasses.has(replication) && (proofs.of(replication).get(peer) ?? unproven) === unproven;
    if (!isDue || signal.aborted || !isNeeded || !peers.isUp(peer)) return;
    const { kind } = await antiEntropy.compare({ peer, replication, signal });
    this.#dueMs.set(
      name,
      env.clock.monotonicMs() + (kind === 'equal' || kind === 'looked' ? againMs : retryMs),
    );
  }
}
