/**
 * Starts and stops the components that wiring.ts builds. The clock, random source, disk and network are injectable, so the
 * simulator can run this same class.
 */

import type { NodeSnapshot } from '../admin/diagnostic-service.ts';
import { MemberRequests } from '../admin/member-requests.ts';
import type { Config } from '../config/config.ts';
import { requireAuthentication } from '../config/open-ports.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { hasTransferredAllData } from '../core/cluster-map/cluster-map.ts';
import { hostPort } from '../core/host-port.ts';
import { yieldToEventLoop } from '../env/async.ts';
import { descriptors } from '../gen/descriptors.ts';
import { type ClientServer, startServer } from '../grpc-server/server.ts';
import { reasonText } from '../grpc-server/status.ts';
import { codeText } from '../grpc-server/status-code.ts';
import { stuckMapReason } from '../key-value/stuck-map.ts';
import { type HttpPort, type Readiness, type ReadinessCheck, startHttp } from '../observe/http.ts';
import type { Metrics } from '../observe/metrics.ts';
import type { EngineError } from '../storage/engine.ts';
import { clientServices, identityOfNode } from './client-services.ts';
import { createFoundation } from './foundation.ts';
import { loadHttpApi, type NodeHttpApi } from './load-http-api.ts';
import { MemberHealthSource } from './member-health.ts';
import { doubtAlarms } from './node-alarms.ts';
import type { ClusterWait, NodeOverrides, OpenClientPort } from './node-overrides.ts';
import { readDisk, readGauges, snapshotOf, viewOfNode } from './node-view.ts';
import { bucketQuorumReason, unreadyReason } from './readiness.ts';
import { ServiceRunner, stopFoundation } from './service-runner.ts';
import { emptyStoreReason, unreliableStoreReason } from './store-health.ts';
import { SyncedCheck, unnoticedReason } from './synced-check.ts';
import { openWaitingPort } from './waiting-port.ts';
import { type NodeParts, wireNode } from './wiring.ts';

/** The caller canceled `Node.start` while the node was waiting for its peers. */
export class StartAbortedError extends Error {
  override readonly name = 'StartAbortedError';
}

export class Node {
  readonly config: Config;
  readonly coordinator: Coordinator;
  readonly metrics: Metrics;
  readonly #parts: NodeParts;
  readonly #failed = Promise.withResolvers<EngineError>();
  readonly #removed = Promise.withResolvers<void>();
  readonly #services: ServiceRunner;
  readonly #synced: SyncedCheck;
  readonly #health: MemberHealthSource;
  readonly #members: MemberRequests;
  #server: ClientServer | undefined;
  #http: HttpPort | undefined;
  #api: NodeHttpApi | undefined;
  #stopped: Promise<void> | undefined;

