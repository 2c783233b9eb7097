/**
 * Decides when a cluster starts writing a new storage format. A node must never receive a record that it can't read, and every node
 * must be able to downgrade as long as any member runs an older release.
 *
 * A new cluster gets its format from its founding. An upgraded cluster switches in two steps, and needs no leader. Once every member
 * can read the new format, each member raises the format of its store. From then on, older releases refuse to open that member's
 * data directory, and the member rejects peers that can't read the format. Once every store has the new format, any node may write
 * records in it. A store that is created later adopts the format of the first peer that it connects to.
 */

import { firstFormat, shardsFormat } from '../../core/format-numbers.ts';

export interface StorageFormats {
  /** The newest format that the member's release can read. */
  readonly reads: number;
  /** The format of the member's store. The store contains no records in a newer format. */
  readonly holds: number;
  /** The newest format that the member may write. If one member may write a format, then all members may. */
  readonly writes: number;
}

/**
 * Returns this node's next formats, which are never lower than `own`. A node adopts a format only if it is `wanted`, or if another
 * member has it. A cluster that uses no new features can therefore always be downgraded.
 */
export function nextFormats(
  own: StorageFormats,
  wanted: readonly number[],
  others: readonly StorageFormats[],
): StorageFormats {
  const newestOf = (formats: readonly number[], limit: number): number =>
    Math.max(firstFormat, ...formats.filter((format) => format <= limit));
  const written = newestOf([own.writes, ...others.map(({ writes }) => writes)], own.reads);
  const readByAll = Math.min(own.reads, ...others.map(({ reads }) => reads));
  const held = others.map(({ holds }) => holds);
  const holds = Math.max(own.holds, written, newestOf([...wanted, ...held], readByAll));
  return { reads: own.reads, holds, writes: Math.max(written, Math.min(holds, ...held)) };
}

/** Encodes the gossip entry for a store's format. `written` is the newest format that this process may write. */
export function encodeFormatEntry(format: number, generation: number, written: number = firstFormat): string {
  return written > firstFormat ? `${format} ${generation} ${written}` : `${format} ${generation}`;
}

/**
 * Returns a member's formats. `running` describes its current process. A member that is down has none, and may return with any
 * release. The store's format in an entry counts only for the process that published it, because the next one may have another store.
 */
export function formatsIn(
  entry: string | undefined,
  running: { readonly reads: number; readonly generation: number } | undefined,
): StorageFormats {
  const [holds, generation, writes] = (entry ?? '').split(' ').map(Number);
  return {
    reads: running?.reads ?? firstFormat,
    holds: (generation === running?.generation && holds) || firstFormat,
    writes: writes || firstFormat,
  };
}

/**
 * Releases 0.6.0 and 0.7.0 recorded no format at a founding. Their stores report `native` instead, until they meet an earlier release
 * and report `upgraded`. Returns the format that such a founding implies.
 */
export function impliedFormat(own: string, others: readonly (string | undefined)[]): number {
  const states = [own, ...others];
  const isNative = states.includes('native') && !states.includes('upgraded');
  return isNative && others.some((state) => state !== undefined) ? shardsFormat : firstFormat;
}
