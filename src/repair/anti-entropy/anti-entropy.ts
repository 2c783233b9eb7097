/**
 * Anti-entropy: compares this node's records regularly with those of every peer that shares partitions with it, and repairs what
 * differs (Demers et al., "Epidemic Algorithms for Replicated Database Maintenance", 1987; Dynamo, section 4.7). It catches what
 * hints and read repair miss, because nobody has to have noticed the difference.
 *
 * This file decides when to compare: each peer about every `intervalMs`, soon after it comes back, one comparison at a time, and
 * first the peer that has waited longest, so that none is forgotten. exchange-run.ts carries a comparison out.
 */

import type { NodeId } from '../../core/identity.ts';
import type { StoreProcess } from '../../core/membership/store-process.ts';
import { type Throttle, unthrottled } from '../../core/rate-limit/throttle.ts';
import type { ToldStore } from '../../core/repair/complete-history.ts';
import type { Timer } from '../../env/env.ts';
import type { ComparedScope, ComparedTrees } from './compared-trees.ts';
import type { PeerPlace } from './exchange-peer.ts';
import {
  type ExchangeCounts,
  type ExchangeOutcome,
  type ExchangeRequest,
  type ExchangeRunDependencies,
  noCounts,
  runExchange,
} from './exchange-run.ts';

/** A comparison that ended well: whatever both nodes held of the shared partitions when it began, both now hold durably. */
export interface EndedExchange {
  readonly peer: NodeId;
  readonly replication: number;
  /** Running time of this node's store, in milliseconds. Everything that had arrived by then has been compared. */
  readonly startedAtMs: number;
  /**
   * The process that answered from the first question to the last, and the mark that its store had on stable storage at the end.
   */
  readonly process: StoreProcess;
  readonly peerMark: number;
  /** The number of the cluster map that both nodes had from beginning to end, and that this node still has. */
  readonly mapNumber: number;
  /** See `ExchangePeer.place`. */
  readonly place: PeerPlace | undefined;
}

export interface AntiEntropyDependencies extends ExchangeRunDependencies {
  readonly trees: Pick<
    ComparedTrees,
    'replications' | 'ready' | 'sharedPartitions' | 'hashes' | 'leafEntries'
  >;
  /** All other members, as they are now. */
  readonly peers: () => readonly NodeId[];
  /** Whether the schedule may compare with a peer now. Comparisons that somebody asks for do not need this. */
  readonly mayCompare: (peer: NodeId) => boolean;
  readonly throttle: Throttle;
  /** The start time for a comparison that begins now, in running time. It does not depend on a wall clock. */
  readonly startMs: () => number;
  /** Called after every comparison that ended well. */
  readonly onEqual: (ended: EndedExchange) => void;
  /** Whether to ask a peer for its store although nothing is shared with it. */
  readonly isStoreWanted: (peer: NodeId) => boolean;
  /**
   * Called when everything that is shared with a peer was compared in one round and is equal, even if nothing is shared.
   * `startedAtMs`: when the round began.
   */
  readonly onLevel: (peer: NodeId, startedAtMs: number, store: ToldStore) => void;
  /** Called after every comparison, however it ended. */
  readonly onCompared: (compared: ComparedPeer) => void;
  /** Called if this node's disk failed during a comparison, or if something unexpected happened. */
  readonly onError: (error: unknown) => void;
}

export interface AntiEntropyOptions {
  readonly enabled: boolean;
  /** See `anti_entropy.interval_ms`. */
  readonly intervalMs: number;
}

/** The result of a comparison with a peer. */
export interface ComparedPeer {
  readonly peer: NodeId;
  readonly replication: number;
  readonly outcome: ExchangeOutcome;
  readonly counts: Readonly<ExchangeCounts>;
  readonly tookMs: number;
}

/** All comparisons of this node since it started. Read-only. */
export interface AntiEntropyCounters {
  comparisons: number;
  /** Comparisons after which both sides were equal. */
  exchangesEqual: number;
  /** Comparisons that did not finish: the peer was unreachable, not ready, or failed. */
  exchangesFailed: number;
  keysCompared: number;
  keysDiffering: number;
  keysRepaired: number;
  keysLeft: number;
  bytesExchanged: number;
}

