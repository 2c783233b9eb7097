/**
 * Finds the nodes that are up but slow, including this one. The failure detector takes seconds and never notices a slow disk, so
 * requests use these measurements to choose replicas. Peers in other regions are never considered slow.
 */

import type { NodeId } from '../core/identity.ts';
import { RenewedSet } from '../core/renewed-map.ts';
import {
  type DiskLoad,
  hungMs,
  type SlowCause,
  type Slowness,
  SlowPeriod,
  slowDiskMs,
  slowerFactor,
  stalledPeerMs,
} from '../core/slowness.ts';
import type { Clock } from '../env/env.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';

interface PeerLinks {
  readonly data: PeerLink;
  readonly background: PeerLink;
}

export interface SlowNodesDependencies {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly disk: DiskLoad;
  readonly links: ReadonlyMap<NodeId, PeerLinks>;
  readonly isRemote: (node: NodeId) => boolean;
  /** Called when `causeOf` has changed for some node. */
  readonly onChange: () => void;
}

/** The default of `failure_detector.acceptable_pause_ms`. A longer pause raises the limits in proportion. */
const usualPauseMs = 2_000;
/** If two samples are further apart than this, this process was stalled, and its sockets may hold unread responses. */
const sampleGapMsMax = 200;
/** A peer is reported if its probes keep taking this long. */
const slowProbeMs = 50;

export class SlowNodes implements Slowness {
  readonly #deps: SlowNodesDependencies;
  readonly #tolerance: number;
  readonly #own = new SlowPeriod();
  readonly #periods = new WeakMap<PeerLinks, SlowPeriod>();
  readonly #waiters = new RenewedSet<{ readonly node: NodeId; readonly onStalled: () => void }>();
  /** The peers that were stalled at the last sample. */
  readonly #stalled = new WeakSet<PeerLinks>();
  /** The peers that have recent calls or were recently slow. Sampling all others would waste CPU time in a large cluster. */
  readonly #active = new Set<NodeId>();
  #sampledMs = 0;
  #wasPaused = false;

  constructor(dependencies: SlowNodesDependencies, acceptablePauseMs: number) {
    this.#deps = dependencies;
    this.#tolerance = Math.max(1, acceptablePauseMs / usualPauseMs);
  }

  /** The local disk's delay as peers should see it. Shorter delays than a slow disk's are included, so that peers can compare. */
  get reportedDelayMs(): number {
    const { delayMs } = this.#deps.disk;
    return delayMs * slowerFactor < slowDiskMs * this.#tolerance ? 0 : Math.min(Math.round(delayMs), 2 ** 31);
  }

  /**
   * Returns the time to add to a node's usual latency when replicas are ranked, or 0 for a healthy node. The local disk's delay is
   * discounted, so that this node prefers itself unless another replica is much faster.
   */
  penaltyMs(node: NodeId): number {
    const { self, disk, clock, links, isRemote } = this.#deps;
    if (node === self) {
      const { delayMs } = disk;
      return this.#isSlowDisk(delayMs) ? delayMs / slowerFactor : 0;
    }
    const link = links.get(node)?.data;
    if (link === undefined || isRemote(node)) return 0;
    const nowMs = clock.monotonicMs();
    if (link.pace.hasUnanswered) probeIfQuiet(link, nowMs, false);
    return link.pace.stalledMs(nowMs) + link.pace.diskDelayMs(nowMs);
  }

  /** Returns true if the peer is connected but has stopped responding. */
  isStalled(node: NodeId): boolean {
    const links = this.#deps.links.get(node);
    return links !== undefined && this.#stalled.has(links) && links.data.pace.hasUnanswered;
  }

