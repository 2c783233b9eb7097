/**
 * Kills single nodes and measures how long the keys that they coordinated are unwritable at QUORUM, for clients that fail over
 * immediately.
 */

import { AvailabilityProbe } from '../support/clusters/availability-probe.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import type { ChaosCluster } from './chaos-cluster.ts';

interface Kill {
  readonly node: number;
  readonly atMs: number;
  /** True if all other nodes were serving, so any unavailability is due to this kill. */
  readonly alone: boolean;
}

/** The deadline for a killed node's keys to be writable at QUORUM through the other nodes. */
const writtenAgainWithinMs = 2_000;
/** How long to look for write gaps after a kill. */
const lookedAtMs = 10_000;

export class Kills {
  /** The longest time that any of the node's keys was unwritable, for each kill while all other nodes were serving. */
  readonly unavailableMs: number[] = [];
  readonly #cluster: ChaosCluster;
  #probe: AvailabilityProbe | undefined;
  #kills: Kill[] = [];

  constructor(cluster: ChaosCluster) {
    this.#cluster = cluster;
  }

  /** Starts writing. */
  async startRound(): Promise<void> {
    this.#probe = new AvailabilityProbe(this.#cluster.nodes);
    this.#kills = [];
    await this.#probe.start();
  }

  /** Kills the node and waits for its process to exit. */
  async kill(node: number): Promise<void> {
    const others = this.#cluster.nodes.filter((_, number) => number !== node);
    const alone = (await Promise.all(others.map(isReady))).every(Boolean);
    this.#kills.push({ node, atMs: performance.now(), alone });
    await this.#cluster.node(node).kill('SIGKILL');
  }

  /** Ends the round and returns a sentence about each kill. */
  async endRound(): Promise<readonly { readonly text: string; readonly wrong: boolean }[]> {
    const probe = this.#probe;
    if (probe === undefined) return [];
    await this.stop();
    const endedMs = performance.now();
    return this.#kills.flatMap(({ node, atMs, alone }, index) => {
      // Keys that lose two of three replicas are expected to be unwritable.
      if (!alone) return [];
      const next = this.#kills[index + 1]?.atMs ?? endedMs;
      const untilMs = Math.min(atMs + lookedAtMs, next, endedMs);
      const { longestMs } = probe.unavailability(this.#cluster.node(node), atMs, untilMs);
      this.unavailableMs.push(longestMs);
      const text = `keys coordinated by n${node + 1} were unwritable for ${Math.round(longestMs)} ms after it was killed`;
      return [{ text, wrong: longestMs > writtenAgainWithinMs }];
    });
  }

  async stop(): Promise<void> {
    await this.#probe?.stop();
    this.#probe = undefined;
  }
}

async function isReady({ host, ports }: RealNode): Promise<boolean> {
  const url = `http://${host}:${ports.http}/readyz`;
  return await fetch(url, { signal: AbortSignal.timeout(500) }).then(
    ({ ok }) => ok,
    () => false,
  );
}
