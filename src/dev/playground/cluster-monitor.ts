/**
 * Turns what the nodes report into timeline events. Changes in liveness come from the log, because a suspicion can be too brief for
 * a poll to see. Counters come from `GetClusterHealth`, which is called only while a page is asking for the state.
 */

import { DiagnosticServiceDefinition, type MemberHealth } from '../../gen/kindred/v1/diagnostic.ts';
import { NodeState } from '../../gen/kindred/v1/topology.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import type { SessionContext } from '../session-context.ts';
import type { Conflicts } from './conflicts.ts';
import type { MapFollower } from './map-follower.ts';
import type { NodeClients } from './node-clients.ts';
import type { PeerState, PlaygroundNode } from './playground-state.ts';
import type { RegionLags } from './region-lags.ts';

const pollMsMin = 400;

interface MonitorParts extends SessionContext {
  readonly lags: RegionLags;
  readonly clients: NodeClients;
  readonly conflicts: Conflicts;
  readonly map: MapFollower;
}

/** What one process has reported. */
interface Reported {
  readonly processId: number | undefined;
  readonly peers: Map<string, PeerState>;
  /** When the log last changed `peers`. */
  loggedMs: number;
  sample?: MemberHealth;
}

export class ClusterMonitor {
  /** The reason that the latest poll failed. It isn't set if the poll failed only because a node is down. */
  problem: string | undefined;
  readonly #parts: MonitorParts;
  /** Whether the log level includes all changes in liveness. If it doesn't, the monitor detects those changes by polling. */
  readonly #logsLiveness: boolean;
  readonly #reported = new Map<string, Reported>();
  /** The nodes that have a poll in flight. */
  readonly #polling = new Set<string>();
  #polledMs = Number.NEGATIVE_INFINITY;
  #isCheckingConflicts = false;

  constructor(parts: MonitorParts) {
    this.#parts = parts;
    this.#logsLiveness = ['info', 'debug', 'trace'].includes(parts.config.log.level);
  }

  get nodes(): PlaygroundNode[] {
    const { cluster, cuts, regions, map } = this.#parts;
    const ids = [...cluster.ids, ...map.external.map(({ id }) => id)];
    const own = cluster.ids.map((id): PlaygroundNode => {
      const process = cluster.state(id);
      const node = {
        id,
        process,
        isExternal: false,
        hasSlowDisk: cluster.hasSlowDisk(id),
        region: regions.of(id),
        cutFrom: cluster.ids.filter((other) => cuts.isCut(id, other)),
      };
      if (process === 'stopped' || process === 'paused') return { ...node, peers: [] };
      const { peers, sample } = this.#reportedBy(id);
      const known = [...peers].filter(([peer]) => ids.includes(peer));
      return {
        ...node,
        peers: known.map(([peer, state]) => ({ id: peer, state, hints: hintsFor(peer, sample) })),
      };
    });
    const external = map.external.map(({ id, region }): PlaygroundNode => {
      const isUp = own.some(({ peers }) => peers.some((peer) => peer.id === id && peer.state === 'up'));
      const process = isUp ? 'ready' : 'stopped';
      return { id, process, isExternal: true, hasSlowDisk: false, region, cutFrom: [], peers: [] };
    });
    return [...own, ...external];
  }

