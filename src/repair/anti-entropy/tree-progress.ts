/** What the trees of a node are doing. */
export interface TreeProgress {
  readonly partitions: number;
  /** Partitions whose trees are not complete yet. */
  readonly unbuilt: number;
  /** Partitions that wait to be read, including the one that is being read. */
  readonly waiting: number;
  /** Partitions whose trees are stored as they are. */
  readonly stored: number;
  /** Partitions and records read since the start. */
  readonly rebuilt: number;
  readonly keysRead: number;
  /** Partitions that were read again and had other trees than those that were kept. */
  readonly repaired: number;
}
