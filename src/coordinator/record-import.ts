/**
 * Merges an exported record into the key's replicas. This doesn't create a new version, so any node can do it.
 *
 * The import first reads the key from a quorum, because the result depends on what was written since the export
 * (coordinator/core/merge-imported.ts). It then sends the merged record to all replicas, and stores hints for those that miss it.
 * Retrying is always safe.
 */

import { dotText } from '../core/causality/clocks.ts';
import { exceedsBounds } from '../core/causality/coordinated-write.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import { encodedLength, encodeRecord } from '../core/causality/record-codec.ts';
import { growsRecord } from '../core/causality/record-growth.ts';
import { lackingGroup, quorumLevelOf, type Strength } from '../core/consistency-level.ts';
import {
  grouped,
  invalid,
  OperationError,
  requireLevel,
  shortfallOf,
  tooFewUp,
  unmetLevel,
} from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { crc32 } from '../env/crc32.ts';
import { withImportedEntries } from './core/imported-entries.ts';
import { mergeImported } from './core/merge-imported.ts';
import { WriteCore } from './core/write-core.ts';
import type { ReadOperation, ReadResult } from './operation.ts';
import type { ReadRepair } from './read-repair.ts';
import type { RelaySender } from './relay-sender.ts';
import type { ReplicaBatches } from './replica-batches.ts';
import {
  type CoordinatorParts,
  hintable,
  type MergeResponse,
  type Placed,
  type ReplicaClient,
} from './replica-client.ts';
import type { LeftHints } from './write-plan.ts';

export interface ImportOperation {
  readonly bucket: Bucket;
  readonly recordKey: Uint8Array;
  readonly record: VersionedRecord;
  /** In monotonic milliseconds. */
  readonly deadlineMs: number;
  readonly recordBytesMax: number;
  /** True if the bucket is below its storage quota, so the import may increase the key's size. */
  readonly mayGrow: boolean;
  /** The time of the record's last write, if the record hides writes that may still be retried. See `needsHistory`. */
  readonly hiddenUntil?: number | undefined;
  /** Set if the import adds entries to the key's history. */
  readonly entry?: { readonly author: Uint8Array; readonly nowMicros: number } | undefined;
}

/** `contained` means that the replicas already had the whole record. */
export type ImportResult = 'merged' | 'contained';

export interface RecordImportDependencies extends CoordinatorParts {
  readonly hints: Pick<LeftHints, 'missed'>;
  readonly repairs: Pick<ReadRepair, 'later'>;
  readonly batches?: Pick<ReplicaBatches, 'noteImport'> | undefined;
  readonly relays?: RelaySender | undefined;
  readonly read: (operation: ReadOperation) => Promise<ReadResult>;
}

/** Where to send a record. */
interface Route {
  readonly placed: Placed;
  /** Returns the client for a replica in this node's region. */
  readonly clientOf: (node: NodeId) => Pick<ReplicaClient, 'merge'>;
}

/**
 * Rejects with OperationError. `absent` is set if the caller has just read the key from a quorum and found no record. The record is
 * then sent along that route before this function returns.
 */
export async function importRecord(
  dependencies: RecordImportDependencies,
  operation: ImportOperation,
  absent?: Route,
): Promise<ImportResult> {
  const { bucket, recordKey, deadlineMs } = operation;
  const { lists, clientOf } = dependencies;
  let hasSent = false;
  try {
    for (let known = absent; ; known = undefined) {
      const held = known === undefined ? await readHeld(dependencies, operation) : undefined;
      const merged = mergeWith(held, operation);
      if (merged === undefined) return hasSent ? 'merged' : 'contained';
      const route = known ?? { placed: lists.place(bucket.name, recordKey), clientOf };
      if (operation.hiddenUntil !== undefined) await noteImport(dependencies, operation, route.placed);
      const replicating = replicate(dependencies, operation, route, merged);
      hasSent = true;
      if ((await replicating) === 'stored') return 'merged';
      // The replicas have a newer cluster map. Some of them may have stored the record.
      if (!(await lists.waitForNewerMap(route.placed, deadlineMs)))
        throw new OperationError({ kind: 'expired', outcome: 'unknown' });
    }
  } catch (error) {
    throw hasSent && error instanceof OperationError ? inDoubt(error) : error;
  }
}

