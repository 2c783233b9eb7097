/**
 * Anti-entropy: compares this node's records regularly with those of every peer that shares partitions with it, and repairs what
 * differs (Demers et al., "Epidemic Algorithms for Replicated Database Maintenance", 1987; Dynamo, section 4.7). It catches what
 * hints and read repair miss, because nobody has to have noticed the difference.
 *
 * This file decides when to compare: each peer about every `intervalMs`, soon after it comes back, one comparison at a time, and
 * first the peer that has waited longest, so that none is forgotten. exchange-run.ts carries a comparison out.
 */

import { type NodeId, nodeId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import type { StoreProcess } from '../../core/membership/store-process.ts';
import { type Throttle, unthrottled } from '../../core/rate-limit/throttle.ts';
import type { ToldStore } from '../../core/repair/complete-history.ts';
import { Semaphore } from '../../env/async.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { Logger } from '../../observe/log.ts';
import type { Metrics } from '../../observe/metrics.ts';
import { logFailure } from '../../storage/log-failure.ts';
import type { EpochClosing } from '../epoch-closing.ts';
import type { TombstonePolicy } from '../tombstones/tombstone-policy.ts';
import type { ExchangeLog } from './exchange-log.ts';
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
  readonly replication: OwnerClass;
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
  readonly log: Logger;
  readonly metrics: { readonly cluster: Pick<Metrics['cluster'], 'compared'> };
  readonly layout: ExchangeRunDependencies['layout'] &
    Pick<ClusterLayout, 'others' | 'classNumbers' | 'onChange'>;
  readonly peers: ExchangeRunDependencies['peers'] & {
    isUp(peer: NodeId): boolean;
    readonly liveness: { onChange(listener: (change: { node: string; to: string }) => void): unknown };
  };
  /** No exchanges are scheduled while this node's store is being rebuilt. */
  readonly storeRebuild: { readonly isCopying: boolean };
  readonly tombstones: Pick<TombstonePolicy, 'isAged' | 'exchangeStart'>;
  readonly closing: Pick<EpochClosing, 'waitsFor' | 'compared'>;
  readonly throttle: Throttle;
  readonly exchanges: Pick<ExchangeLog, 'told'>;
  readonly storeCatchUp: { compared(peer: NodeId, ownerClass: OwnerClass, mapNumber: number): void };
  readonly running: { now(): number };
  /** Called after each scheduled exchange that succeeds. */
  readonly onEqual: (ended: EndedExchange, begunAgoMs: number) => void;
}

export interface AntiEntropyOptions {
  readonly enabled: boolean;
  /** See `anti_entropy.interval_ms`. */
  readonly intervalMs: number;
}

/** All comparisons of this node since it started. Read-only. */
export interface AntiEntropyCounters {
  /** Comparisons after which both sides were equal. */
  exchangesEqual: number;
  keysCompared: number;
  keysRepaired: number;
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
}

/** A comparison that somebody asks for, in addition to the schedule. */
export interface WantedExchange extends Omit<ExchangeRequest, 'ownerClass' | 'throttle' | 'signal'> {
  readonly replication: OwnerClass;
  /** Defaults to the throttle of scheduled exchanges. */
  readonly throttle?: Throttle | undefined;
  readonly signal?: AbortSignal;
}

interface Peer {
  readonly node: NodeId;
  dueMs: number;
  equalAtMs: number | undefined;
  lastOutcome: ExchangeOutcome['kind'] | undefined;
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

export class AntiEntropy implements BackgroundService {
  readonly counters: AntiEntropyCounters = { exchangesEqual: 0, keysCompared: 0, keysRepaired: 0 };
  readonly #deps: AntiEntropyDependencies;
  readonly #options: AntiEntropyOptions;
  #peers: readonly Peer[] = [];
  /** Monotonic milliseconds of the last change of the members. */
  #mapSinceMs = 0;
  #isStarted = false;
  readonly #tasks: TaskGroup;
  readonly #turn = new Semaphore(1);
  /** The number of exchanges that are running or waiting for their turn. */
  #underWay = 0;

