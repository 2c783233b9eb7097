/**
 * The coordinator's side of a write to other regions: one call to a relay in each of them (`region-relay.ts`). The decisions are in
 * coordinator/core/relay-core.ts.
 *
 * If no client is waiting for a relay's response, the call uses the background channel. If that call fails or
 * the `RelayWindow` is full, the coordinator stores one hint for the region. A slow or broken link therefore
 * never delays such a write.
 */

import type { ResponseGroup } from '../core/consistency-level.ts';
import type { NodeId } from '../core/identity.ts';
import type { Env, Timer } from '../env/env.ts';
import type { Peers } from '../membership/peers.ts';
import type { Span } from '../observe/tracing/span.ts';
import type { WanMetrics } from '../observe/wan-metrics.ts';
import { LatencyWindow } from '../peer-link/core/latency-window.ts';
import { stateIn } from '../peer-link/state-fields.ts';
import { planRoutes, type RegionRoute, RelayCore, relayHedgeMs } from './core/relay-core.ts';
import { type RelayLimits, RelayWindow } from './core/relay-window.ts';
import type { WriteCore } from './core/write-core.ts';
import { peerReplicaOn, type RelayResponse } from './peer-replica.ts';
import { hintable, type MergeResponse, type Placed } from './replica-client.ts';

export interface RelaySenderDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly peers: Peers;
  readonly metrics: Pick<WanMetrics, 'deliverySeconds'>;
}

/** A record on its way to the replicas of a key. */
export interface OutgoingWrite {
  readonly placed: Placed;
  readonly groups: readonly ResponseGroup[];
  readonly core: Pick<WriteCore, 'step' | 'stateOf'>;
  readonly recordKey: Uint8Array;
  readonly bytes: Uint8Array;
  /** See `RecordChange.followsQuorum`. */
  readonly followsQuorum?: true | undefined;
  readonly sync: boolean;
  readonly timeoutMs: number;
  /** The client's deadline, in monotonic milliseconds. */
  readonly deadlineMs: number;
  readonly span: Span | undefined;
  /** Receives a replica's response, as if the replica had been called directly. It may be called twice for one replica. */
  responded(replica: NodeId, response: MergeResponse): void;
  /**
   * Stores a hint for a replica. When that replica receives the hint, it forwards the record within its
   * region.
   */
  missed(replica: NodeId): void;
}

/**
 * `bytesMax` is half of what a peer accepts on its background channel. The other half is left for hints and
 * anti-entropy.
 */
const backgroundLimits: RelayLimits = { callsMax: 4_096, bytesMax: 8 * 1024 * 1024, delayMsMax: 1_000 };
/**
 * This timeout is much longer than `delayMsMax`, because a write that times out has to cross the WAN again as
 * a hint. It must be less than `hintLateMs`.
 */
const backgroundTimeoutMs = 4_000;

export class RelaySender {
  readonly #deps: RelaySenderDependencies;
  readonly #windows = new Map<NodeId, RelayWindow>();
  /** The relay response times for each region. Only calls that a client waited for are measured. */
  readonly #latencies = new Map<string, LatencyWindow>();

  constructor(dependencies: RelaySenderDependencies) {
    this.#deps = dependencies;
  }

  /** Returns `undefined` if the key has no replicas or learners in other regions. Nothing is sent until `start` is called. */
  prepare(write: OutgoingWrite): RelayedWrite | undefined {
    const { placed, groups } = write;
    if (placed.regionOf === undefined) return undefined;
    const routes = planRoutes(placed, groups, placed.regionOf, (node) => this.#deps.peers.isUp(node));
    return routes.length === 0 ? undefined : new RelayedWrite(this, this.#deps, write, routes);
  }

  /** Calls the route's relay. If the window is full, calls `done` synchronously. */
  call(write: OutgoingWrite, route: RegionRoute, done: (response: RelayResponse) => void): void {
    const { env, peers, metrics } = this.#deps;
    const { recordKey, bytes, sync, placed, span } = write;
    const { region, relay, wanted } = route;
    const flight = { bytes: bytes.length, startedMs: env.clock.monotonicMs() };
    const window = wanted === 0 ? this.#windowOf(relay) : undefined;
    if (window?.begin(flight) === false) {
      done({ kind: 'failed', reason: 'not-sent' });
      return;
    }
    const responded = (response: RelayResponse): void => {
      window?.end(flight);
      if (response.kind === 'relayed') {
        const nowMs = env.clock.monotonicMs();
        metrics.deliverySeconds.with(region).observe((nowMs - flight.startedMs) / 1000);
        if (wanted > 0) this.#latencyOf(region).add(nowMs - flight.startedMs, nowMs);
      }
      done(response);
    };
    const timeoutMs = wanted === 0 ? backgroundTimeoutMs : write.timeoutMs;
    const call = { key: recordKey, record: bytes, sync, wanted, followsQuorum: write.followsQuorum };
    peerReplicaOn(peers, relay, wanted > 0, span).relay(call, timeoutMs, responded, placed.mapVersion);
  }

  /** Returns the time within which the route's relay usually responds. */
  usualMs({ region, relay }: RegionRoute): number {
    const { env, peers } = this.#deps;
    const usualMs = this.#latencyOf(region).percentile(0.95, env.clock.monotonicMs());
    return usualMs ?? peers.link(relay).latencyMs ?? 0;
  }

  #windowOf(relay: NodeId): RelayWindow {
    const window = this.#windows.get(relay) ?? new RelayWindow(backgroundLimits);
    this.#windows.set(relay, window);
    return window;
  }

  #latencyOf(region: string): LatencyWindow {
    const latency = this.#latencies.get(region) ?? new LatencyWindow();
    this.#latencies.set(region, latency);
    return latency;
  }
}

