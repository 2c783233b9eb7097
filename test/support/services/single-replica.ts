/** One replica on a controlled engine, and helpers for writing to it. */

import { crc32 } from 'node:zlib';
import type { VersionedRecord } from '../../../src/core/causality/record.ts';
import { decodeRecord } from '../../../src/core/causality/record-codec.ts';
import type { Causality, UpdateIntent, WriteIntent } from '../../../src/core/causality/write-intent.ts';
import type { Change } from '../../../src/core/crdt/fields.ts';
import { partitionId } from '../../../src/core/identity.ts';
import type { CoordinatedWrite } from '../../../src/replica/core/write-outcome.ts';
import type { PlacedKey, Replica } from '../../../src/replica/replica.ts';
import { ControlledEngine } from '../fakes/controlled-engine.ts';
import { bucketOf, keyOf as recordKeyOf, smallRecords, type WiredNode, wiredNode } from './wired-node.ts';

export interface Store extends WiredNode {
  readonly engine: ControlledEngine;
}

export async function openReplica(
  engine: ControlledEngine = new ControlledEngine(),
  // No cache by default, because many of these tests modify the disk directly.
  cacheBytes = 0,
): Promise<Store> {
  const node = await wiredNode({
    engine,
    partitions: 1,
    settings: { ...smallRecords, 'storage.record_cache_bytes': cacheBytes },
  });
  await node.replica.prepare();
  return { ...node, engine };
}

export function keyOf(name: string): PlacedKey {
  return { recordKey: recordKeyOf(name), partition: partitionId(0), bucket: bucketOf('default', 1) };
}

export function intentOf(
  value: string | undefined,
  causality: Causality = { kind: 'blind', mode: 'overwrite' },
  request?: number,
): WriteIntent {
  return {
    kind: 'write',
    value: value === undefined ? undefined : Buffer.from(value),
    causality,
    expiry: { kind: 'never' },
    requestId: request === undefined ? undefined : new Uint8Array(16).fill(request),
  };
}

export const addSibling: Causality = { kind: 'blind', mode: 'add-sibling' };

/** Coordinates a write and waits until it is stored. */
export async function coordinate(
  { replica }: Pick<Store, 'replica'>,
  ...call: Parameters<Replica['coordinate']>
): Promise<CoordinatedWrite> {
  for (let wait = replica.prepare(); wait !== undefined; wait = replica.prepare()) await wait;
  const { outcome, stored } = replica.coordinate(...call);
  await stored;
  return outcome;
}

export function written<Outcome extends { readonly kind: string }>(
  outcome: Outcome,
): Extract<Outcome, { kind: 'written' }> {
  if (outcome.kind !== 'written') throw new Error(`expected a version, got ${outcome.kind}`);
  return outcome as Extract<Outcome, { kind: 'written' }>;
}

export function stored(store: Store, key: PlacedKey): VersionedRecord {
  const read = store.replica.read(key);
  if (read.kind !== 'found') throw new Error(`expected a record, got ${read.kind}`);
  return decodeRecord(read.record, crc32);
}

export function updateOf(request: number, ...changes: readonly Change[]): UpdateIntent {
  const requestId = new Uint8Array(16).fill(request);
  const options = { context: undefined, expiresAt: undefined, setsExpiry: false, isRetry: false };
  return { kind: 'update', ...options, changes, requestId, fingerprint: 0 };
}

export function set(add: readonly string[], remove: readonly string[] = []): Change {
  return {
    path: [],
    type: 'set',
    change: { add: add.map((text) => Buffer.from(text)), remove: remove.map((text) => Buffer.from(text)) },
  };
}