  constructor(dependencies: AntiEntropyDependencies, options: AntiEntropyOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#tasks = new TaskGroup(dependencies.env.timers, logFailure(dependencies.log, 'anti-entropy'));
    this.#layoutChanged();
    dependencies.layout.onChange(() => this.#layoutChanged());
    dependencies.peers.liveness.onChange(({ node, to }) => {
      if (to === 'up') this.compareSoon(nodeId(node));
    });
  }

  /** Takes over the members. A comparison that is running ends by itself. */
  #layoutChanged(): void {
    this.#mapSinceMs = this.#deps.env.clock.monotonicMs();
    const before = new Map(this.#peers.map((peer) => [peer.node, peer]));
    const dueMs = this.#isStarted ? this.#randomlyMs(1) : Number.POSITIVE_INFINITY;
    this.#peers = this.#deps.layout.others.map(
      ({ id: node }) => before.get(node) ?? { node, dueMs, equalAtMs: undefined, lastOutcome: undefined },
    );
  }

  /**
   * Begins to compare, at a random moment of the first interval for each peer, so that nodes that start together do not stay in
   * step.
   */
  start(): void {
    if (!this.#options.enabled) return;
    this.#isStarted = true;
    for (const peer of this.#peers) peer.dueMs = this.#randomlyMs(1);
    const lookMs = Math.max(lookMsMin, Math.min(lookMsMax, this.#options.intervalMs / 10));
    this.#tasks.every(lookMs, () => this.#look());
  }

  /**
   * Begins nothing more. Resolves when the running comparison has ended, which happens at its next step. Then the store may be
   * closed.
   */
  async stop(): Promise<void> {
    await this.#tasks.stop();
    // Requested exchanges run outside the task group, and this turn comes after theirs.
    await this.#turn.run(async () => undefined);
  }

  /** Brings the comparison with a peer forward: for example, it has come back, and missed what was written meanwhile. */
  compareSoon(node: NodeId): void {
    const peer = this.#peers.find((each) => each.node === node);
    // A little later, and not for all peers at the same moment. Hints come first, because they know which keys are affected.
    const dueMs = this.#randomlyMs(soonPart);
    if (peer !== undefined && dueMs < peer.dueMs) peer.dueMs = dueMs;
  }

  /** Compares at the next turn, whatever the schedule says. Rejects with EngineError. `counts` is updated meanwhile. */
  compare(wanted: WantedExchange, counts: ExchangeCounts = noCounts()): Promise<ExchangeOutcome> {
    return this.#inTurn(() => this.#compare(wanted, counts));
  }

  /** Compares a few keys now, even during another comparison. Rejects with EngineError. */
  compareKeys(peer: NodeId, replication: OwnerClass, keys: readonly Uint8Array[]): Promise<ExchangeOutcome> {
    return this.#compare({ peer, replication, keys, throttle: unthrottled }, noCounts());
  }

  /** All pairs of peer and replication with something to compare. Together they are a full comparison. */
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

  /** When each peer was compared with last. */
  rounds(): readonly PeerRound[] {
    return this.#peers.map(({ node, equalAtMs, lastOutcome }) => ({
      peer: node,
      equalAtMs,
      waitsSinceMs: this.#mayCompare(node) ? Math.max(equalAtMs ?? 0, this.#mapSinceMs) : undefined,
      lastOutcome,
    }));
  }

  /** Whether the schedule may pick this peer now. Requested exchanges ignore this. */
  #mayCompare(peer: NodeId): boolean {
    return this.#deps.peers.isUp(peer) && !this.#deps.storeRebuild.isCopying;
  }