/** When a peer was last compared with. */
export interface PeerRound {
  readonly peer: NodeId;
  /** Monotonic milliseconds when everything that is shared was last found or made equal. `undefined`: not since the start. */
  readonly equalAtMs: number | undefined;
  /**
   * Monotonic milliseconds since when the peer has been waiting for its next comparison. `undefined`: the schedule leaves it out
   * now.
   */
  readonly waitsSinceMs: number | undefined;
  /** Of the last comparison, however it ended. */
  readonly lastOutcome: ExchangeOutcome['kind'] | undefined;
  readonly lastRepairedKeys: number;
}

/** A comparison that somebody asks for, in addition to the schedule. */
export type WantedExchange = Pick<
  ExchangeRequest,
  'peer' | 'replication' | 'bucket' | 'dryRun' | 'handsOver' | 'mayLeaveKeys' | 'keys' | 'isStopped'
> & {
  /** `undefined`: the throttle of the schedule. */
  readonly throttle: Throttle | undefined;
  /** Default: the partitions that both nodes own. */
  readonly scope?: ComparedScope;
};

interface Peer {
  readonly node: NodeId;
  dueMs: number;
  equalAtMs: number | undefined;
  lastOutcome: ExchangeOutcome['kind'] | undefined;
  lastRepairedKeys: number;
}

/** How often to look for a peer that is due: a fraction of the interval, which is neither a busy loop nor a long wait. */
const lookMsMin = 10;
const lookMsMax = 500;
/** On average, a node begins comparisons no more often than this, however many peers it has. */
const exchangeMsMin = 20;
/** A peer that could not be compared with is due again after this part of the interval. */
const retryPart = 0.25;
/** If there is a reason to compare soon, the peer is due within this part of the interval. */
const soonPart = 0.1;

export class AntiEntropy {
  readonly counters: AntiEntropyCounters = {
    comparisons: 0,
    exchangesEqual: 0,
    exchangesFailed: 0,
    keysCompared: 0,
    keysDiffering: 0,
    keysRepaired: 0,
    keysLeft: 0,
    bytesExchanged: 0,
  };
  readonly #deps: AntiEntropyDependencies;
  readonly #options: AntiEntropyOptions;
  #peers: readonly Peer[] = [];
  /** Monotonic milliseconds of the last change of the members. */
  #mapSinceMs = 0;
  #timer: Timer | undefined;
  #stopped = false;
  /** The number of comparisons that run or wait for their turn, and the end of the last of them. */
  #underWay = 0;
  #turn: Promise<void> = Promise.resolve();

  constructor(dependencies: AntiEntropyDependencies, options: AntiEntropyOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.layoutChanged();
  }

  /** Takes over the members. A comparison that is running ends by itself. */
  layoutChanged(): void {
    this.#mapSinceMs = this.#deps.env.clock.monotonicMs();
    const before = new Map(this.#peers.map((peer) => [peer.node, peer]));
    const dueMs = this.#timer === undefined ? Number.POSITIVE_INFINITY : this.#randomlyMs(1);
    this.#peers = this.#deps.peers().map(
      (node) =>
        before.get(node) ?? {
          node,
          dueMs,
          equalAtMs: undefined,
          lastOutcome: undefined,
          lastRepairedKeys: 0,
        },
    );
  }

