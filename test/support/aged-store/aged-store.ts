/**
 * The aged-store profile makes a new node behave like one that has run for months. Flushes and compactions run constantly, every
 * read reaches the engine, and scans, exports and tree rebuilds keep iterators open while the same keys are overwritten.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { ClientError, createClient } from 'nice-grpc';
import { ExportServiceDefinition } from '../../../src/gen/kindred/v1/export.ts';
import { ScanRequest_Content } from '../../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel, type Key, type Version } from '../../../src/gen/kindred/v1/types.ts';
import type { NodeDifference, RealNode } from '../clusters/real-cluster.ts';
import { CrashWorkload } from '../crash-workload.ts';
import { Loops } from '../loops.ts';

export const agedStore: NodeDifference = {
  environment: { NODE_OPTIONS: `--import=${new URL('aged-rocksdb.ts', import.meta.url)}` },
  flags: [
    'cluster.partitions=64',
    'storage.record_cache_bytes=0',
    'anti_entropy.rebuild_interval_ms=10000',
  ].flatMap((setting) => ['--set', setting]),
};

/** The keys share a partition, so that reading it takes many pages, as in a large store. */
const group = Buffer.from('aging');
/** Values of this size stay in the tables instead of moving to value files. */
const valueBytes = 1_800;
const listingTimeoutMs = 10_000;
const listingPauseMs = 1_000;

type Listing = AsyncIterable<readonly [Key | undefined, readonly Version[]]>;

/** Overwrites a few tables' worth of keys, and checks that scans and exports return every write that preceded them. */
export class AgingLoad {
  /** The listings that ran to their end. */
  readonly completed = { scans: 0, exports: 0 };
  readonly writes: CrashWorkload;
  readonly #nodes: readonly RealNode[];
  readonly #wrong = new Set<string>();
  #listing: Loops | undefined;

  constructor(nodes: readonly RealNode[]) {
    this.#nodes = nodes;
    this.writes = new CrashWorkload(nodes, {
      writers: 8,
      keysPerWriter: 160,
      writesPerKey: 4,
      valueBytes,
      group,
    });
  }

  get summary(): string {
    const { scans, exports } = this.completed;
    return `${this.writes.counts.acknowledged} aging writes, ${scans} scans, ${exports} exports`;
  }

  start(): void {
    this.writes.start();
    this.#listing = new Loops(1, async (_, count, stop) => {
      const signal = AbortSignal.any([stop, AbortSignal.timeout(listingTimeoutMs)]);
      await this.#list(this.#nodes[count % this.#nodes.length] as RealNode, signal).catch((error) => {
        // A listing may fail during a fault, but it must not return a wrong result.
        if (!(error instanceof ClientError) && !signal.aborted) throw error;
      });
      await sleep(listingPauseMs);
      this.#checkTrees();
    });
  }

  async stop(): Promise<void> {
    await Promise.all([this.writes.stop(), this.#listing?.stop()]);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Reads all keys through a healthy node in every way. Returns the violations so far. */
  async check(node: RealNode): Promise<readonly string[]> {
    await this.#list(node, AbortSignal.timeout(120_000));
    this.#checkTrees();
    return [...this.#wrong, ...(await this.writes.check(node, ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM))];
  }

  /** This must run often, because a restart clears a node's log. */
  #checkTrees(): void {
    for (const { id, log } of this.#nodes)
      if (log.includes('Merkle tree did not match'))
        this.#wrong.add(`a Merkle tree of ${id} did not match its data`);
  }

  async #list(node: RealNode, signal: AbortSignal): Promise<void> {
    for (const [kind, list] of [
      ['scans', scanned],
      ['exports', exported],
    ] as const) {
      const wrong = await this.writes.checkListing(list(node, signal));
      for (const sentence of wrong) this.#wrong.add(`${kind} through ${node.id}: ${sentence}`);
      this.completed[kind]++;
    }
  }
}

async function* scanned(node: RealNode, signal: AbortSignal): Listing {
  const request = { range: { group }, content: ScanRequest_Content.CONTENT_VERSIONS };
  for await (const { rows } of node.keyValue.scan(request, { signal }))
    for (const { key, result } of rows) yield [key, result?.versions ?? []];
}

async function* exported(node: RealNode, signal: AbortSignal): Listing {
  const client = createClient(ExportServiceDefinition, node.channel);
  for await (const { records } of client.export({ range: { group } }, { signal }))
    for (const { key, versions } of records) yield [key, versions.flatMap(({ version }) => version ?? [])];
}
