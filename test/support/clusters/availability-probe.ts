/**
 * Measures write unavailability. Each client repeatedly writes one key at its bucket's consistency level through the key's
 * coordinator, and immediately fails over to the other nodes.
 */

import { createClient } from 'nice-grpc';
import { TopologyServiceDefinition } from '../../../src/gen/kindred/v1/topology.ts';
import type { RealNode } from './real-cluster.ts';

export interface AvailabilityProbeOptions {
  /** An empty string selects `default`. */
  readonly bucket: string;
  /** The number of keys per node, each with that node as its first replica. */
  readonly keysPerNode: number;
  readonly pauseMs: number;
  readonly attemptMs: number;
}

/** How long one node's keys were unwritable after a fault. */
export interface Unavailability {
  readonly keys: number;
  /** The longest time that any of the keys went without an acknowledged write. */
  readonly longestMs: number;
  readonly medianMs: number;
}

interface ProbedKey {
  readonly key: Buffer;
  /** The key's first replica. */
  readonly coordinator: RealNode;
  readonly acknowledgedMs: number[];
  /** When the latest acknowledged write was first sent, or 0 if there is none. */
  lastSentMs: number;
}

const defaults: AvailabilityProbeOptions = { bucket: '', keysPerNode: 4, pauseMs: 50, attemptMs: 1_000 };
/** A generous limit. A few dozen tries normally find a key for each node. */
const keysTriedMax = 10_000;
/** Avoids a busy loop after every node has failed the write. */
const retryPauseMs = 5;

/** Start the probe, inject a fault, then call `unavailability`. */
export class AvailabilityProbe {
  readonly #nodes: readonly RealNode[];
  readonly #options: AvailabilityProbeOptions;
  #keys: readonly ProbedKey[] = [];
  #stopped = false;
  #running: Promise<unknown> = Promise.resolve();

  constructor(nodes: readonly RealNode[], options: Partial<AvailabilityProbeOptions> = {}) {
    this.#nodes = nodes;
    this.#options = { ...defaults, ...options };
  }

  async start(): Promise<void> {
    this.#stopped = false;
    this.#keys = await this.#choose();
    this.#running = Promise.all(this.#keys.map((key) => this.#write(key)));
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#running;
  }

  /** Measures the keys that this node coordinates between two `performance.now()` times. */
  unavailability(node: RealNode, fromMs: number, toMs: number): Unavailability {
    const gaps = this.#keys
      .filter(({ coordinator }) => coordinator === node)
      .map(({ acknowledgedMs }) => longestGapMs(acknowledgedMs, fromMs, toMs))
      .sort((a, b) => a - b);
    return {
      keys: gaps.length,
      longestMs: gaps.at(-1) ?? Number.NaN,
      medianMs: gaps[Math.floor(gaps.length / 2)] ?? Number.NaN,
    };
  }

  /** Counts this node's keys that have an acknowledged write that was sent after a `performance.now()` time. */
  keysWrittenSince(node: RealNode, fromMs: number): number {
    return this.#keys.filter(({ coordinator, lastSentMs }) => coordinator === node && lastSentMs > fromMs)
      .length;
  }

  async #choose(): Promise<readonly ProbedKey[]> {
    const { bucket, keysPerNode } = this.#options;
    const first = this.#nodes[0] as RealNode;
    const topology = createClient(TopologyServiceDefinition, first.channel);
    const chosen = new Map<string, ProbedKey[]>(this.#nodes.map(({ id }) => [id, []]));
    for (let index = 0; index < keysTriedMax; index++) {
      if ([...chosen.values()].every((keys) => keys.length >= keysPerNode))
        return [...chosen.values()].flat();
      const key = Buffer.from(`availability/${index}`);
      const { replicas } = await topology.locate({ key: { bucket, key } });
      const primary = replicas.find((replica) => replica.home);
      const coordinator = this.#nodes.find(({ id }) => id === primary?.nodeId);
      const keys = chosen.get(coordinator?.id ?? '');
      if (coordinator === undefined || keys === undefined || keys.length >= keysPerNode) continue;
      keys.push({ key, coordinator, acknowledgedMs: [], lastSentMs: 0 });
    }
    throw new Error(`could not find enough keys for each node in ${keysTriedMax} tries`);
  }

  async #write(probed: ProbedKey): Promise<void> {
    const others = this.#nodes.filter((node) => node !== probed.coordinator);
    const order = [probed.coordinator, ...others];
    for (let round = 0; !this.#stopped; round++) {
      const sentMs = performance.now();
      let acknowledged = false;
      for (const node of order) {
        acknowledged = await this.#put(node, probed.key, round);
        if (acknowledged || this.#stopped) break;
      }
      if (acknowledged) {
        probed.acknowledgedMs.push(performance.now());
        probed.lastSentMs = sentMs;
      }
      await pause(acknowledged ? this.#options.pauseMs : retryPauseMs);
    }
  }

  async #put(node: RealNode, key: Buffer, round: number): Promise<boolean> {
    const { bucket } = this.#options;
    const value = { data: Buffer.from(`round ${round}`), contentType: '', metadata: {} };
    const signal = AbortSignal.timeout(this.#options.attemptMs);
    return await node.keyValue.put({ key: { bucket, key }, value }, { signal }).then(
      () => true,
      () => false,
    );
  }
}

/** Returns the longest gap between acknowledgments, clipped to the window. Returns the whole window if there are none. */
export function longestGapMs(acknowledgedMs: readonly number[], fromMs: number, toMs: number): number {
  let longest = 0;
  let since = fromMs;
  for (const atMs of acknowledgedMs) {
    if (atMs <= fromMs) continue;
    longest = Math.max(longest, Math.min(atMs, toMs) - since);
    since = Math.min(atMs, toMs);
  }
  return Math.max(longest, toMs - since);
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
