/**
 * A node: the parts that wiring.ts has connected, started and stopped in order. Nothing is decided here.
 *
 * Time, chance, disk and network can be passed in, so the simulator runs this same class.
 */

import { accessService } from '../api/admin/access-service.ts';
import { audited } from '../api/admin/audited-service.ts';
import { bucketService } from '../api/admin/bucket-service.ts';
import { clusterService } from '../api/admin/cluster-service.ts';
import { diagnosticService, type NodeSnapshot } from '../api/admin/diagnostic-service.ts';
import { operationService } from '../api/admin/operation-service.ts';
import { topologyService } from '../api/admin/topology-service.ts';
import type { Config } from '../config/config.ts';
import { plainPorts } from '../config/tls-config.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { hasTransferredAllData } from '../core/cluster-map/removal.ts';
import type { NodeId } from '../core/identity.ts';
import type { Timer } from '../env/env.ts';
import { descriptors } from '../gen/descriptors.ts';
import { type ClientServer, startServer } from '../grpc-server/server.ts';
import type { Service } from '../grpc-server/service.ts';
import { reasonText } from '../grpc-server/status.ts';
import { codeText } from '../grpc-server/status-code.ts';
import { type HttpPort, type Readiness, startHttp } from '../observe/http.ts';
import type { Metrics } from '../observe/metrics.ts';
import type { EngineError } from '../storage/engine.ts';
import { createFoundation } from './foundation.ts';
import { membershipAlarms } from './membership-alarms.ts';
import type { NodeOverrides, OpenClientPort } from './node-overrides.ts';
import { addressesOfNode, readDisk, readGauges, snapshotOf, viewOfNode } from './node-view.ts';
import { unreadyReason } from './readiness.ts';
import { wireExport } from './wiring/wire-export.ts';
import { type NodeParts, wireNode } from './wiring/wiring.ts';

/**
 * How far ahead of the wall clock the hybrid clock's mark is stored, and how often. A restart begins behind the mark, so no time
 * is given out twice.
 */
const highWaterAheadMicros = 5_000_000;
/**
 * If the hybrid clock runs ahead of the wall clock, the mark is stored this far ahead of the hybrid clock, which then grows by
 * one with each write.
 */
const highWaterStepMicros = 500_000;
const highWaterEveryMs = 1_500;

/** `Node.start` was told to give up while the node still waited for others. */
export class StartGivenUp extends Error {
  override readonly name = 'StartGivenUp';
}

/** One running node. */
export class Node {
  readonly config: Config;
  /** This node's coordinator, as the client-facing services use it. */
  readonly coordinator: Coordinator;
  readonly metrics: Metrics;
  readonly #parts: NodeParts;
  readonly #failed = Promise.withResolvers<EngineError>();
  readonly #removed = Promise.withResolvers<void>();
  #highWater: Timer | undefined;
  #server: ClientServer | undefined;
  #http: HttpPort | undefined;
  #stopped: Promise<void> | undefined;

