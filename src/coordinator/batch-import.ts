/**
 * Imports many records with two calls to each replica. It takes the same steps as `importRecord`: a quorum of each key's replicas is
 * read, and then all replicas get the record. It handles only the keys on which that quorum agrees, because they are either absent or
 * already equal to the imported record. In a restore, those are nearly all keys.
 */

import { encodeRecord } from '../core/causality/record-codec.ts';
import { nearestReplicas } from '../core/consistency-level.ts';
import { OperationError, requireLevel } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import { within } from '../env/async.ts';
import { crc32 } from '../env/crc32.ts';
import { nameOf } from '../env/key-name.ts';
import { absentDigest, type Digest } from './core/read-core.ts';
import {
  type ImportOperation,
  type ImportResult,
  importRecord,
  type RecordImportDependencies,
  readStrengthOf,
} from './record-import.ts';
import type { ReplicaBatches } from './replica-batches.ts';
import { digestOfBytes, type MergeResponse, type Placed, type ReplicaClient } from './replica-client.ts';

export interface BatchImportDependencies extends RecordImportDependencies {
  readonly batches: ReplicaBatches;
}

/** `undefined` means that nothing was written, and that the record must be imported alone. */
export type BatchedImport = PromiseSettledResult<ImportResult> | undefined;

/** The read of one key. */
interface Probe {
  readonly placed: Placed;
  readonly asked: readonly NodeId[];
  readonly digests: Digest[];
}

/** How long to wait for a replica that the level doesn't need, or that an ordinary read would bypass. */
const slowReplicaMs = 2_000;

/** Returns one result for each operation. All operations must have the same deadline. */
export async function importBatch(
  dependencies: BatchImportDependencies,
  operations: readonly ImportOperation[],
): Promise<readonly BatchedImport[]> {
  const probes = await readDigests(dependencies, operations);
  const merges = new MergeBatches(dependencies);
  const imports = operations.map((operation, at) => {
    const probe = probes[at];
    const digest = probe && agreedDigest(probe);
    if (probe === undefined || digest === undefined) return undefined;
    // A record that hides recent writes needs another call first, so it would miss the batch.
    if (digest === absentDigest && operation.hiddenUntil === undefined)
      return importRecord(dependencies, operation, { placed: probe.placed, clientOf: merges.clientOf });
    return digest === digestOfBytes(encodeRecord(operation.record, crc32)) ? 'contained' : undefined;
  });
  const sent = merges.send();
  const results = await Promise.allSettled(imports);
  // Keep to the pace of the slowest replica, within limits. Otherwise, it would fall behind until it needed hints and repairs.
  await within(dependencies.env.timers, slowReplicaMs, sent);
  return results.map((result, at) => (imports[at] === undefined ? undefined : (result as BatchedImport)));
}

/** Asks a quorum of each key's replicas for their digests. A key that appears twice is read only the first time. */
async function readDigests(
  dependencies: BatchImportDependencies,
  operations: readonly ImportOperation[],
): Promise<readonly (Probe | undefined)[]> {
  const seen = new Set<string>();
  const byNode = new Map<NodeId, { readonly keys: Uint8Array[]; readonly probes: Probe[] }>();
  const probes = operations.map((operation) => {
    const name = nameOf(operation.recordKey);
    const probe = seen.has(name) ? undefined : probeOf(dependencies, operation);
    seen.add(name);
    if (probe === undefined) return undefined;
    for (const node of probe.asked) {
      const call = byNode.get(node) ?? { keys: [], probes: [] };
      byNode.set(node, call);
      call.keys.push(operation.recordKey);
      call.probes.push(probe);
    }
    return probe;
  });
  const { env, batches } = dependencies;
  // Leave at least half of the time for the writes.
  const leftMs = (operations[0]?.deadlineMs ?? 0) - env.clock.monotonicMs();
  const timeoutMs = Math.max(1, Math.min(slowReplicaMs, leftMs / 2));
  await Promise.all(
    [...byNode].map(async ([node, call]) => {
      const { mapVersion } = (call.probes[0] as Probe).placed;
      const digests = await batches.readDigests(node, call.keys, { timeoutMs, mapVersion });
      for (const [at, digest] of digests?.entries() ?? []) call.probes[at]?.digests.push(digest);
    }),
  );
  return probes;
}

/** Returns `undefined` if the key can't be read now. Importing it alone reports the reason. */
function probeOf(
  { lists }: BatchImportDependencies,
  { bucket, recordKey }: ImportOperation,
): Probe | undefined {
  try {
    const placed = lists.place(bucket.name, recordKey);
    const { groups } = requireLevel(readStrengthOf(bucket, placed), placed, 'read');
    const asked = nearestReplicas(groups, lists.up(placed.replicas));
    return asked && { placed, asked, digests: [] };
  } catch (error) {
    if (error instanceof OperationError) return undefined;
    throw error;
  }
}

function agreedDigest({ asked, digests }: Probe): Digest | undefined {
  const [first] = digests;
  return digests.length === asked.length && digests.every((digest) => digest === first) ? first : undefined;
}

type Merge = Parameters<ReplicaClient['merge']>;

/** Collects the merges of one synchronous step, and sends them to each replica in one call. */
class MergeBatches {
  readonly #deps: BatchImportDependencies;
  readonly #queues = new Map<NodeId, Pick<ReplicaClient, 'merge'> & { readonly merges: Merge[] }>();

  constructor(dependencies: BatchImportDependencies) {
    this.#deps = dependencies;
  }

  readonly clientOf = (node: NodeId): Pick<ReplicaClient, 'merge'> => {
    let queue = this.#queues.get(node);
    if (queue === undefined) {
      const merges: Merge[] = [];
      queue = { merges, merge: (...merge) => void merges.push(merge) };
      this.#queues.set(node, queue);
    }
    return queue;
  };

  /** Resolves when the calls to all healthy replicas have ended. */
  async send(): Promise<void> {
    const { lists, slow } = this.#deps;
    const awaited: Promise<void>[] = [];
    for (const [node, { merges }] of this.#queues) {
      const isHealthy = lists.countUp([node]) > 0 && slow.penaltyMs(node) < slowReplicaMs;
      for (const alike of Map.groupBy(merges, ([, , { sync }]) => sync).values()) {
        const call = this.#send(node, alike);
        if (isHealthy) awaited.push(call);
      }
    }
    await Promise.all(awaited);
  }

  async #send(node: NodeId, merges: readonly Merge[]): Promise<void> {
    const { env, batches, clientOf } = this.#deps;
    // The last merge has the shortest timeout.
    const [, , { sync }, timeoutMs, , mapVersion] = merges.at(-1) as Merge;
    const deadlineMs = env.clock.monotonicMs() + timeoutMs;
    const entries = merges.map(([key, record]) => ({ key, record }));
    const isStored = await batches.merge(node, { entries, sync }, { timeoutMs, mapVersion });
    const merged: MergeResponse = { kind: 'merged', changed: true, synced: sync };
    const leftMs = deadlineMs - env.clock.monotonicMs();
    for (const [key, record, options, , done] of merges) {
      if (isStored) done(merged);
      else if (leftMs <= 0) done({ kind: 'failed', reason: 'timed-out' });
      // A single merge reports exactly what is wrong with its record.
      else clientOf(node).merge(key, record, options, leftMs, done, mapVersion);
    }
  }
}
