import type { BackgroundService } from '../env/background-service.ts';
import { WatermarkWriter } from '../storage/watermark-writer.ts';
import type { Foundation } from './foundation.ts';
import type { NodeParts } from './wiring.ts';

/** Starts a node's background services, and stops them in an order that keeps the node's data safe. */
export class ServiceRunner {
  readonly #parts: NodeParts;
  readonly #watermark: WatermarkWriter;
  /** The services that keep running while the client port drains, because requests in flight may need them. */
  readonly #dataServices: readonly BackgroundService[];
  /** The services that stop before the drain, so that clients don't wait for work that this node won't finish. */
  readonly #controlServices: readonly BackgroundService[];

  constructor(parts: NodeParts) {
    this.#parts = parts;
    this.#watermark = new WatermarkWriter({ ...parts, identity: parts.store.identity });
    this.#dataServices = [
      this.#watermark,
      parts.claimKeeper,
      parts.attemptRecovery,
      parts.changeFeed,
      parts.background,
      parts.replay,
      parts.antiEntropy,
      parts.collection,
      parts.expirySweep,
      parts.storedBytes,
      parts.cacheSizer,
      parts.cacheWarmer,
      parts.reclaimer,
      parts.indexMaintenance,
      parts.lockQueues,
    ];
    this.#controlServices = [
      parts.reconfiguration,
      parts.waitingNodes,
      parts.uidUpgrade,
      parts.leaders,
      parts.blocked,
      parts.quotaSweep,
      parts.changePart,
      parts.droppedBuckets,
      parts.storeRebuild,
      parts.storeSync,
      parts.strandedWrites,
      parts.barrierSteps,
      { stop: () => parts.operations.stop() },
    ];
  }

  /** Resolves when the node may serve clients. Rejects with EngineError. */
  async start(): Promise<void> {
    this.#parts.trees.start();
    for (const service of [...this.#dataServices, ...this.#controlServices]) service.start?.();
    await this.#watermark.save();
  }

  /**
   * Stops the services, and calls `drain` to finish in-flight client requests. Once this resolves, it's safe to close the store.
   */
  async stop(drain: () => Promise<void>): Promise<void> {
    const stopping = this.#controlServices.map((service) => service.stop());
    await drain();
    this.#parts.claims.flush();
    stopping.push(...this.#dataServices.map((service) => service.stop()));
    // Closing the peer links aborts any calls that the services still have in flight. The links must also be closed before the
    // store. Otherwise, a write could reach a peer even though the closed store rejects it, and this node would reuse that write's
    // dot after a restart.
    await this.#parts.peers.stop();
    await Promise.all(stopping);
    this.#parts.claimKeeper.save();
    // The trees are saved last, after every service that can change a record has stopped.
    await this.#parts.trees.stop();
  }
}

/** Stops the services that start before the store opens. Call this after closing the ports, because the ports use them. */
export async function stopFoundation({ security, access }: Foundation): Promise<void> {
  const services: (BackgroundService | undefined)[] = [security?.certificates, access.jwt, access.audit];
  await Promise.all(services.map((service) => service?.stop()));
}
