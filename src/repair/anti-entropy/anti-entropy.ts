/**
 * Anti-entropy regularly compares this node's records with each peer that shares partitions with it, and repairs the differences
 * (Demers et al., "Epidemic Algorithms for Replicated Database Maintenance", 1987; Dynamo, section 4.7). It catches whatever hints
 * and read repair miss.
 *
 * This file schedules the exchanges, and exchange-run.ts runs them. Each peer is due about every `intervalMs`, and soon after it
 * comes back up. Each queue (exchange-queues.ts) runs one exchange at a time, most overdue peer first, so that no peer starves.
 */

import type { Config } from '../../config/config.ts';
import type { NodeContext } from '../../context/node-context.ts';
import { type NodeId, nodeId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { hasSameOwners } from '../../core/layout/same-owners.ts';
import { type Throttle, unthrottled } from '../../core/rate-limit/throttle.ts';
import type { StoreProcess } from '../../core/store-process.ts';
import { sleep } from '../../env/async.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { Peers } from '../../membership/peers.ts';
import { logFailure } from '../../storage/log-failure.ts';
import type { ReportedStore } from '../core/complete-history.ts';
import type { EpochClosing } from '../epoch-closing.ts';
import type { HintBacklog } from '../regions/hint-backlog.ts';
import type { RegionProofs } from '../regions/region-proofs.ts';
import type { StoreState } from '../store-state.ts';
import type { TombstonePolicy } from '../tombstones/tombstone-policy.ts';
import type { ExchangeLog } from './exchange-log.ts';
import type { PeerPlace } from './exchange-peer.ts';
import { type ExchangeQueue, ExchangeQueues } from './exchange-queues.ts';
import {
  type ExchangeCounts,
  type ExchangeOutcome,
  type ExchangeRequest,
  type ExchangeRunDependencies,
  noCounts,
  runExchange,
} from './exchange-run.ts';

/** A successful exchange. Every record that either node had in the shared partitions at the start is now durable on both. */
export interface EndedExchange {
  readonly peer: NodeId;
  readonly replication: OwnerClass;
  /** The start time, measured in this store's total uptime. The exchange covered every record that had arrived by then. */
  readonly startedAtMs: number;
  /** The peer process that served the whole exchange, and its durable watermark at the end. */
  readonly process: StoreProcess;
  readonly peerMark: number;
  /** The map version that both nodes used during the exchange. It is still this node's current version. */
  readonly mapVersion: number;
  /** See `ExchangePeer.place`. */
  readonly place: PeerPlace | undefined;
}

export interface AntiEntropyDependencies
  extends ExchangeRunDependencies,
    Pick<NodeContext, 'log' | 'metrics' | 'layout' | 'store'> {
  readonly peers: Peers;
  /** No exchanges are scheduled while this node's store is being rebuilt. */
  readonly storeRebuild: { readonly isCopying: boolean };
  readonly tombstones: Pick<TombstonePolicy, 'isAged' | 'exchangeStart'>;
  readonly closing: Pick<EpochClosing, 'waitsFor' | 'compared'>;
  readonly throttle: Throttle;
  readonly exchanges: Pick<ExchangeLog, 'told'>;
  readonly storeCatchUp: { compared(peer: NodeId, ownerClass: OwnerClass, mapVersion: number): void };
  readonly backlog: Pick<HintBacklog, 'isReplayingTo' | 'isReceiving'>;
  readonly proofs: Pick<RegionProofs, 'add'>;
  readonly storeState: Pick<StoreState, 'isComplete' | 'synced'>;
  /** Called after each scheduled exchange that succeeds. */
  readonly onEqual: (ended: EndedExchange, begunAgoMs: number) => void;
}

type AntiEntropyOptions = Pick<Config['antiEntropy'], 'enabled' | 'intervalMs'>;

/** Totals since the node started. Callers must not modify them. */
export interface AntiEntropyCounters {
  /** The number of exchanges that ended with both sides in sync. */
  exchangesEqual: number;
  keysCompared: number;
  keysRepaired: number;
}

/** The anti-entropy status of one peer. */
export interface PeerRound {
  readonly peer: NodeId;
  /** The monotonic time of the last complete sync with the peer, or `undefined` if there has been none since startup. */
  readonly equalAtMs: number | undefined;
  /** When the peer started waiting for its next exchange, in monotonic time. `undefined` if the scheduler is skipping the peer. */
  readonly waitsSinceMs: number | undefined;
  readonly lastOutcome: ExchangeOutcome['kind'] | undefined;
}

/** An exchange that is requested outside the schedule. */
export interface WantedExchange
  extends Omit<ExchangeRequest, 'ownerClass' | 'throttle' | 'signal' | 'isRemote' | 'isReceivingHints'> {
  readonly replication: OwnerClass;
  /** Defaults to the throttle that scheduled exchanges use. */
  readonly throttle?: Throttle | undefined;
  readonly signal?: AbortSignal;
}

interface Peer {
  readonly node: NodeId;
  dueMs: number;
  equalAtMs: number | undefined;
  lastOutcome: ExchangeOutcome['kind'] | undefined;
}

/** Bounds for the interval at which the scheduler polls for a peer that is due. */
const pollMsMin = 10;
const pollMsMax = 500;
/** The minimum time between the starts of two exchanges. It caps the exchange rate in clusters with many peers. */
const exchangeMsMin = 20;
/** The retry delay after a failed exchange, as a fraction of the interval. */
const retryPart = 0.25;
/** The maximum delay of an expedited exchange, as a fraction of the interval. */
const soonPart = 0.1;

export class AntiEntropy implements BackgroundService {
  readonly counters: AntiEntropyCounters = { exchangesEqual: 0, keysCompared: 0, keysRepaired: 0 };
  readonly #deps: AntiEntropyDependencies;
  readonly #options: AntiEntropyOptions;
  #peers: readonly Peer[] = [];
  /** The monotonic time of the last cluster map change. */
  #mapSinceMs = 0;
  #isStarted = false;
  readonly #tasks: TaskGroup;
  readonly #queues = new ExchangeQueues();

  constructor(dependencies: AntiEntropyDependencies, options: AntiEntropyOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#tasks = new TaskGroup(dependencies.env.timers, logFailure(dependencies.log, 'anti-entropy'));
    this.#layoutChanged();
    dependencies.layout.onChange((map, before) => {
      this.#layoutChanged();
      // If a partition's replicas have changed, its replication lag is unknown until the next exchange.
      if (dependencies.layout.region !== undefined && !hasSameOwners(map, before))
        for (const { node } of this.#peers) this.compareSoon(node);
    });
    dependencies.peers.liveness.onChange(({ node, to }) => {
      if (to === 'up') this.compareSoon(nodeId(node));
    });
  }

  /** Updates the peer list. A running exchange notices the new map and ends on its own. */
  #layoutChanged(): void {
    this.#mapSinceMs = this.#deps.env.clock.monotonicMs();
    const before = new Map(this.#peers.map((peer) => [peer.node, peer]));
    const dueMs = this.#isStarted ? this.#randomlyMs(1) : Number.POSITIVE_INFINITY;
    this.#peers = this.#deps.layout.others.map(
      ({ id: node }) => before.get(node) ?? { node, dueMs, equalAtMs: undefined, lastOutcome: undefined },
    );
    const added = this.#queues.follow(this.#deps.layout);
    if (this.#isStarted) for (const queue of added) this.#serve(queue);
  }

  /** Schedules each peer at a random point in the first interval, so that nodes that start together don't run in lockstep. */
  start(): void {
    if (!this.#options.enabled) return;
    this.#isStarted = true;
    for (const peer of this.#peers) peer.dueMs = this.#randomlyMs(1);
    for (const queue of [this.#queues.local, ...this.#queues.remote]) this.#serve(queue);
  }

  #serve(queue: ExchangeQueue): void {
    const pollMs = Math.max(pollMsMin, Math.min(pollMsMax, this.#options.intervalMs / 10));
    this.#tasks.every(pollMs, () => this.#poll(queue));
  }

  /** Stops scheduling exchanges, and resolves once any running exchange has been interrupted. The store can then be closed. */
  async stop(): Promise<void> {
    await this.#tasks.stop();
    // Requested exchanges run outside the task group, so wait for them by queuing behind them.
    await this.#queues.local.run(async () => undefined);
    for (const queue of this.#queues.remote) await queue.run(async () => undefined);
  }

  /** Expedites the next exchange with a peer, for example because it was down and missed writes. */
  compareSoon(node: NodeId): void {
    const peer = this.#peers.find((each) => each.node === node);
    // Add a random delay to spread out the exchanges. The delay also lets hints be replayed first. Replaying hints is cheaper than
    // an exchange, because they identify the affected keys.
    const dueMs = this.#randomlyMs(soonPart);
    if (peer !== undefined && dueMs < peer.dueMs) peer.dueMs = dueMs;
  }

  /** Queues an exchange regardless of the schedule, and updates `counts` as it runs. Rejects with EngineError. */
  compare(wanted: WantedExchange, counts: ExchangeCounts = noCounts()): Promise<ExchangeOutcome> {
    return this.#queues.of(wanted.peer).run(() => this.#compare(wanted, counts));
  }

  /** Syncs a few keys immediately, even during another exchange. Rejects with EngineError. */
  compareKeys(peer: NodeId, replication: OwnerClass, keys: readonly Uint8Array[]): Promise<ExchangeOutcome> {
    return this.#compare({ peer, replication, keys, throttle: unthrottled }, noCounts());
  }

  /**
   * Returns each combination of peer and owner class for which this node shares partitions. A full repair
   * covers them all.
   */
  pairs(): readonly {
    readonly peer: NodeId;
    readonly replication: OwnerClass;
    readonly partitions: number;
  }[] {
    const { trees, layout } = this.#deps;
    const { classNumbers } = layout;
    return this.#peers.flatMap(({ node }) =>
      classNumbers.flatMap((replication) => {
        const partitions = trees.sharedPartitions(node, replication, 'owned').length;
        return partitions === 0 ? [] : [{ peer: node, replication, partitions }];
      }),
    );
  }

  rounds(): readonly PeerRound[] {
    return this.#peers.map(({ node, equalAtMs, lastOutcome }) => ({
      peer: node,
      equalAtMs,
      waitsSinceMs: this.#mayCompare(node) ? Math.max(equalAtMs ?? 0, this.#mapSinceMs) : undefined,
      lastOutcome,
    }));
  }

  /** Whether the scheduler may pick this peer now. Explicitly requested exchanges skip this check. */
  #mayCompare(peer: NodeId): boolean {
    return this.#deps.peers.isUp(peer) && !this.#deps.storeRebuild.isCopying;
  }

  /** Runs the exchanges that are due, one after the other. */
  async #poll(queue: ExchangeQueue): Promise<void> {
    const { clock, timers } = this.#deps.env;
    const { signal } = this.#tasks;
    for (;;) {
      const peer = this.#mostOverdue(queue);
      // Requested exchanges take priority.
      if (peer === undefined || queue.isBusy || signal.aborted) return;
      const nextMs = clock.monotonicMs() + exchangeMsMin;
      await queue.run(() => this.#round(peer));
      if (this.#mostOverdue(queue) === undefined) return;
      await sleep(timers, Math.max(0, nextMs - clock.monotonicMs()), signal);
    }
  }

  #mostOverdue(queue: ExchangeQueue): Peer | undefined {
    const nowMs = this.#deps.env.clock.monotonicMs();
    let next: Peer | undefined;
    for (const peer of this.#peers) {
      if (peer.dueMs > nowMs || this.#queues.of(peer.node) !== queue || !this.#mayCompare(peer.node))
        continue;
      if (this.#deps.backlog.isReplayingTo(peer.node)) continue;
      if (next === undefined || peer.dueMs < next.dueMs) next = peer;
    }
    return next;
  }

  /** Syncs all data shared with a peer, one owner class at a time. */
  async #round(peer: Peer): Promise<void> {
    const { env, layout, trees, tombstones, closing } = this.#deps;
    const beganAtMs = tombstones.exchangeStart();
    let store: ReportedStore | undefined;
    // Reschedule the peer up front, so that if this round throws, the other peers get their turn before this peer is retried.
    peer.dueMs = this.#laterMs(retryPart);
    let worst: ExchangeOutcome['kind'] | undefined;
    let isPeerSyncing = false;
    for (const replication of layout.classNumbers) {
      if (trees.sharedPartitions(peer.node, replication, 'owned').length === 0) continue;
      const startedAtMs = tombstones.exchangeStart();
      const outcome = await this.#compare(
        { peer: peer.node, replication, yieldsToHints: true, allowsPartial: true },
        noCounts(),
      );
      if (outcome.kind === 'equal' && outcome.mapVersion === layout.version) {
        const { process, storedMark: peerMark, mapVersion, place } = outcome;
        this.#succeeded({ peer: peer.node, replication, startedAtMs, process, peerMark, mapVersion, place });
        store = outcome.store;
        isPeerSyncing ||= outcome.isPeerSyncing === true;
        worst ??= 'equal';
      } else if (worst !== 'not-ready') worst = outcome.kind;
      if (outcome.kind === 'failed' && outcome.why === 'other-map') {
        // The two nodes have different maps. Retry soon, when the node that is behind will have fetched the newer map.
        peer.dueMs = Math.min(peer.dueMs, this.#randomlyMs(soonPart));
      }
      if (outcome.kind === 'failed' || outcome.kind === 'stopped') break;
    }
    peer.lastOutcome = worst;
    if (worst === 'equal') peer.equalAtMs = env.clock.monotonicMs();
    if (worst === undefined && closing.waitsFor(peer.node)) store = await this.#storeOf(peer.node);
    if (store !== undefined && (worst === undefined || worst === 'equal'))
      closing.compared(peer.node, beganAtMs, store);
    // If the peer's store is still syncing, the exchange doesn't bound the replication lag. Keep the short
    // retry delay in that case.
    if (isPeerSyncing) return;
    if (worst === undefined || worst === 'equal' || worst === 'looked') peer.dueMs = this.#laterMs(1);
  }

  #succeeded(ended: EndedExchange): void {
    const { exchanges, storeCatchUp, store, onEqual } = this.#deps;
    const { peer, replication, startedAtMs, process, peerMark, mapVersion } = ended;
    exchanges.told(peer, replication, { startedAtMs, process, peerMark });
    storeCatchUp.compared(peer, replication, mapVersion);
    onEqual(ended, store.identity.running.now() - startedAtMs);
  }

  /**
   * Asks a peer for the state of its store. The peer shares no partitions with this node, but it may still
   * hold hints.
   */
  async #storeOf(peer: NodeId): Promise<ReportedStore | undefined> {
    const { layout, throttle } = this.#deps;
    const [ownerClass] = layout.classNumbers;
    if (ownerClass === undefined) return undefined;
    const request = { peer, ownerClass, throttle, signal: this.#tasks.signal };
    const outcome = await runExchange(this.#deps, request, noCounts());
    return outcome.kind === 'equal' && outcome.mapVersion === layout.version ? outcome.store : undefined;
  }

  async #compare(wanted: WantedExchange, counts: ExchangeCounts): Promise<ExchangeOutcome> {
    const { clock } = this.#deps.env;
    const startedMs = clock.monotonicMs();
    const request = {
      ...wanted,
      ownerClass: wanted.replication,
      isReceivingHints: () => this.#deps.backlog.isReceiving,
      isRemote: this.#queues.of(wanted.peer) !== this.#queues.local,
      throttle: wanted.throttle ?? this.#deps.throttle,
      signal: wanted.signal ? AbortSignal.any([this.#tasks.signal, wanted.signal]) : this.#tasks.signal,
    };
    try {
      const outcome = await runExchange(this.#deps, request, counts);
      if (outcome.kind === 'equal') this.counters.exchangesEqual++;
      this.#report(wanted, outcome, counts, clock.monotonicMs() - startedMs);
      if (outcome.kind !== 'equal' || !coversAllKeys(wanted)) return outcome;
      const { layout, storeState } = this.#deps;
      if (layout.region !== undefined || !storeState.isComplete)
        await this.#prove(wanted, outcome, startedMs);
      return outcome;
    } finally {
      this.counters.keysCompared += counts.keysCompared;
      this.counters.keysRepaired += counts.keysRepaired;
    }
  }

  async #prove(
    { peer, replication }: WantedExchange,
    outcome: Extract<ExchangeOutcome, { readonly kind: 'equal' }>,
    startedMs: number,
  ): Promise<void> {
    const { layout, trees, store, proofs, storeState } = this.#deps;
    // The trees include writes that haven't reached the disk yet.
    await store.flush();
    if (
      outcome.mapVersion !== layout.version ||
      trees.sharedPartitions(peer, replication, 'owned').length === 0
    )
      return;
    if (layout.region !== undefined) proofs.add(peer, replication, startedMs, outcome.isPeerSyncing === true);
    storeState.synced(peer, replication);
  }

  #report(
    { peer, replication }: WantedExchange,
    outcome: ExchangeOutcome,
    counts: ExchangeCounts,
    tookMs: number,
  ): void {
    const { log, metrics } = this.#deps;
    const { keysRepaired, keysLeft, keysDiffering, keysCompared, bytesExchanged } = counts;
    metrics.cluster.compared(peer, outcome.kind, keysRepaired, bytesExchanged);
    const fields = { peer, replication, ...counts, tookMs: Math.round(tookMs) };
    if (outcome.kind === 'failed') {
      const { why, message } = outcome;
      const text = `anti-entropy with ${peer} failed: ${message}`;
      // Unreachable peers and new cluster maps have their own log messages.
      if (why === 'away' || why === 'other-map') log.debug(fields, text);
      else log.warn({ ...fields, why: why === 'rejected' ? 'refused' : why }, text);
    }
    if (keysRepaired > 0) {
      log.info(fields, `repaired ${keysRepaired} keys with ${peer}: ${bytesExchanged} bytes exchanged`);
    } else log.debug(fields, `anti-entropy with ${peer}: ${outcome.kind}, ${keysCompared} keys compared`);
    if (keysLeft > 0) {
      log.warn(
        fields,
        `${keysLeft} of ${keysDiffering} keys that differ from ${peer} could not be repaired yet`,
      );
    }
  }

  /** Returns a random time within the next `part * intervalMs` milliseconds. */
  #randomlyMs(part: number): number {
    const { env } = this.#deps;
    return env.clock.monotonicMs() + env.random.fraction() * part * this.#options.intervalMs;
  }

  #laterMs(part: number): number {
    const { env } = this.#deps;
    const jitter = 0.75 + env.random.fraction() / 2;
    // Stretch the interval in large clusters. With 1,000 peers, 100 exchanges would otherwise be due per second, and each exchange
    // costs an fsync.
    const intervalMs = Math.max(this.#options.intervalMs, this.#peers.length * exchangeMsMin);
    return env.clock.monotonicMs() + part * jitter * intervalMs;
  }
}

function coversAllKeys({ keys, isTransfer = false, scope = 'owned' }: WantedExchange): boolean {
  return keys === undefined && !isTransfer && scope === 'owned';
}
