/** Sends requests from a leader or a reader to an acceptor, which may be this node or a peer. */

import type { NodeContext } from '../context/node-context.ts';
import { keyRecoveryAdvice } from '../core/cluster-map/recovery-advice.ts';
import type { NodeId } from '../core/identity.ts';
import { SharedWait } from '../core/shared-wait.ts';
import type { Peers } from '../membership/peers.ts';
import { type Span, traceDiskWrite } from '../observe/tracing/span.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import { tracedLink } from '../peer-link/traced-calls.ts';
import type {
  AcceptorReply,
  AskedAcceptor,
  AskedResponse,
  OwnRecords,
} from '../replica/core/acceptor-query.ts';
import type { Queued } from '../replica/core/write-outcome.ts';
import { EngineError } from '../storage/engine.ts';
import { BatchingLink } from './acceptor-batches.ts';
import { askPeer } from './peer-acceptor.ts';

type Respond = (response: AskedResponse) => void;

const wrongLayout: AskedResponse = { kind: 'wrong-layout' };
const lost: AskedResponse = { kind: 'unanswered' };

/** A node that has missed this many heartbeats is not treated as a leader. */
const heartbeatsMissed = 2.5;

export interface AcceptorClientDependencies extends Pick<NodeContext, 'self' | 'layout'> {
  readonly peers: Peers;
  readonly records: OwnRecords;
  /** The replica ID of this node's store. */
  readonly store: number;
  readonly heartbeatMs: number;
}

export class AcceptorClient {
  readonly #deps: AcceptorClientDependencies;
  readonly #storing = new SharedWait<{ readonly done: Respond; readonly response: AskedResponse }>(
    ({ done, response }, error) => done(error === undefined ? response : lost),
  );
  /** The link to each store, while `inBatches` runs. */
  #batches: Map<number, BatchingLink> | undefined;

  constructor(dependencies: AcceptorClientDependencies) {
    this.#deps = dependencies;
  }

  /** Returns true if a node's last heartbeat is recent enough to keep treating it as a leader. This is stricter than `isUp`. */
  isResponding(node: NodeId): boolean {
    const { peers, heartbeatMs } = this.#deps;
    return peers.isUp(node) && (peers.heartbeatAgoMs(node) ?? 0) < heartbeatsMissed * heartbeatMs;
  }

  /** Returns the replica ID of a node's current store, or `undefined` if the node is not connected. */
  storeOf(node: NodeId): number | undefined {
    const { self, store, peers } = this.#deps;
    return node === self ? store : peers.link(node).peer?.replicaId;
  }

  /** Returns advice for the operator if these replicas can't regain a majority automatically. */
  recoveryAdvice(replicas: readonly NodeId[]): string | undefined {
    return keyRecoveryAdvice(this.#deps.layout.map, replicas, (node) => this.storeOf(node));
  }

  /**
   * Calls `done` exactly once, possibly synchronously. The timeout applies only to peers. `mapVersion` is the version of the map that
   * lists the node as a replica.
   */
  ask(
    node: NodeId,
    asked: AskedAcceptor,
    timeoutMs: number,
    done: Respond,
    mapVersion: number,
    span?: Span,
  ): void {
    if (node === this.#deps.self) this.#askSelf(asked, done, mapVersion, span);
    else
      askPeer(
        tracedLink(this.#linkFor(node, asked, mapVersion), node, span),
        asked,
        timeoutMs,
        done,
        mapVersion,
      );
  }

  /** Runs the tasks, and combines their writes into as few calls as possible. */
  inBatches(tasks: readonly (() => void)[]): void {
    const batches = new Map<number, BatchingLink>();
    this.#batches = batches;
    for (const task of tasks) task();
    this.#batches = undefined;
    for (const link of batches.values()) link.flush();
  }

  #linkFor(node: NodeId, { store, query }: AskedAcceptor, mapVersion: number): Pick<PeerLink, 'call'> {
    const { peers } = this.#deps;
    // In a batch, a read would have to wait for the fsync.
    if (this.#batches === undefined || query.kind === 'show') return peers.link(node);
    let link = this.#batches.get(store);
    if (link === undefined) {
      link = new BatchingLink(peers.link(node), mapVersion);
      this.#batches.set(store, link);
    }
    return link;
  }

  #askSelf(
    { key, store, query }: AskedAcceptor,
    done: Respond,
    mapVersion: number,
    span: Span | undefined,
  ): void {
    const { records, layout } = this.#deps;
    if (mapVersion !== layout.serving || store !== this.#deps.store) {
      done(mapVersion === layout.serving ? { kind: 'other-store' } : wrongLayout);
      return;
    }
    let queued: Queued<AcceptorReply>;
    try {
      queued = query.kind === 'promise' ? records.promise(key, query) : records.response(key, query);
    } catch (error) {
      // A disk failure needs no handling here, because the store's failure listeners shut down the node.
      if (!(error instanceof EngineError)) throw error;
      done(lost);
      return;
    }
    if (span !== undefined) traceDiskWrite(span, queued.stored, true);
    if (queued.stored === undefined) done(queued.outcome);
    else this.#storing.add(queued.stored, { done, response: queued.outcome });
  }
}
