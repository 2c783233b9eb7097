/**
 * Measures write unavailability. Each client repeatedly writes one key at its bucket's consistency level through the key's
 * coordinator, and immediately fails over to the other nodes.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { Loops } from '../loops.ts';
import type { RealNode } from './real-cluster.ts';

export interface AvailabilityProbeOptions {
  /** An empty string selects `default`. */
  readonly bucket: string;
  /** The number of keys per node, each with that node as its first replica. */
  readonly keysPerNode: number;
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

const defaults: AvailabilityProbeOptions = { bucket: '', keysPerNode: 4 };
const pauseMs = 50;
const attemptMs = 1_000;
/** A generous limit. A few dozen tries normally find a key for each node. */
const keysTriedMax = 10_000;
/** Avoids a busy loop after every node has failed the write. */
const retryPauseMs = 5;

/** Start the probe, inject a fault, then call `unavailability`. */
export class AvailabilityProbe {
  readonly #nodes: readonly RealNode[];
  readonly #options: AvailabilityProbeOptions;
  #keys: readonly ProbedKey[] = [];
  #loops: Loops | undefined;

  constructor(nodes: readonly RealNode[], options: Partial<AvailabilityProbeOptions> = {}) {
    this.#nodes = nodes;
    this.#options = { ...defaults, ...options };
  }

  async start(): Promise<void> {
    this.#keys = await this.#choose();
    this.#loops = new Loops(this.#keys.length, (index, round) =>
      this.#write(this.#keys[index] as ProbedKey, round),
    );
  }

  async stop(): Promise<void> {
    await this.#loops?.stop();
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
    const { topology } = this.#nodes[0] as RealNode;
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

  async #write(probed: ProbedKey, round: number): Promise<void> {
    const key = { bucket: this.#options.bucket, key: probed.key };
    const value = { data: Buffer.from(`round ${round}`) };
    const sentMs = performance.now();
    for (const node of new Set([probed.coordinator, ...this.#nodes])) {
      const signal = AbortSignal.timeout(attemptMs);
      const response = await node.keyValue.put({ key, value }, { signal }).catch(() => undefined);
      if (response === undefined) continue;
      probed.acknowledgedMs.push(performance.now());
      probed.lastSentMs = sentMs;
      return await sleep(pauseMs);
    }
    await sleep(retryPauseMs);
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
