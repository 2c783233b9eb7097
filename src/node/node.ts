/**
 * A node: the parts that wiring.ts has connected, started and stopped in order. Nothing is decided here.
 *
 * Time, chance, disk and network can be passed in, so the simulator runs this same class.
 */

import type { NodeSnapshot } from '../api/admin/diagnostic-service.ts';
import type { Config } from '../config/config.ts';
import { plainPorts } from '../config/tls-config.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { hasTransferredAllData } from '../core/cluster-map/removal.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { yieldToEventLoop } from '../env/async.ts';
import { descriptors } from '../gen/descriptors.ts';
import { type ClientServer, startServer } from '../grpc-server/server.ts';
import { reasonText } from '../grpc-server/status.ts';
import { codeText } from '../grpc-server/status-code.ts';
import { type HttpPort, type Readiness, startHttp } from '../observe/http.ts';
import type { Metrics } from '../observe/metrics.ts';
import type { EngineError } from '../storage/engine.ts';
import { createFoundation } from './foundation.ts';
import { membershipAlarms } from './membership-alarms.ts';
import type { NodeOverrides, OpenClientPort } from './node-overrides.ts';
import { readDisk, readGauges, snapshotOf } from './node-view.ts';
import { unreadyReason } from './readiness.ts';
import { ServiceRunner } from './service-runner.ts';
import { wireServices } from './wiring/wire-services.ts';
import { type NodeParts, wireNode } from './wiring/wiring.ts';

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
  readonly #services: ServiceRunner;
  #server: ClientServer | undefined;
  #http: HttpPort | undefined;
  #stopped: Promise<void> | undefined;

  /** Use `Node.start`. */
  private constructor(config: Config, parts: NodeParts) {
    this.config = config;
    this.#parts = parts;
    this.#services = new ServiceRunner(parts);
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
    const endOfTick = (): Promise<void> => yieldToEventLoop(env.timers);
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
    const placement = layout.placementFor(stableOwnerClass(layout.replication));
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
    const { store, env, log } = this.#parts;
    await this.#services.start();
    const { host, http2 } = this.config.listen;
    const { clientPort } = this.#parts.layout.self;
    const { timeouts, limits } = this.config;
    this.#server = await openClientPort(
      {
        env,
        admission: this.#parts.admission,
        services: wireServices(this.#parts, this.config, () => this.snapshot),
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

  async #close(deadlineMs: number): Promise<void> {
    const { security, store, access } = this.#parts;
    await this.#services.stop(() => this.#drain(deadlineMs));
    await this.#http?.close();
    security?.certificates.stop();
    await store.close();
    access.jwt?.stop();
    access.audit?.close();
  }

  async #drain(deadlineMs: number): Promise<void> {
    if (this.#server === undefined) return;
    const finished = await this.#server.drain(deadlineMs);
    if (!finished)
      this.#parts.log.warn({ deadlineMs }, 'requests were still in flight when the drain timed out');
    await this.#server.close();
  }
}