/** The part of one write that goes to other regions. */
export class RelayedWrite {
  readonly #sender: RelaySender;
  readonly #deps: RelaySenderDependencies;
  readonly #write: OutgoingWrite;
  readonly #routes: readonly RegionRoute[];
  readonly #relays: RelayCore;
  /** The time at which the calls for this write time out, including those that start late. */
  readonly #endsMs: number;
  #direct: RegionRoute[] | undefined;
  #hedge: Timer | undefined;

  /** Use `RelaySender.prepare`. */
  constructor(
    sender: RelaySender,
    dependencies: RelaySenderDependencies,
    write: OutgoingWrite,
    routes: readonly RegionRoute[],
  ) {
    this.#sender = sender;
    this.#deps = dependencies;
    this.#write = write;
    this.#routes = routes;
    this.#relays = new RelayCore(routes, write.groups);
    this.#endsMs = dependencies.env.clock.monotonicMs() + write.timeoutMs;
  }

  /**
   * Returns true if the node is in another region. This class delivers the record to such nodes, so the
   * caller must not.
   */
  covers(node: NodeId): boolean {
    const { region, regionOf } = this.#write.placed;
    return regionOf?.(node) !== region;
  }

  start(): void {
    if (this.#relays.mayGoDirect) {
      const { clock, timers } = this.#deps.env;
      const usualMs = Math.max(...this.#routes.map((route) => this.#sender.usualMs(route)));
      const remainingMs = Math.max(0, this.#write.deadlineMs - clock.monotonicMs());
      this.#hedge = timers.after(relayHedgeMs(usualMs, remainingMs), () => {
        this.#relays.slow();
        this.advance();
      });
    }
    for (const route of this.#routes)
      this.#sender.call(this.#write, route, (response) => this.#responded(route, response));
  }

  /**
   * Contacts remote replicas directly if the level can't be met without them. Call this method whenever
   * `core` has counted a response.
   */
  advance(): void {
    if (this.#hedge === undefined) return;
    const { core, span } = this.#write;
    if (core.step().kind !== 'wait') {
      this.#hedge.cancel();
      this.#hedge = undefined;
      return;
    }
    for (const route of this.#relays.stranded((replica) => core.stateOf(replica))) {
      span?.child('hedge').end();
      this.#sendDirectly(route);
    }
  }

  #responded(route: RegionRoute, response: RelayResponse): void {
    const write = this.#write;
    const [hintTarget] = route.replicas;
    // If learners miss the record, anti-entropy delivers it during the membership change.
    if (hintTarget === undefined) return;
    if (response.kind === 'relayed') {
      for (const copy of response.replicas) {
        const { node, synced, outranked: isOutranked } = copy;
        write.responded(node, { kind: 'merged', changed: true, synced, isOutranked, state: stateIn(copy) });
      }
    } else if (response.reason === 'wrong-layout') {
      // The write is sent again under the newer map, so don't contact the other replicas under this one.
      this.#relays.bypassed(route);
      write.responded(hintTarget, response);
      return;
    }
    this.#relays.ended(route);
    this.advance();
    if (response.kind === 'relayed' || this.#direct?.includes(route) === true) return;
    if (hintable.has(response.reason)) write.missed(hintTarget);
    // The relay would reject a hint too, for example because its record is corrupt.
    else this.#sendDirectly(route);
  }

  #sendDirectly(route: RegionRoute): void {
    const { core, recordKey, bytes, sync, placed, span } = this.#write;
    const timeoutMs = this.#endsMs - this.#deps.env.clock.monotonicMs();
    this.#relays.bypassed(route);
    this.#direct = [...(this.#direct ?? []), route];
    for (const node of route.replicas) {
      if (core.stateOf(node) === 'held') continue;
      // Don't send the record after the timeout. If this process was paused for a long time, the record could
      // resurrect a key whose tombstone has been collected (ADR 16).
      if (timeoutMs <= 0) {
        this.#write.responded(node, { kind: 'failed', reason: 'timed-out' });
        continue;
      }
      // Use the data channel if this replica's response may still be needed to meet the level.
      peerReplicaOn(this.#deps.peers, node, this.#hedge !== undefined, span).merge(
        recordKey,
        bytes,
        { origin: 'write', sync, followsQuorum: this.#write.followsQuorum },
        timeoutMs,
        (response) => this.#write.responded(node, response),
        placed.mapVersion,
      );
    }
  }
}
