/**
 * When a cluster begins to write a new storage format. No node may ever be sent what it cannot read, and while any member runs an
 * earlier release everybody may still go back to that one.
 *
 * It takes two steps, without a leader. Once every member reads the new format, each raises the format of its store: from then on
 * an earlier release refuses the data directory, and the node talks to nobody who cannot read the format. Once every member's store
 * has it, anybody may write it. A store that begins empty later takes the format of the first node that it talks to.
 */

export interface StorageFormats {
  /** The newest that the member's release reads. */
  readonly reads: number;
  /** Of its store: nothing in it is newer. */
  readonly holds: number;
}

/** The format that every release reads. */
export const firstFormat = 1;

/**
 * Returns the format that a node tries to switch the cluster to. A cluster adopts an optional format only when a node needs or already
 * has it and every member can read it, so a cluster that uses no new feature can always downgrade.
 *
 * `holds` is the format of this node's store. `othersRead` has the newest format that each other member reads, or `undefined` for a
 * member that is down.
 */
export function targetFormat(
  holds: number,
  optional: readonly { readonly format: number; readonly isWanted: boolean }[],
  othersRead: readonly (number | undefined)[],
): number {
  const adoptable = optional.filter(
    ({ format, isWanted }) =>
      (isWanted || holds >= format) && othersRead.every((reads) => reads !== undefined && reads >= format),
  );
  return Math.max(firstFormat, ...adoptable.map(({ format }) => format));
}

/** What a process tells of its store's format by gossip. `generation`: of the process. `written`: the newest that it may write. */
export function formatNews(format: number, generation: number, written: number = firstFormat): string {
  return written > firstFormat ? `${format} ${generation} ${written}` : `${format} ${generation}`;
}

/**
 * The newest format that a member may write, by its news. If one may, all may: every store had the format then, and those that came later
 * have taken it. So news of an earlier process count, too. Earlier releases do not tell.
 */
export function writtenIn(news: string | undefined): number {
  const written = Number((news ?? '').split(' ')[2]);
  return Number.isSafeInteger(written) ? written : firstFormat;
}

/**
 * The format of a member's store, by its news. News of an earlier process don't count, because its store may have been another.
 * Releases that tell nothing have the first format.
 */
export function formatIn(news: string | undefined, generation: number): number {
  const [format, teller] = (news ?? '').split(' ').map(Number);
  return teller === generation && Number.isSafeInteger(format) ? (format as number) : firstFormat;
}

/** The format to which a store is raised. `others`: all other members; `undefined` for one that is not up. */
export function formatToHold(own: StorageFormats, others: readonly (StorageFormats | undefined)[]): number {
  let readByAll = own.reads;
  for (const other of others) {
    // It may come back with an earlier release.
    if (other === undefined) return own.holds;
    readByAll = Math.min(readByAll, other.reads);
  }
  return Math.max(own.holds, readByAll);
}

/** The newest format that may be written. Once true, it stays so: `before` is what was found earlier. */
export function formatToWrite(
  own: StorageFormats,
  others: readonly (StorageFormats | undefined)[],
  before: number,
): number {
  let heldByAll = own.holds;
  for (const other of others) heldByAll = Math.min(heldByAll, other?.holds ?? firstFormat);
  return Math.max(before, heldByAll);
}
