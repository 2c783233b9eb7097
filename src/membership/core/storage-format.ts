/**
 * Decides when a cluster starts writing a new storage format. A node must never receive a record that it can't read, and every node
 * must be able to downgrade as long as any member runs the previous release.
 *
 * A new cluster gets its format from its founding. An upgraded cluster switches in two steps, and needs no leader. Once every member
 * can read the new format, each member raises the format of its store. From then on, that release refuses to open that member's
 * data directory, and the member rejects peers that can't read the format. Once every store has the new format, any node may write
 * records in it. A store that is created later adopts the format of the first peer that it connects to.
 */

import { baseFormat } from '../../core/format-numbers.ts';

export interface StorageFormats {
  /** The newest format that the member's release can read. */
  readonly reads: number;
  /** The format of the member's store. The store contains no records in a newer format. */
  readonly holds: number;
  /** The newest format that the member may write. If one member may write a format, then all members may. */
  readonly writes: number;
}

/** Returns this node's next formats, which are never lower than `own`. */
export function nextFormats(own: StorageFormats, others: readonly StorageFormats[]): StorageFormats {
  const readable = others.map(({ writes }) => writes).filter((format) => format <= own.reads);
  const written = Math.max(own.writes, ...readable);
  const readByAll = Math.min(own.reads, ...others.map(({ reads }) => reads));
  const holds = Math.max(own.holds, written, readByAll);
  const heldByAll = Math.min(holds, ...others.map((other) => other.holds));
  return { reads: own.reads, holds, writes: Math.max(written, heldByAll) };
}

/** Encodes the gossip entry for a store's format. `written` is the newest format that this process may write. */
export function encodeFormatEntry(format: number, generation: number, written: number): string {
  return `${format} ${generation} ${written}`;
}

/**
 * Returns a member's formats. `running` describes its current process. A member that is down has none, and may return with the
 * previous release. The store's format in an entry counts only for the process that published it, because the next one may have another store.
 */
export function formatsIn(
  entry: string | undefined,
  running: { readonly reads: number; readonly generation: number } | undefined,
): StorageFormats {
  const [holds, generation, writes] = (entry ?? '').split(' ').map(Number);
  return {
    reads: running?.reads ?? baseFormat,
    holds: (generation === running?.generation && holds) || baseFormat,
    writes: writes || baseFormat,
  };
}
