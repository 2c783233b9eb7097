/**
 * Makes one key equal on two replicas. It reads what the peer holds, merges it here, and sends the merged record back if the peer
 * lacks a part of it. Records are only merged and never overwritten, so writes may go on meanwhile.
 */

import { equalBytes } from '../../core/bytes.ts';
import { mergeRecords } from '../../core/causality/record.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { isLinearizableRecord } from '../../core/linearizable/linearizable-record-codec.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { StoredRead } from '../../storage/stores/record-store.ts';
import type { TombstonePolicy } from '../tombstones/tombstone-policy.ts';
import type { ExchangePeer, Unanswered } from './exchange-peer.ts';

/** The part of this node's replica that a repair needs. Throws and rejects with EngineError. */
export interface RepairedRecords {
  /** Reads from the disk and not from memory, and returns the record even if reads answer it as absent. */
  readStored(recordKey: Uint8Array): StoredRead;
  merge(
    recordKey: Uint8Array,
    record: Uint8Array,
    options: { readonly sync: boolean; readonly restoreCorrupt: boolean },
  ): Promise<{ readonly kind: 'merged'; readonly changed: boolean } | { readonly kind: 'damaged' }>;
}

/** The result for a key whose listings differed. */
export type KeyRepair =
  /** Both hold the same by now, or one side has collected a deletion that the other is about to collect. */
  | { readonly kind: 'equal' }
  /** Both now hold the merged record durably. After `lookAtKey`: they differ. */
  | { readonly kind: 'repaired' }
  /** The record of one side is damaged. One intact copy does not prove that nothing was lost, so all replicas must be asked. */
  | { readonly kind: 'damaged' }
  | Unanswered;

export interface KeyRepairDependencies {
  readonly records: RepairedRecords;
  readonly peer: ExchangePeer;
  readonly tombstones: Pick<TombstonePolicy, 'isAged'>;
}

/**
 * Whether one key still differs, without sending a record over the network. Listings leave out aged deletions, so a record that
 * only the peer holds has not aged. Rejects with EngineError.
 */
export async function lookAtKey(
  { records, peer, tombstones }: KeyRepairDependencies,
  recordKey: Uint8Array,
): Promise<KeyRepair> {
  const theirs = await peer.read(recordKey, { digestOnly: true });
  if (theirs.kind === 'failed') return theirs;
  const own = records.readStored(recordKey);
  if (theirs.kind === 'damaged' || own.kind === 'damaged') return { kind: 'damaged' };
  if (own.kind === 'absent') return { kind: theirs.kind === 'absent' ? 'equal' : 'repaired' };
  const isEqual =
    theirs.kind === 'found'
      ? equalBytes(digest64(own.record), theirs.digest)
      : tombstones.isAged(recordKey, own.record);
  return { kind: isEqual ? 'equal' : 'repaired' };
}

/** Repairs one key. Rejects with EngineError, or with MalformedError if the peer sent an invalid record. */
export async function repairKey(
  { records, peer, tombstones }: KeyRepairDependencies,
  recordKey: Uint8Array,
): Promise<KeyRepair> {
  const theirs = await peer.read(recordKey);
  if (theirs.kind === 'failed') return theirs;
  const before = records.readStored(recordKey);
  if (theirs.kind === 'damaged' || before.kind === 'damaged') return { kind: 'damaged' };
  if (isSame(before, theirs)) return { kind: 'equal' };
  // What one side has collected must not come back from the other, which has simply not collected it yet.
  if (theirs.kind === 'absent' && before.kind === 'found' && tombstones.isAged(recordKey, before.record))
    return { kind: 'equal' };
  if (before.kind === 'absent' && theirs.kind === 'found' && tombstones.isAged(recordKey, theirs.record))
    return { kind: 'equal' };

  let changed = false;
  if (theirs.kind === 'found') {
    const merged = await records.merge(recordKey, theirs.record, { sync: true, restoreCorrupt: false });
    if (merged.kind === 'damaged') return { kind: 'damaged' };
    changed = merged.changed;
  }
  const own = records.readStored(recordKey);
  if (own.kind === 'damaged') return { kind: 'damaged' };
  if (own.kind === 'found' && !isSame(own, theirs)) {
    const sent = await peer.merge(recordKey, () => {
      const newest = records.readStored(recordKey);
      return newest.kind === 'found' ? newest.record : undefined;
    });
    if (sent.kind !== 'merged') return sent;
    changed = changed || sent.changed;
  }
  return { kind: changed ? 'repaired' : 'equal' };
}

/**
 * Makes sure that the peer holds everything that this node holds for one key, and changes nothing here, because this node is
 * about to drop the key. Writes since it stopped owning the key make the records differ, and are only read. A damaged record has
 * nothing to hand over, because the owners have everything that anybody was told. Rejects with EngineError, or with
 * MalformedError if the peer sent an invalid record.
 */
export async function handOverKey(
  { records, peer }: KeyRepairDependencies,
  recordKey: Uint8Array,
): Promise<KeyRepair> {
  const own = records.readStored(recordKey);
  if (own.kind !== 'found') return { kind: 'equal' };
  // For a linearizable key, the new owners hold everything that was decided, because under `both` nothing was decided without them.
  if (isLinearizableRecord(own.record)) return { kind: 'equal' };
  const theirs = await peer.read(recordKey);
  if (theirs.kind === 'failed') return theirs;
  if (theirs.kind === 'damaged') return { kind: 'damaged' };
  if (theirs.kind === 'found') {
    const [known, held] = [decodeRecord(theirs.record, crc32), decodeRecord(own.record, crc32)];
    // Equal clocks are not enough: a replica that has superseded one attempt at a request also drops the other attempts.
    if (mergeRecords(known, held, 'siblings') === known) return { kind: 'equal' };
  }
  const sent = await peer.merge(recordKey, () => own.record);
  if (sent.kind !== 'merged') return sent;
  return { kind: sent.changed ? 'repaired' : 'equal' };
}

function isSame(a: StoredRead, b: StoredRead): boolean {
  if (a.kind === 'found' && b.kind === 'found') return equalBytes(a.record, b.record);
  return a.kind === 'absent' && b.kind === 'absent';
}
