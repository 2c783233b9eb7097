/** The status of a node's Merkle trees. */
export interface TreeProgress {
  readonly partitions: number;
  /** Partitions whose trees are not complete yet. */
  readonly unbuilt: number;
  /** Partitions that are queued for a rebuild or are being rebuilt. */
  readonly waiting: number;
  /** Partitions whose current trees are saved. */
  readonly stored: number;
  /** Partitions and records read since startup. */
  readonly rebuilt: number;
  readonly keysRead: number;
  /** The number of partitions whose trees, when rebuilt from disk, differed from the ones in memory. */
  readonly repaired: number;
}
