/**
 * Kills single nodes and measures how long the keys that they coordinated are unwritable at QUORUM, for clients that fail over
 * immediately.
 */

import { atMost, type Figure, speedTarget } from '../campaign/campaign.ts';
import { AvailabilityProbe } from '../support/clusters/availability-probe.ts';
import type { RealCluster, RealNode } from '../support/clusters/real-cluster.ts';

interface Kill {
  readonly node: RealNode;
  readonly atMs: number;
  /** True if all other nodes were serving, so any unavailability is due to this kill. */
  readonly alone: boolean;
}

/** The deadline for a killed node's keys to be writable at QUORUM through the other nodes. */
const writtenAgainWithinMs = 2_000;
/** How long to look for write gaps after a kill. */
const lookedAtMs = 10_000;

export class Kills {
  /** One measurement for each kill while all other nodes were serving. */
  readonly figures: Figure[] = [];
  readonly #cluster: RealCluster;
  readonly #say: (line: string) => void;
  readonly #probe: AvailabilityProbe;
  readonly #kills: Kill[] = [];

  constructor(cluster: RealCluster, say: (line: string) => void) {
    this.#cluster = cluster;
    this.#say = say;
    this.#probe = new AvailabilityProbe(cluster.nodes);
  }

  async startRound(): Promise<void> {
    await this.#probe.start();
  }

  /** Kills the node and waits for its process to exit. */
  async kill(node: RealNode): Promise<void> {
    this.#say(`kill -9 of ${node.id}`);
    const alone = (await Promise.all(this.#cluster.others(node).map(isReady))).every(Boolean);
    this.#kills.push({ node, atMs: performance.now(), alone });
    await node.kill('SIGKILL');
  }

  async endRound(): Promise<void> {
    await this.#probe.stop();
    const kills = this.#kills.splice(0);
    for (const [index, { node, atMs, alone }] of kills.entries()) {
      // Keys that lose two of three replicas are expected to be unwritable.
      if (!alone) continue;
      const untilMs = Math.min(atMs + lookedAtMs, kills[index + 1]?.atMs ?? performance.now());
      const { longestMs } = this.#probe.unavailability(node, atMs, untilMs);
      const what = `time that the keys of ${node.id} were unwritable after it was killed`;
      this.figures.push(speedTarget(atMost(what, longestMs, writtenAgainWithinMs, 'ms', 0)));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#probe.stop();
  }
}

async function isReady({ httpOrigin }: RealNode): Promise<boolean> {
  return await fetch(`${httpOrigin}/readyz`, { signal: AbortSignal.timeout(500) }).then(
    ({ ok }) => ok,
    () => false,
  );
}