  /**
   * Begins to compare, at a random moment of the first interval for each peer, so that nodes that start together do not stay in
   * step.
   */
  start(): void {
    if (!this.#options.enabled || this.#stopped) return;
    const { env } = this.#deps;
    for (const peer of this.#peers) peer.dueMs = this.#randomlyMs(1);
    const lookMs = Math.max(lookMsMin, Math.min(lookMsMax, this.#options.intervalMs / 10));
    this.#timer = env.timers.every(lookMs, () => this.#look());
  }

  /**
   * Begins nothing more. Resolves when the running comparison has ended, which happens at its next step. Then the store may be
   * closed.
   */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await this.#turn;
  }

  /** Brings the comparison with a peer forward: for example, it has come back, and missed what was written meanwhile. */
  compareSoon(node: NodeId): void {
    const peer = this.#peers.find((each) => each.node === node);
    // A little later, and not for all peers at the same moment. Hints come first, because they know which keys are affected.
    const dueMs = this.#randomlyMs(soonPart);
    if (peer !== undefined && dueMs < peer.dueMs) peer.dueMs = dueMs;
  }

  /** Compares at the next turn, whatever the schedule says. Rejects with EngineError. `counts` is updated meanwhile. */
  async compare(wanted: WantedExchange, counts: ExchangeCounts): Promise<ExchangeOutcome> {
    return await this.#inTurn(async () => await this.#compare(wanted, counts));
  }

  /** Compares a few keys now, even during another comparison. Rejects with EngineError. */
  async compareKeys(
    peer: NodeId,
    replication: number,
    keys: readonly Uint8Array[],
  ): Promise<ExchangeOutcome> {
    const isStopped = (): boolean => this.#stopped;
    const wanted = { peer, replication, bucket: undefined, dryRun: false, isStopped, throttle: unthrottled };
    return await this.#compare({ ...wanted, keys }, noCounts());
  }

  /** All pairs of peer and replication with something to compare. Together they are a full comparison. */
  pairs(): readonly { readonly peer: NodeId; readonly replication: number; readonly partitions: number }[] {
    const { trees } = this.#deps;
    return this.#peers.flatMap(({ node }) =>
      trees.replications.flatMap((replication) => {
        const partitions = trees.sharedPartitions(node, replication, 'owned').length;
        return partitions === 0 ? [] : [{ peer: node, replication, partitions }];
      }),
    );
  }

  /** Comparisons that run or wait for their turn. */
  get underWay(): number {
    return this.#underWay;
  }

  /** When each peer was compared with last. */
  rounds(): readonly PeerRound[] {
    return this.#peers.map(({ node, equalAtMs, lastOutcome, lastRepairedKeys }) => ({
      peer: node,
      equalAtMs,
      waitsSinceMs: this.#deps.mayCompare(node) ? Math.max(equalAtMs ?? 0, this.#mapSinceMs) : undefined,
      lastOutcome,
      lastRepairedKeys,
    }));
  }

  #look(): void {
    // Comparisons that somebody has asked for go first.
    if (this.#stopped || this.#underWay > 0) return;
    const { env, mayCompare, onError } = this.#deps;
    const nowMs = env.clock.monotonicMs();
    let next: Peer | undefined;
    for (const peer of this.#peers) {
      if (peer.dueMs > nowMs || !mayCompare(peer.node)) continue;
      if (next === undefined || peer.dueMs < next.dueMs) next = peer;
    }
    if (next === undefined) return;
    const peer = next;
    this.#inTurn(() => this.#round(peer)).catch(onError);
  }

  /** Compares all that is shared with a peer, one replication after the other. */
  async #round(peer: Peer): Promise<void> {
    const { env, trees, throttle, onEqual, isStoreWanted, onLevel, startMs, mapNumber } = this.#deps;
    const beganAtMs = startMs();
    let store: ToldStore | undefined;
    // The peer is due again even if this ends with an error, but the others have their turn first.
    peer.dueMs = this.#laterMs(retryPart);
    let repaired = 0;
    let worst: ExchangeOutcome['kind'] | undefined;
    for (const replication of trees.replications) {
      if (trees.sharedPartitions(peer.node, replication, 'owned').length === 0) continue;
      const startedAtMs = startMs();
      const counts = noCounts();
      const isStopped = (): boolean => this.#stopped;
      const wanted = { peer: peer.node, replication, bucket: undefined, dryRun: false, isStopped, throttle };
      const outcome = await this.#compare(wanted, counts);
      repaired += counts.keysRepaired;
      if (outcome.kind === 'equal' && outcome.mapNumber === mapNumber()) {
        onEqual({
          peer: peer.node,
          replication,
          startedAtMs,
          process: outcome.process,
          peerMark: outcome.storedMark,
          mapNumber: outcome.mapNumber,
          place: outcome.place,
        });
        store = outcome.store;
        worst ??= 'equal';
      } else worst = outcome.kind;
      if (outcome.kind === 'failed' && outcome.why === 'other-map') {
        // By then, one of the two nodes will have learned of the newer map.
        peer.dueMs = Math.min(peer.dueMs, this.#randomlyMs(soonPart));
      }
      if (outcome.kind !== 'equal' && outcome.kind !== 'looked') break;
    }
    peer.lastOutcome = worst;
    peer.lastRepairedKeys = repaired;
    if (worst === 'equal') peer.equalAtMs = env.clock.monotonicMs();
    if (worst === undefined && isStoreWanted(peer.node)) store = await this.#storeOf(peer.node);
    if (store !== undefined && (worst === undefined || worst === 'equal'))
      onLevel(peer.node, beganAtMs, store);
    if (worst === undefined || worst === 'equal' || worst === 'looked') peer.dueMs = this.#laterMs(1);
  }

  /** For a peer with which nothing is shared. It may still keep hints for this node. */
  async #storeOf(peer: NodeId): Promise<ToldStore | undefined> {
    const [replication] = this.#deps.trees.replications;
    if (replication === undefined) return undefined;
    const { throttle } = this.#deps;
    const isStopped = (): boolean => this.#stopped;
    const all = {
      peer,
      replication,
      scope: 'owned',
      bucket: undefined,
      dryRun: false,
      isStopped,
      throttle,
    } as const;
    const outcome = await runExchange(this.#deps, all, noCounts());
    return outcome.kind === 'equal' && outcome.mapNumber === this.#deps.mapNumber()
      ? outcome.store
      : undefined;
  }

  async #compare(wanted: WantedExchange, counts: ExchangeCounts): Promise<ExchangeOutcome> {
    const { env, onCompared } = this.#deps;
    const { peer, replication } = wanted;
    const startedMs = env.clock.monotonicMs();
    const throttle = wanted.throttle ?? this.#deps.throttle;
    const isStopped = (): boolean => this.#stopped || wanted.isStopped();
    let outcome: ExchangeOutcome | undefined;
    try {
      outcome = await runExchange(this.#deps, { scope: 'owned', ...wanted, throttle, isStopped }, counts);
    } finally {
      this.#count(outcome, counts);
    }
    onCompared({ peer, replication, outcome, counts, tookMs: env.clock.monotonicMs() - startedMs });
    return outcome;
  }

  #count(outcome: ExchangeOutcome | undefined, counts: ExchangeCounts): void {
    const { counters } = this;
    counters.comparisons++;
    if (outcome?.kind === 'equal') counters.exchangesEqual += outcome.left === undefined ? 1 : 0;
    else if (outcome?.kind !== 'looked' && outcome?.kind !== 'stopped') counters.exchangesFailed++;
    counters.keysCompared += counts.keysCompared;
    counters.keysDiffering += counts.keysDiffering;
    counters.keysRepaired += counts.keysRepaired;
    counters.keysLeft += counts.keysLeft;
    counters.bytesExchanged += counts.bytesExchanged;
  }

  /** A random time within a part of the interval from now. */
  #randomlyMs(part: number): number {
    const { env } = this.#deps;
    return env.clock.monotonicMs() + env.random.fraction() * part * this.#options.intervalMs;
  }

  #laterMs(part: number): number {
    const { env } = this.#deps;
    const jitter = 0.75 + env.random.fraction() / 2;
    // Longer with many peers. With a thousand peers a hundred would be due every second, and every comparison costs the other
    // side an fsync.
    const intervalMs = Math.max(this.#options.intervalMs, this.#peers.length * exchangeMsMin);
    return env.clock.monotonicMs() + part * jitter * intervalMs;
  }

  /** Runs one piece of work at a time, in the order of the calls. */
  async #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const before = this.#turn;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#turn = promise;
    this.#underWay++;
    await before;
    try {
      return await work();
    } finally {
      this.#underWay--;
      resolve();
    }
  }
}