  /** Reads a line of a node's log. `membership/liveness/liveness-log.ts` writes the lines that matter. */
  line(id: string, line: string): void {
    if (!this.#logsLiveness) return;
    const [, peer, state] = /"msg":"([\w.-]+) is (up|suspect|failed): /.exec(line) ?? [];
    if (peer === undefined || (state !== 'up' && this.#parts.map.isArriving(peer))) return;
    const reported = this.#reportedBy(id);
    reported.loggedMs = performance.now();
    reported.peers.set(peer, state as PeerState);
    const { cluster, timeline } = this.#parts;
    // Don't report that a peer is up while the cluster or this node is starting, because that is expected.
    const isExpected = state === 'up' && (timeline.events.length === 0 || cluster.state(id) === 'starting');
    if (!isExpected) timeline.peerChanged(id, peer, state as PeerState);
  }

  /** Polls one node on each side of the network. It doesn't wait, because a poll can take seconds when a node hangs. */
  poll(): void {
    const nowMs = performance.now();
    if (nowMs - this.#polledMs < pollMsMin) return;
    this.#polledMs = nowMs;
    const sides = this.#parts.cuts.servingSides;
    for (const side of sides) {
      const [node] = side;
      if (node === undefined || this.#polling.has(node)) continue;
      this.#polling.add(node);
      this.#watch(this.#pollThrough(node).finally(() => this.#polling.delete(node)));
    }
    const reader = sides[0]?.[0];
    if (reader === undefined || this.#isCheckingConflicts) return;
    this.#isCheckingConflicts = true;
    this.#watch(
      this.#parts.conflicts.check(reader).finally(() => {
        this.#isCheckingConflicts = false;
      }),
    );
  }

  #watch(call: Promise<void>): void {
    call.catch((error: Error) => {
      // Ignore outages. They are expected in the Playground, and the page already shows which nodes are down.
      const isOutage =
        error instanceof CallFailure &&
        ['UNAVAILABLE', 'DEADLINE_EXCEEDED', 'CANCELLED'].includes(error.code);
      if (!isOutage) this.problem = error.message;
    });
  }

  async #pollThrough(node: string): Promise<void> {
    const { cluster, clients } = this.#parts;
    const askedMs = performance.now();
    const asked = new Map(cluster.ids.map((id) => [id, this.#reportedBy(id)]));
    const [{ members }] = await Promise.all([
      clients.at(node, 'read', ({ call }) =>
        call(DiagnosticServiceDefinition, 'getClusterHealth', { nodeIds: [] }),
      ),
      this.#parts.map.poll(node),
    ]);
    this.problem = undefined;
    for (const sample of members) {
      const reported = asked.get(sample.nodeId);
      if (reported === undefined || sample.error !== undefined) continue;
      // Polls through two nodes can finish out of order.
      if (reported.sample !== undefined && uptimeOf(sample) < uptimeOf(reported.sample)) continue;
      if (reported.loggedMs < askedMs) this.#readPeers(reported, sample);
      this.#readCounters(reported.sample, sample);
      reported.sample = sample;
      if (sample.regionStatus !== undefined)
        this.#parts.lags.record(sample.nodeId, sample.regionStatus, askedMs);
    }
  }

  #readPeers({ peers }: Reported, sample: MemberHealth): void {
    for (const { nodeId: peer, state: wireState } of sample.peers) {
      const state = peerStates.get(wireState) ?? 'failed';
      if (state !== 'up' && this.#parts.map.isArriving(peer)) continue;
      if (!this.#logsLiveness && (peers.get(peer) ?? state) !== state)
        this.#parts.timeline.peerChanged(sample.nodeId, peer, state);
      peers.set(peer, state);
    }
  }

  /** `before` is undefined for the first sample of a process, whose counters started at 0. */
  #readCounters(before: MemberHealth | undefined, sample: MemberHealth): void {
    const { timeline } = this.#parts;
    const growth = (name: keyof NonNullable<MemberHealth['counters']>): number =>
      Number(sample.counters?.[name] ?? 0) - Number(before?.counters?.[name] ?? 0);
    for (const { nodeId: peer, hintsStored, hintsReplayed } of sample.peers) {
      const earlier = before?.peers.find(({ nodeId }) => nodeId === peer);
      timeline.counted('hints', sample.nodeId, Number(hintsStored) - Number(earlier?.hintsStored ?? 0), peer);
      timeline.counted(
        'handoff',
        sample.nodeId,
        Number(hintsReplayed) - Number(earlier?.hintsReplayed ?? 0),
        peer,
      );
    }
    timeline.counted('read-repair', sample.nodeId, growth('readRepairs'));
    timeline.counted('anti-entropy', sample.nodeId, growth('antiEntropyRepairs'));
  }

  #reportedBy(id: string): Reported {
    const processId = this.#parts.cluster.processId(id);
    let reported = this.#reported.get(id);
    if (reported === undefined || reported.processId !== processId) {
      reported = { processId, peers: new Map(), loggedMs: 0 };
      this.#reported.set(id, reported);
    }
    return reported;
  }
}

const peerStates: ReadonlyMap<NodeState, PeerState> = new Map([
  [NodeState.NODE_STATE_UP, 'up'],
  [NodeState.NODE_STATE_SUSPECT, 'suspect'],
]);

function hintsFor(peer: string, sample: MemberHealth | undefined): number {
  return Number(sample?.peers.find(({ nodeId }) => nodeId === peer)?.hints ?? 0);
}

function uptimeOf({ uptime }: MemberHealth): number {
  return Number(uptime?.seconds ?? 0) + (uptime?.nanos ?? 0) / 1e9;
}
