/**
 * Syncs one key between two replicas: reads the peer's record, merges it locally, and sends the result back if the peer lacks any
 * of it. Records are merged, never overwritten, so concurrent writes are safe.
 */

import { equalBytes } from '../../core/bytes.ts';
import { mergeRecords } from '../../core/causality/record.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { isLinearizableRecord, stampOfRecord } from '../../core/linearizable/linearizable-record-codec.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { PlacedRecords } from '../../replica/placed-records.ts';
import type { StoredRead } from '../../storage/stores/record-store.ts';
import type { TombstonePolicy } from '../tombstones/tombstone-policy.ts';
import type { ExchangeFailure, ExchangePeer } from './exchange-peer.ts';

/** The result of repairing a key that differed between the two nodes' listings. */
export type KeyRepair =
  /** The records are equal, or one side has collected a tombstone that the other will collect soon. */
  | { readonly kind: 'equal' }
  /** Both sides durably hold the merged record. When `checkKey` returns this, it means only that the records differ. */
  | { readonly kind: 'repaired' }
  /**
   * One side's record is corrupt. A single intact copy doesn't prove that nothing was lost, so the repair must read all replicas.
   */
  | { readonly kind: 'corrupt' }
  | ExchangeFailure;

export interface KeyRepairDependencies {
  readonly records: PlacedRecords;
  readonly peer: ExchangePeer;
  readonly tombstones: Pick<TombstonePolicy, 'isAged'>;
  /** Called when the peer's record has changed the local one. */
  readonly onPulled?: ((recordKey: Uint8Array) => void) | undefined;
}

/**
 * Checks whether a key still differs, without transferring its record. If only the peer has the record, that always counts as a
 * difference: the record can't be an aged tombstone, because listings omit those. Rejects with EngineError.
 */
export async function checkKey(
  { records, peer, tombstones }: KeyRepairDependencies,
  recordKey: Uint8Array,
): Promise<KeyRepair> {
  const theirs = await peer.read(recordKey, { digestOnly: true });
  if (theirs.kind === 'failed') return theirs;
  const own = records.readStored(recordKey);
  if (theirs.kind === 'corrupt' || own.kind === 'corrupt') return { kind: 'corrupt' };
  if (own.kind === 'absent') return { kind: theirs.kind === 'absent' ? 'equal' : 'repaired' };
  const isEqual =
    theirs.kind === 'found'
      ? equalBytes(digest64(own.record), theirs.digest)
      : tombstones.isAged(recordKey, own.record);
  return { kind: isEqual ? 'equal' : 'repaired' };
}

/** Repairs one key. Rejects with EngineError, or with MalformedError if the peer sent an invalid record. */
export async function repairKey(
  { records, peer, tombstones, onPulled }: KeyRepairDependencies,
  recordKey: Uint8Array,
): Promise<KeyRepair> {
  const theirs = await peer.read(recordKey);
  if (theirs.kind === 'failed') return theirs;
  const before = records.readStored(recordKey);
  if (theirs.kind === 'corrupt' || before.kind === 'corrupt') return { kind: 'corrupt' };
  if (isSame(before, theirs)) return { kind: 'equal' };
  // If one replica has collected a tombstone and the other hasn't yet, don't copy the tombstone back.
  if (theirs.kind === 'absent' && before.kind === 'found' && tombstones.isAged(recordKey, before.record))
    return { kind: 'equal' };
  if (before.kind === 'absent' && theirs.kind === 'found' && tombstones.isAged(recordKey, theirs.record))
    return { kind: 'equal' };

  let changed = false;
  if (theirs.kind === 'found') {
    const merged = await records.merge(recordKey, theirs.record, {
      sync: true,
      restoreCorrupt: false,
      unread: true,
      ageMs: theirs.ageMs,
    });
    if (merged.kind === 'corrupt') return { kind: 'corrupt' };
    changed = merged.changed;
    if (changed) onPulled?.(recordKey);
  }
  const own = records.readStored(recordKey);
  if (own.kind === 'corrupt') return { kind: 'corrupt' };
  if (own.kind === 'found' && !isSame(own, theirs)) {
    const sent = await peer.merge(recordKey, () => {
      const newest = records.readStored(recordKey);
      if (newest.kind !== 'found') return undefined;
      return { record: newest.record, ageMs: records.ageOfValue(recordKey, newest.record) };
    });
    if (sent.kind !== 'merged') return sent;
    changed = changed || sent.changed;
  }
  return { kind: changed ? 'repaired' : 'equal' };
}

/**
 * Ensures that the peer has this node's data for a key. Changes nothing locally, because this node is about to drop the key. If the
 * records differ only because the peer has newer writes, nothing is sent. A corrupt local record is skipped, because the new
 * replicas have every acknowledged write. Rejects with EngineError, or with MalformedError if the peer sent an invalid record.
 */
export async function transferKey(
  { records, peer }: KeyRepairDependencies,
  recordKey: Uint8Array,
): Promise<KeyRepair> {
  const own = records.readStored(recordKey);
  if (own.kind !== 'found') return { kind: 'equal' };
  // The new replicas have every committed linearizable write, because the joint phase also requires a quorum of new replicas.
  if (isLinearizableRecord(own.record)) return { kind: 'equal' };
  const theirs = await peer.read(recordKey);
  if (theirs.kind === 'failed') return theirs;
  if (theirs.kind === 'corrupt') return { kind: 'corrupt' };
  if (theirs.kind === 'found' && covers(theirs.record, own.record)) return { kind: 'equal' };
  const sent = await peer.merge(recordKey, () => ({ record: own.record }));
  if (sent.kind !== 'merged') return sent;
  return { kind: sent.changed ? 'repaired' : 'equal' };
}

/** Returns true if the peer's record of a key covers `record`, and false if that is unknown. Rejects with MalformedError. */
export async function holdsRecord(
  peer: ExchangePeer,
  recordKey: Uint8Array,
  record: Uint8Array,
): Promise<boolean> {
  const theirs = await peer.read(recordKey);
  return theirs.kind === 'found' && covers(theirs.record, record);
}

/** Returns true if merging `other` into `record` would change nothing. */
function covers(record: Uint8Array, other: Uint8Array): boolean {
  if (equalBytes(record, other)) return true;
  if (isLinearizableRecord(other)) return stampOfRecord(record, crc32) >= stampOfRecord(other, crc32);
  const known = decodeRecord(record, crc32);
  // Comparing clocks is not enough. Each attempt of a retried write has its own dot, and a replica drops all the attempts once
  // any one of them is superseded.
  return mergeRecords(known, decodeRecord(other, crc32), 'siblings') === known;
}

function isSame(a: StoredRead, b: StoredRead): boolean {
  if (a.kind === 'found' && b.kind === 'found') return equalBytes(a.record, b.record);
  return a.kind === 'absent' && b.kind === 'absent';
}
