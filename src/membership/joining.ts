/**
 * Tracks whether a starting node has joined. Normally, a node has joined once its peers have responded. If its store needs
 * approval, the node must wait for that approval instead.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { NodeId } from '../core/identity.ts';
import type { Timer } from '../env/env.ts';
import { type PeerRegions, regionRoundTripMsMax } from './core/peer-regions.ts';

export interface JoiningDependencies extends Pick<NodeContext, 'env' | 'log'> {
  /** The nodes that must approve this node's store before this node serves requests. Usually empty. Approval has no timeout. */
  readonly approvers: ReadonlySet<NodeId>;
  /** Describes the condition for approval. Completes the log message "this node will not serve requests until n1, n2 ...". */
  readonly assessment: string;
}

/** How often a node logs that it is waiting for approval. */
const approvalLogIntervalMs = 60_000;

/**
 * How long a starting node waits for its peers, in heartbeat intervals. The wait is long enough for a
 * handshake, but short enough to keep startup fast.
 */
const joinIntervals = 2;
/** The round trips of a first handshake: TCP, TLS, HTTP/2 and the handshake itself. */
const handshakeRoundTrips = 4;

/**
 * Returns how long a starting node waits for the peers that it monitors. Remote peers get more time, because
 * they may be the only ones that can detect a rollback of the node's store. The wait is still bounded, so
 * that a node can start while its region is cut off.
 */
export function joinWaitMs(
  { watched, regions }: { readonly watched: ReadonlySet<string>; readonly regions: PeerRegions },
  heartbeatMs: number,
): number {
  const hasRemotePeers = [...watched].some((node) => regions.isRemote(node));
  return joinIntervals * heartbeatMs + (hasRemotePeers ? handshakeRoundTrips * regionRoundTripMsMax : 0);
}

export class Joining {
  readonly #deps: JoiningDependencies;
  readonly #joined = Promise.withResolvers<void>();
  /** The peers that haven't responded yet. Empty once the node has joined. */
  readonly #awaited = new Set<string>();
  #timer: Timer | undefined;
  #stopped = false;

  constructor(dependencies: JoiningDependencies) {
    this.#deps = dependencies;
  }

  /** Starts waiting for approval from `approvers`. If no approval is needed, waits up to `waitMs` for `peers` to respond. */
  begin(peers: Iterable<string>, waitMs: number): void {
    const { env, log, approvers, assessment } = this.#deps;
    for (const node of approvers.size > 0 ? approvers : peers) this.#awaited.add(node);
    if (approvers.size > 0) {
      const notify = (): void =>
        log.warn(
          { waitingFor: [...this.#awaited] },
          `this node will not serve requests until ${[...this.#awaited].join(', ')} ${assessment}`,
        );
      notify();
      this.#timer = env.timers.every(approvalLogIntervalMs, notify);
    } else this.#timer = env.timers.after(waitMs, () => this.#join());
    if (this.#awaited.size === 0) this.#join();
  }

  /** Resolves when the node has joined or stopped. */
  get joined(): Promise<void> {
    return this.#joined.promise;
  }

  get hasJoined(): boolean {
    return !this.#stopped && this.#timer !== undefined && this.#awaited.size === 0;
  }

  /** True if this node's store required approval at startup, whether or not it has been approved since. */
  get isChecked(): boolean {
    return this.#deps.approvers.size > 0;
  }

  /** Records a peer's first response. If the store needs approval, call this only when the peer has accepted the store. */
  answered(node: NodeId): void {
    if (this.#awaited.delete(node) && this.#awaited.size === 0) this.#join();
  }

  /**
   * Stops waiting for a node that has left the cluster. If that node's approval was required, the members in
   * `notAccepted` must approve the store instead.
   */
  left(node: NodeId, notAccepted: readonly NodeId[]): void {
    if (!this.#awaited.has(node)) return;
    if (this.isChecked) for (const other of notAccepted) this.#awaited.add(other);
    this.answered(node);
  }

  stop(): void {
    this.#stopped = true;
    this.#join();
  }

  #join(): void {
    this.#awaited.clear();
    this.#timer?.cancel();
    this.#joined.resolve();
  }
}