/**
 * Returns the level at which an import reads a key. If the replicas already have the record, the import writes nothing. The read's
 * repair then makes the record as visible as a write at the bucket's level would.
 */
export function readStrengthOf({ writeLevel: level }: Bucket, { region }: Placed): Strength {
  return quorumLevelOf({ kind: 'level', level, region });
}

async function readHeld(
  { lists, read }: RecordImportDependencies,
  { bucket, recordKey, deadlineMs }: ImportOperation,
): Promise<VersionedRecord | undefined> {
  const strength = readStrengthOf(bucket, lists.place(bucket.name, recordKey));
  const { record } = await read({
    bucket,
    recordKey,
    strength,
    fallback: [],
    minContext: undefined,
    deadlineMs,
  });
  return record;
}

/**
 * Tells a quorum that its histories lack the record's writes. This must precede the record, because an import that finds the record
 * on the replicas does nothing more. Rejects with OperationError.
 */
async function noteImport(
  { env, lists, batches }: RecordImportDependencies,
  { bucket, recordKey: key, hiddenUntil: changedAt = 0, deadlineMs }: ImportOperation,
  placed: Placed,
): Promise<void> {
  const { groups } = requireLevel(readStrengthOf(bucket, placed), placed, 'read');
  const up = lists.up([...placed.replicas, ...placed.learners]);
  const options = {
    timeoutMs: Math.max(1, deadlineMs - env.clock.monotonicMs()),
    mapVersion: placed.mapVersion,
  };
  const noted = new Set<NodeId>();
  const lacking = () => lackingGroup(groups, (node) => noted.has(node));
  const met = Promise.withResolvers<void>();
  const calls = up.map(async (node) => {
    if (await batches?.noteImport(node, { key, changedAt }, options)) noted.add(node);
    if (lacking() === undefined) met.resolve();
  });
  await Promise.race([met.promise, Promise.all(calls)]);
  const group = lacking();
  if (group !== undefined)
    throw unmetLevel({
      outcome: 'not-applied',
      ...shortfallOf(group, noted.size),
      alive: up.length,
      failures: [],
    });
}

/** Returns the error for a record that is too large to send to another node. */
export function importTooLarge(field: string, bytes: number, bytesMax: number): OperationError {
  const problem = `has ${grouped(bytes)} bytes; the limit is ${grouped(bytesMax)} bytes. To import it, raise peers.frame_bytes_max on every node`;
  return invalid(field, problem, 'too-large');
}

/** Changes a failure's outcome to unknown, because the record has already been sent to replicas. */
function inDoubt(error: OperationError): OperationError {
  const { failure } = error;
  if (failure.kind === 'not-enough-replicas')
    return new OperationError({
      ...failure,
      kind: 'replica-failure',
      outcome: 'unknown',
      answered: 0,
      failures: [],
    });
  return 'outcome' in failure ? new OperationError({ ...failure, outcome: 'unknown' }) : error;
}

