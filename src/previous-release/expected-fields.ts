/** Fields of peer calls that this release ignores, but that release 0.8.0 still reads. */

/** Without this field, a replica lists its tombstones too. */
export const listFields = { omitsDeleted: true } as const;

/** Without this field, a replica syncs the whole bucket instead of the watched keys. */
export const settleFields = { onlyWatched: true } as const;

/** Without `reverse`, a scan takes a descending page for an ascending one, and rejects it. */
export function pageFields(reverse: boolean): { readonly reverse: boolean } {
  return { reverse };
}