  /** Use `Node.start`. */
  private constructor(parts: NodeParts) {
    this.config = parts.config;
    this.#parts = parts;
    this.#services = new ServiceRunner(parts);
    this.#synced = new SyncedCheck(parts);
    this.#health = new MemberHealthSource(parts, () => this.snapshot);
    this.#members = new MemberRequests({
      ...parts,
      isFailed: (node) => viewOfNode(parts, node).state === 'failed',
    });
    this.coordinator = parts.coordinator;
    this.metrics = parts.metrics;
    parts.store.onFailure((error) => this.#failed.resolve(error));
    const { layout } = parts;
    layout.onChange((map, before) => {
      // Check on every map, because a request that was in flight can add a series after its bucket was deleted.
      parts.metrics.keepBuckets(layout.buckets);
      const { id } = layout.self;
      // Resolve only for a graceful removal. If the node is removed before it has transferred all its data,
      // membership/store-guard.ts stops the store with an error.
      if (!layout.isMember(id) && hasTransferredAllData(id, map, before)) this.#removed.resolve();
    });
  }

  /**
   * Opens the HTTP port, the store, the peer links and finally the client port. Rejects with EngineError or IdentityError if the
   * data directory is unusable, with NetworkError if a port can't be opened, and with StartAbortedError if `givenUp` resolves while
   * the node is waiting for its peers. Nothing is left open after a failure.
   */
  static async start(
    config: Config,
    overrides: NodeOverrides = {},
    givenUp?: Promise<unknown>,
  ): Promise<Node> {
    const foundation = await createFoundation(config, overrides);
    const { env, metrics, layout, security, slots } = foundation;
    const endOfTick = (): Promise<void> => yieldToEventLoop(env.timers);
    let node: Node | undefined;
    let startingReason = 'the node is opening its store';
    const readiness = (check?: ReadinessCheck): Readiness =>
      node?.readiness(check) ?? { kind: 'unready', reason: startingReason };
    metrics.ready.readWith(() => (readiness('strict').kind === 'ready' ? 1 : 0));
    const api = config.http.api
      ? await loadHttpApi(config, foundation, () => readiness('strict'), slots.apiConnectionsMax)
      : undefined;
    // Open this port first, because reading a large store and waiting for peers can be slow, and supervisors restart a node that
    // doesn't respond.
    const http = (overrides.openHttpPort ?? startHttp)(
      {
        metrics: { text: () => metrics.text(endOfTick) },
        readiness,
        gate: security?.http,
        api,
        slots: slots.http,
      },
      { ...config.listen, port: layout.self.httpPort },
    );
    const waiting = new AbortController();
    void givenUp?.then(() => waiting.abort(new StartAbortedError()));
    // Don't throw the error yet. If the port is in use, the node is probably already running, and opening the store fails with a
    // clearer error.
    http.catch((error: unknown) => waiting.abort(error));
    let waitingPort: Promise<ClientServer | undefined> | undefined;
    const closeWaitingPort = async (): Promise<void> => await (await waitingPort)?.close();
    const onWaiting = (reason: string): void => {
      startingReason = reason;
      if (overrides.openWaitingPort === undefined) return;
      waitingPort ??= openWaitingPort(
        foundation,
        overrides.openWaitingPort,
        clusterWait,
        () => startingReason,
      ).catch((error: unknown) => void waiting.abort(error));
    };
    const clusterWait: ClusterWait = { signal: waiting.signal, onWaiting };
    let parts: NodeParts;
    try {
      parts = await wireNode(config, { ...overrides, clusterWait }, foundation);
    } catch (error) {
      await closeWaitingPort();
      await http.then(
        (port) => port.close(),
        () => {},
      );
      await stopFoundation(foundation);
      throw error;
    }
    node = new Node(parts);
    startingReason = 'the node has entered its cluster, and is waiting for a response from its peers';
    node.#api = api;
    try {
      try {
        node.#http = await http;
        await node.#join(givenUp);
      } finally {
        await closeWaitingPort();
      }
      requireAuthentication(config, layout.map.access);
      await node.#open(overrides.openClientPort ?? startServer);
    } catch (error) {
      await node.stop({ deadlineMs: 0 });
      throw error;
    }
    return node;
  }

  /** Resolves with the error if the disk fails. The node then acknowledges no more writes, and the process should exit. */
  get failed(): Promise<EngineError> {
    return this.#failed.promise;
  }

  /** Resolves when the cluster has removed this node. All its data has been transferred, so the process may exit. */
  get removed(): Promise<void> {
    return this.#removed.promise;
  }

  /** The node's components. Simulated scenarios use them to set up states that no client can cause. */
  get parts(): NodeParts {
    return this.#parts;
  }

  get addresses(): { readonly client: number; readonly http: number } {
    return { client: this.#server?.port ?? 0, http: this.#http?.port ?? 0 };
  }

  /**
   * The response of `/readyz`. The strict check also waits until the peers use this process and rely on its store, because a rolling
   * restart then stops the next node, and the others need this one for their quorums.
   */
  readiness(check?: ReadinessCheck): Readiness {
    let reason = this.#unreadyReason(check === 'strict');
    if (check === 'strict') reason ??= this.#strictReason();
    if (reason !== undefined) return { kind: 'unready', reason };
    return check === 'synced' ? this.#synced.run() : { kind: 'ready' };
  }

  #strictReason(): string | undefined {
    const { store, layout, peers } = this.#parts;
    return (
      unreliableStoreReason(this.#parts) ??
      bucketQuorumReason({ store, layout, isUp: (node) => peers.isUp(node) }) ??
      doubtAlarms(this.#parts)[0]?.summary ??
      unnoticedReason(peers.pollUnnoticed())
    );
  }

  /** The reason that this node can't serve all keys, or `undefined` if it can. */
  get unreadyReason(): string | undefined {
    return this.#unreadyReason(true);
  }

  #unreadyReason(isStrict: boolean): string | undefined {
    if (this.#stopped !== undefined) return 'the node is shutting down';
    const { store, layout, peers } = this.#parts;
    if (this.#server === undefined)
      return peers.copies.addCause('the node is waiting for a response from its peers');
    const reason = unreadyReason({ store, layout, isUp: (node) => peers.isUp(node) }, isStrict);
    if (reason !== undefined) return peers.copies.addCause(reason);
    return stuckMapReason(layout, store.load) ?? emptyStoreReason(this.#parts);
  }

  /** The gauges and alarms that the diagnostic service shows. */
  get snapshot(): NodeSnapshot {
    return snapshotOf(this.#parts, this.#server, this.unreadyReason);
  }

  /** Rejects new requests, waits up to `deadlineMs` for those in flight, and then closes the peer links and the store. */
  stop(options: { readonly deadlineMs: number }): Promise<void> {
    this.#stopped ??= this.#close(options.deadlineMs);
    return this.#stopped;
  }

  /** Connects to the peers, waits until they have accepted this node's store, and fetches their cluster map if it is newer. */
  async #join(givenUp: Promise<unknown> | undefined): Promise<void> {
    const { peers, store, reconfiguration } = this.#parts;
    await peers.start({ ...this.#parts.peerCalls, ...this.#health.calls, ...this.#members.calls });
    // Let the peers check this store for a rollback before saving a new watermark, because the new watermark could hide the
    // rollback. The wait ends immediately if a peer rejects the store.
    const failure = await Promise.race([
      peers.joined,
      this.#failed.promise,
      ...(givenUp === undefined ? [] : [givenUp.then(() => new StartAbortedError())]),
    ]);
    if (failure !== undefined) throw failure;
    // Every peer that could have detected a rollback has accepted this store.
    if (peers.hasJoined) {
      await store.identity.forgetFormer();
      await store.identity.acceptLayout();
    }
    await reconfiguration.freshness.catchUp();
  }

  async #open(openClientPort: OpenClientPort): Promise<void> {
    const { store, log } = this.#parts;
    await this.#services.start();
    const { host, aliases, http2 } = this.config.listen;
    const { clientPort } = this.#parts.layout.self;
    const { timeouts, limits } = this.config;
    this.#server = await openClientPort(
      {
        ...this.#parts,
        services: clientServices(this.#parts, { health: this.#health, members: this.#members }, this),
        identity: identityOfNode(this.#parts, this.config.node),
        clusterUid: () => this.#parts.store.identity.foundingRecord?.clusterUid,
        isReady: () => this.readiness().kind === 'ready',
        descriptors,
        gate: this.#parts.security?.clients,
        slots: this.#parts.slots.client,
        access: this.#parts.access.control,
        rejected: (method, code, reason) =>
          this.metrics.requestRejected(method, codeText(code), reasonText(reason)),
      },
      { ...timeouts, ...limits, host, aliases, http2, port: clientPort },
    );
    if (this.#server.inProcess !== undefined) this.#api?.open(this.#server.inProcess);
    readGauges(this.metrics, this.#parts, this.#server);
    if (this.config.storage.engine !== 'memory') readDisk(this.metrics, this.config.storage.path);
    log.info(
      {
        ...this.addresses,
        replica: store.identity.replicaId.toString(16),
        engine: this.config.storage.engine,
      },
      `node ${this.config.node} serves clients on ${hostPort({ host, port: this.addresses.client })}`,
    );
    if (this.config.http.console) log.info({}, `the web console is on the HTTP port, ${this.addresses.http}`);
  }

  async #close(deadlineMs: number): Promise<void> {
    await this.#services.stop(() => this.#drain(deadlineMs));
    await this.#health.stop();
    await this.#http?.close();
    try {
      await this.#parts.store.close();
    } finally {
      await stopFoundation(this.#parts);
    }
  }

  async #drain(deadlineMs: number): Promise<void> {
    if (this.#server === undefined) return;
    this.#api?.startDraining();
    const finished = await this.#server.drain(deadlineMs);
    if (!finished)
      this.#parts.log.warn({ deadlineMs }, 'requests were still in flight when the drain timed out');
    await (this.#api === undefined
      ? this.#server.close()
      : Promise.all([this.#server.close(), this.#api.flush()]));
  }
}