  /** Returns true if a node, which may be this one, has been frozen or unable to commit for seconds. */
  isHung(node: NodeId): boolean {
    const { self, disk, clock, links } = this.#deps;
    // After a pause of this process, every wait looks long.
    if (clock.monotonicMs() - this.#sampledMs > sampleGapMsMax || this.#wasPaused) return false;
    const pace = links.get(node)?.data.pace;
    const peerMs = (pace?.stalledMs(this.#sampledMs) ?? 0) + (pace?.diskDelayMs(this.#sampledMs) ?? 0);
    return (node === self ? disk.delayMs : peerMs) >= hungMs * this.#tolerance;
  }

  /** Calls `onStalled` at every sample while the peer is stalled, until the returned function is called. */
  watch(node: NodeId, onStalled: () => void): () => void {
    const waiter = { node, onStalled };
    this.#waiters.add(waiter);
    return () => this.#waiters.delete(waiter);
  }

  /** Returns why a node has been slow for several seconds, or `undefined` if it hasn't. */
  causeOf(node: NodeId): SlowCause | undefined {
    const links = this.#deps.links.get(node);
    return (node === this.#deps.self ? this.#own : links && this.#periods.get(links))?.cause;
  }

  /** Must be called when an idle link to the peer gets a call. */
  called(node: NodeId): void {
    this.#active.add(node);
  }

  /** Must be called every 100 ms. */
  sample(nowMs: number): void {
    const { disk, links, isRemote, onChange } = this.#deps;
    this.#wasPaused = nowMs - this.#sampledMs > sampleGapMsMax;
    this.#sampledMs = nowMs;
    if (this.#wasPaused) return;
    const awaited = new Set<NodeId>();
    for (const { node } of this.#waiters) awaited.add(node);
    let hasChanged = this.#own.observe(this.#isSlowDisk(disk.delayMs) ? 'disk' : undefined, nowMs);
    for (const node of this.#active) {
      const peer = isRemote(node) ? undefined : links.get(node);
      if (peer !== undefined && this.#samplePeer(peer, awaited.has(node), nowMs)) hasChanged = true;
      if (peer === undefined || this.#isAtRest(peer, nowMs)) this.#active.delete(node);
    }
    for (const { node, onStalled } of this.#waiters) if (this.isStalled(node)) onStalled();
    if (hasChanged) onChange();
  }

  /** Returns true if the peer's reported cause has changed. */
  #samplePeer(peer: PeerLinks, isAwaited: boolean, nowMs: number): boolean {
    const { data, background } = peer;
    const hasSlowDisk = this.#isSlowDisk(data.pace.diskDelayMs(nowMs));
    const isExpected = hasSlowDisk || background.callsInFlight > 0;
    if (isAwaited || isExpected || data.pace.hasRecentCall(nowMs)) probeIfQuiet(data, nowMs, isExpected);

    if (data.pace.stalledMs(nowMs) < stalledPeerMs * this.#tolerance) this.#stalled.delete(peer);
    else if (!this.#stalled.has(peer)) {
      this.#stalled.add(peer);
      // A scan reads the page from another replica. If it needs this one, it asks again and then waits.
      background.timeOut('scanPartition');
      background.timeOut('scanKeys');
    }

    const isUnresponsive = data.pace.takeSlowestProbeMs(nowMs) >= slowProbeMs * this.#tolerance;
    const period = this.#periods.get(peer) ?? new SlowPeriod();
    this.#periods.set(peer, period);
    return period.observe(hasSlowDisk ? 'disk' : isUnresponsive ? 'unresponsive' : undefined, nowMs);
  }

  /** Returns true if further samples would find nothing until the next call. */
  #isAtRest(peer: PeerLinks, nowMs: number): boolean {
    const { data, background } = peer;
    if (data.callsInFlight + background.callsInFlight > 0 || data.pace.hasRecentCall(nowMs)) return false;
    return this.#periods.get(peer)?.isOver(nowMs) === true;
  }

  #isSlowDisk(delayMs: number): boolean {
    return delayMs >= slowDiskMs * this.#tolerance;
  }
}

function probeIfQuiet(link: PeerLink, nowMs: number, isExpected: boolean): void {
  if (link.connected && link.pace.startProbe(nowMs, isExpected)) link.probe();
}