  async #look(): Promise<void> {
    // Comparisons that somebody has asked for go first.
    if (this.#underWay > 0) return;
    const nowMs = this.#deps.env.clock.monotonicMs();
    let next: Peer | undefined;
    for (const peer of this.#peers) {
      if (peer.dueMs > nowMs || !this.#mayCompare(peer.node)) continue;
      if (next === undefined || peer.dueMs < next.dueMs) next = peer;
    }
    if (next === undefined) return;
    const peer = next;
    await this.#inTurn(() => this.#round(peer));
  }

  /** Compares all that is shared with a peer, one replication after the other. */
  async #round(peer: Peer): Promise<void> {
    const { env, layout, trees, tombstones, closing } = this.#deps;
    const beganAtMs = tombstones.exchangeStart();
    let store: ToldStore | undefined;
    // The peer is due again even if this ends with an error, but the others have their turn first.
    peer.dueMs = this.#laterMs(retryPart);
    let worst: ExchangeOutcome['kind'] | undefined;
    for (const replication of layout.classNumbers) {
      if (trees.sharedPartitions(peer.node, replication, 'owned').length === 0) continue;
      const startedAtMs = tombstones.exchangeStart();
      const outcome = await this.#compare({ peer: peer.node, replication }, noCounts());
      if (outcome.kind === 'equal' && outcome.mapNumber === layout.version) {
        const { process, storedMark: peerMark, mapNumber, place } = outcome;
        this.#succeeded({ peer: peer.node, replication, startedAtMs, process, peerMark, mapNumber, place });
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
    if (worst === 'equal') peer.equalAtMs = env.clock.monotonicMs();
    if (worst === undefined && closing.waitsFor(peer.node)) store = await this.#storeOf(peer.node);
    if (store !== undefined && (worst === undefined || worst === 'equal'))
      closing.compared(peer.node, beganAtMs, store);
    if (worst === undefined || worst === 'equal' || worst === 'looked') peer.dueMs = this.#laterMs(1);
  }

  #succeeded(ended: EndedExchange): void {
    const { exchanges, storeCatchUp, running, onEqual } = this.#deps;
    const { peer, replication, startedAtMs, process, peerMark, mapNumber } = ended;
    exchanges.told(peer, replication, { startedAtMs, process, peerMark });
    storeCatchUp.compared(peer, replication, mapNumber);
    onEqual(ended, running.now() - startedAtMs);
  }

  /** For a peer with which nothing is shared. It may still keep hints for this node. */
  async #storeOf(peer: NodeId): Promise<ToldStore | undefined> {
    const { layout, throttle } = this.#deps;
    const [ownerClass] = layout.classNumbers;
    if (ownerClass === undefined) return undefined;
    const request = { peer, ownerClass, throttle, signal: this.#tasks.signal };
    const outcome = await runExchange(this.#deps, request, noCounts());
    return outcome.kind === 'equal' && outcome.mapNumber === layout.version ? outcome.store : undefined;
  }

  async #compare(wanted: WantedExchange, counts: ExchangeCounts): Promise<ExchangeOutcome> {
    const { clock } = this.#deps.env;
    const startedMs = clock.monotonicMs();
    const request = {
      ...wanted,
      ownerClass: wanted.replication,
      throttle: wanted.throttle ?? this.#deps.throttle,
      signal: wanted.signal ? AbortSignal.any([this.#tasks.signal, wanted.signal]) : this.#tasks.signal,
    };
    try {
      const outcome = await runExchange(this.#deps, request, counts);
      if (outcome.kind === 'equal' && outcome.left === undefined) this.counters.exchangesEqual++;
      this.#report(wanted, outcome, counts, clock.monotonicMs() - startedMs);
      return outcome;
    } finally {
      this.counters.keysCompared += counts.keysCompared;
      this.counters.keysRepaired += counts.keysRepaired;
    }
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
      else log.warn({ ...fields, why }, text);
    }
    if (keysRepaired > 0) {
      log.info(fields, `repaired ${keysRepaired} keys with ${peer}: ${bytesExchanged} bytes exchanged`);
    } else log.debug(fields, `compared with ${peer}: ${outcome.kind}, ${keysCompared} keys looked at`);
    if (keysLeft > 0) {
      log.warn(
        fields,
        `${keysLeft} of ${keysDiffering} keys that differ from ${peer} wait for another repair`,
      );
    }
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
    this.#underWay++;
    try {
      return await this.#turn.run(work);
    } finally {
      this.#underWay--;
    }
  }
}