  /** Use `Node.start`. */
  private constructor(config: Config, parts: NodeParts) {
    this.config = config;
    this.#parts = parts;
    this.coordinator = parts.coordinator;
    this.metrics = parts.metrics;
    parts.store.onFailure((error) => this.#failed.resolve(error));
    const { layout } = parts;
    layout.onChange((map, before) => {
      const { id } = layout.self;
      // Otherwise the store stops with an error (wire-peers.ts).
      if (!layout.isMember(id) && hasTransferredAllData(id, map, before)) this.#removed.resolve();
    });
  }

  /**
   * Opens the HTTP port, the store, the links to the peers, and at last the port for clients. Rejects with EngineError or
   * IdentityError (the data directory), or NetworkError (a port), with what to do; then nothing is left open. A node may have to
   * wait for others: when `givenUp` resolves meanwhile, the start rejects with StartGivenUp.
   */
  static async start(
    config: Config,
    overrides: NodeOverrides = {},
    givenUp?: Promise<unknown>,
  ): Promise<Node> {
    const foundation = await createFoundation(config, overrides);
    const { env, metrics, layout, security } = foundation;
    const endOfTick = (): Promise<void> => new Promise((resolve) => env.timers.endOfTick(resolve));
    let node: Node | undefined;
    const readiness = (): Readiness => {
      const reason = node === undefined ? 'the node opens its store' : node.unreadyReason;
      return reason === undefined ? { kind: 'ready' } : { kind: 'unready', reason };
    };
    metrics.ready.readWith(() => (readiness().kind === 'ready' ? 1 : 0));
    // Opened first, because reading a large store and waiting for other nodes take long. Supervisors would restart a node that
    // does not answer.
    const http = (overrides.openHttpPort ?? startHttp)(
      { metrics: { text: () => metrics.text(endOfTick) }, readiness, gate: security?.http },
      { host: config.listen.host, port: layout.self.httpPort },
    );
    // If the port is in use, this same node is probably running already. Then the store cannot be opened either, and its error
    // says so.
    http.catch(() => {});
    let parts: NodeParts;
    try {
      parts = await wireNode(config, overrides, foundation);
    } catch (error) {
      await http.then(
        (port) => port.close(),
        () => {},
      );
      security?.certificates.stop();
      foundation.access.jwt?.stop();
      throw error;
    }
    node = new Node(config, parts);
    try {
      node.#http = await http;
      await node.#join(givenUp);
      await node.#open(overrides.openClientPort ?? startServer);
    } catch (error) {
      await node.stop({ deadlineMs: 0 });
      throw error;
    }
    return node;
  }

  /** Resolves with the error when the disk has failed: nothing is acknowledged any more, and the process should exit. */
  get failed(): Promise<EngineError> {
    return this.#failed.promise;
  }

  /** Resolves when the cluster has removed this node: it holds nothing that the others lack, and the process may end. */
  get removed(): Promise<void> {
    return this.#removed.promise;
  }

  /** The ports in use. */
  get addresses(): { readonly client: number; readonly http: number } {
    return { client: this.#server?.port ?? 0, http: this.#http?.port ?? 0 };
  }

  /** Why this node cannot serve now, or `undefined`: its disk works, and a quorum of every key's replicas can be reached. */
  get unreadyReason(): string | undefined {
    if (this.#stopped !== undefined) return 'the node is shutting down';
    const { store, layout, peers } = this.#parts;
    if (this.#server === undefined) return 'the node waits for an answer of the other nodes';
    const placement = layout.placementFor(layout.replication);
    return unreadyReason({ store, placement, isUp: (node) => peers.isUp(node) });
  }

  /** What is under way in this node, and what needs attention: what the diagnostic service shows. */
  get snapshot(): NodeSnapshot {
    const snapshot = snapshotOf(this.#parts, this.config, this.#server, this.unreadyReason);
    return { ...snapshot, alarms: [...snapshot.alarms, ...membershipAlarms(this.#parts)] };
  }

  /** Drains: refuses new requests, finishes what is in flight within `deadlineMs`, then closes peers and store. */
  stop(options: { readonly deadlineMs: number }): Promise<void> {
    this.#stopped ??= this.#close(options.deadlineMs);
    return this.#stopped;
  }

  /** Greets the other nodes, and waits until they have accepted this node's store. */
  async #join(givenUp: Promise<unknown> | undefined): Promise<void> {
    const { peers, store } = this.#parts;
    await peers.start(this.#parts.peerCalls);
    // This comes before the mark is stored. A start that no peer has judged must not hide from the next start what the peers
    // know. A store that a peer has just refused does not wait for anybody.
    const failure = await Promise.race([
      peers.joined,
      this.#failed.promise,
      ...(givenUp === undefined ? [] : [givenUp.then(() => new StartGivenUp())]),
    ]);
    if (failure !== undefined) throw failure;
    // All peers that might know more of this store than its own data do have accepted it.
    if (peers.hasJoined) {
      await store.identity.forgetFormer();
      await store.identity.acceptLayout();
    }
  }

  async #open(openClientPort: OpenClientPort): Promise<void> {
    const { background, replay, trees, antiEntropy, tombstones, clock, store, env, log } = this.#parts;
    background.start();
    replay.start();
    trees.start();
    antiEntropy.start();
    tombstones.collection.start();
    this.#parts.reconfiguration.start();
    this.#parts.changePart.start();
    this.#parts.droppedBuckets.start();
    this.#parts.storeRebuild.start();
    this.#parts.storedBytes.start();
    // The mark lies ahead of the wall clock, which the hybrid clock follows. It must not simply lie ahead of the hybrid clock:
    // that clock begins at the mark, so the mark would gain on the wall clock with every restart.
    const saveHighWater = (): Promise<void> =>
      store.identity.saveHighWater(
        Math.max(
          env.clock.wallMicros() + highWaterAheadMicros,
          clock.last + highWaterStepMicros,
          // The mark also grows when the wall clock has gone back, because peers see by it that the store has moved on
          // (store-witness.ts).
          store.identity.highWaterMicros + 1,
        ),
      );
    await saveHighWater();
    this.#highWater = env.timers.every(highWaterEveryMs, () => {
      // A failure here is the store's, whose listeners stop the node.
      saveHighWater().catch((error: unknown) => log.error({ error }, 'the clock mark could not be stored'));
    });
    const { host, http2 } = this.config.listen;
    const { clientPort } = this.#parts.layout.self;
    const { timeouts, limits } = this.config;
    this.#server = await openClientPort(
      {
        env,
        admission: this.#parts.admission,
        services: this.#services(),
        descriptors,
        gate: this.#parts.security?.clients,
        access: this.#parts.access.control,
        reportIncident: this.#parts.reportIncident,
        refused: (method, code, reason) =>
          this.metrics.requestRejected(method, codeText(code), reasonText(reason)),
      },
      { ...timeouts, ...limits, host, http2, port: clientPort },
    );
    readGauges(this.metrics, this.#parts, this.#server);
    if (this.config.storage.engine !== 'memory') readDisk(this.metrics, this.config.storage.path);
    log.info(
      {
        ...this.addresses,
        replica: store.identity.replicaId.toString(16),
        engine: this.config.storage.engine,
      },
      `node ${this.config.node} serves clients on ${this.config.listen.host}:${this.addresses.client}`,
    );
    const plain = plainPorts(this.config);
    if (plain.length > 0) {
      log.warn(
        { ports: plain },
        'other machines may speak plain text with this node: whoever reaches these ports can read and change everything. ' +
          'Set up TLS, or close the ports to all but those who need them (docs/operating/security.md)',
      );
    }
  }

  #services(): readonly Service[] {
    const { env, coordinator, layout, keyValue } = this.#parts;
    const { buckets, hash64, placementFor } = layout;
    const { operations, antiEntropy, sampledStore, background } = this.#parts;
    const { config } = this;
    const topology = {
      clusterId: config.cluster.id,
      hash64,
      buckets,
      layout: () => layout,
      placementFor,
      viewOf: (node: NodeId) => viewOfNode(this.#parts, config, node),
      onViewChange: (listener: () => void) => this.#parts.peers.onViewChange(listener),
      timers: env.timers,
      addressesOf: (node: NodeId) => addressesOfNode(layout, node),
    };
    const services = [
      keyValue.service,
      this.#parts.watches,
      topologyService(topology, config.limits),
      diagnosticService(
        {
          self: config.node,
          env,
          coordination: coordinator,
          topology,
          snapshot: () => this.snapshot,
          sampledStore,
          hotSpots: this.#parts.hotSpots,
        },
        config.limits,
      ),
      bucketService(buckets),
      clusterService({
        administration: this.#parts.reconfiguration.administration,
        carried: { ...config.limits, ...config.peers },
        layout,
      }),
      accessService({
        clock: env.clock,
        administration: this.#parts.reconfiguration.administration,
        layout,
      }),
      operationService({
        self: config.node,
        env,
        operations,
        repair: { env, antiEntropy, throttle: background.throttle('comparison') },
        buckets,
        ownerClassOf: layout.ownerClassOf,
        deletions: {
          node: keyValue.node,
          operations: keyValue.operations,
          scans: this.#parts.scans,
          throttle: background.throttle('comparison'),
        },
      }),
      wireExport(this.#parts, config),
    ];
    return services.map((service) => audited(service, this.#parts.access.audit));
  }

  async #close(deadlineMs: number): Promise<void> {
    const { peers, background, replay, trees, antiEntropy, tombstones, operations, store, log } = this.#parts;
    this.#parts.reconfiguration.close();
    this.#parts.waitingNodes.close();
    this.#parts.leaders.close();
    const { changePart, droppedBuckets, storeRebuild } = this.#parts;
    const parted = Promise.all([changePart.stop(), droppedBuckets.stop(), storeRebuild.stop()]);
    // Stopped first, so that nobody waits for an operation whose end this node will not see.
    const operated = operations.stop();
    if (this.#server !== undefined) {
      const finished = await this.#server.drain(deadlineMs);
      if (!finished)
        log.warn({ deadlineMs }, 'requests were still in flight when the time to drain was over');
      await this.#server.close();
    }
    this.#highWater?.cancel();
    this.#parts.changeFeed.stop();
    background.stop();
    // Without their peers the hints under way are given up at once, so this does not wait long.
    const replayed = replay.stop();
    const compared = antiEntropy.stop();
    const collected = tombstones.collection.stop();
    const counted = this.#parts.storedBytes.stop();
    // Closed before the store. Otherwise the store could refuse a write that is still sent to a peer, and the next run would give
    // its dot to another write.
    await peers.stop();
    await Promise.all([replayed, compared, collected, counted, operated, parted]);
    await this.#http?.close();
    this.#parts.security?.certificates.stop();
    await trees.stop();
    await store.close();
    this.#parts.access.jwt?.stop();
    this.#parts.access.audit?.close();
  }
}