/** Returns the encoded merged record, or `undefined` if the replicas already have all of it. Throws OperationError. */
function mergeWith(
  held: VersionedRecord | undefined,
  { bucket, record, recordBytesMax, mayGrow, entry }: ImportOperation,
): Uint8Array | undefined {
  const decision = mergeImported(held, record, bucket.conflictPolicy);
  if (decision.kind === 'contained') return undefined;
  if (decision.kind === 'differs') {
    const problem = `write ${dotText(decision.dot)} differs from the stored write with the same dot, so it was edited after the export; use Put to change the value`;
    throw invalid('versions', problem);
  }
  if (decision.kind === 'forgotten') {
    const problem = `write ${dotText(decision.dot)} cannot be merged because the key's vector clock was compacted without it; import into a new bucket instead`;
    throw invalid('versions', problem);
  }
  const rules = entry && {
    bucket,
    nowMicros: entry.nowMicros,
    roomBytes: recordBytesMax - encodedLength(record),
  };
  const merged =
    rules === undefined ? decision.record : withImportedEntries(held, decision.record, entry ?? {}, rules);
  const bytes = encodeRecord(merged, crc32);
  const before = held === undefined ? 0 : encodedLength(held);
  const exceeded = exceedsBounds(decision.record, bytes.length, before, recordBytesMax);
  if (exceeded === 'record-too-large') throw importTooLarge('record', bytes.length, recordBytesMax);
  // The imported clock may already be over the limit because of merges in the source cluster. Reject the
  // record only if this merge makes the clock even longer.
  if (exceeded !== undefined && decision.record.clock.length > record.clock.length)
    throw invalid('clock', 'has too many entries to fit in a context', 'too-large');
  if (!mayGrow && growsRecord(held, decision.record))
    throw new OperationError({ kind: 'bucket-full', bucket: bucket.name });
  return bytes;
}

/** Sends the record to all replicas. Resolves once the bucket's write level is met. */
function replicate(
  { env, clientOf: singleClientOf, lists, hints, repairs, relays }: RecordImportDependencies,
  { bucket, recordKey, deadlineMs }: ImportOperation,
  { placed, clientOf: nearClientOf }: Route,
  bytes: Uint8Array,
): Promise<'stored' | 'misplaced'> {
  const { replicas, learners, mapVersion } = placed;
  const { groups } = requireLevel({ kind: 'level', level: bucket.writeLevel }, placed, 'write', 'bucket');
  const up = lists.up(replicas);
  const isUp = (node: NodeId): boolean => up.includes(node);
  const lacking = tooFewUp(groups, isUp);
  if (lacking !== undefined) throw lacking;
  const leftMs = deadlineMs - env.clock.monotonicMs();
  // Don't send the record after the deadline. It could resurrect a deleted version whose tombstone has been garbage-collected.
  if (leftMs <= 0) throw new OperationError({ kind: 'expired', outcome: 'not-applied' });

  const clientOf = (node: NodeId): Pick<ReplicaClient, 'merge'> =>
    placed.regionOf?.(node) === placed.region ? nearClientOf(node) : singleClientOf(node);
  const sync = bucket.durability !== 'buffered';
  const core = new WriteCore({ replicas, groups, syncedOnly: sync });
  return new Promise((resolve, reject) => {
    const missed = (replica: NodeId): void => hints.missed(replica, { recordKey, bucket }, bytes, sync);
    const responded = (replica: NodeId, response: MergeResponse): void => {
      if (response.kind === 'merged') core.acknowledged(replica, response.synced, response.state);
      else {
        const { reason } = response;
        if (reason === 'wrong-layout') resolve('misplaced');
        if (reason === 'record-corrupt') repairs.later(bucket, recordKey);
        if (hintable.has(reason)) missed(replica);
        core.failed(replica, reason);
      }
      remote?.advance();
      const step = core.step();
      if (step.kind === 'done') resolve('stored');
      else if (step.kind === 'unmet') {
        const { failures, shortfall } = core;
        reject(unmetLevel({ outcome: 'unknown', ...shortfall, alive: up.length, failures }));
      }
    };
    const options = { origin: 'write', sync } as const;
    const outgoing = { placed, groups, core, recordKey, bytes, sync, timeoutMs: leftMs, deadlineMs };
    const remote = relays?.prepare({ ...outgoing, span: undefined, responded, missed });
    const isDirect = (node: NodeId): boolean => remote?.covers(node) !== true;
    for (const replica of replicas.filter(isDirect))
      clientOf(replica).merge(
        recordKey,
        bytes,
        options,
        leftMs,
        (response) => responded(replica, response),
        mapVersion,
      );
    // Learners are future replicas. If one misses the record, anti-entropy delivers it during the membership change.
    for (const node of learners.filter(isDirect))
      clientOf(node).merge(recordKey, bytes, { ...options, sync: false }, leftMs, () => {}, mapVersion);
    remote?.start();
  });
}
