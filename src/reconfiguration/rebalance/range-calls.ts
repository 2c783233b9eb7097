/** Sends the records of a partition to a node that is to hold them. This is the answering side of partition-copy.ts. */

import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { RangeEntry } from '../../gen/kindred/peer/v1/peer.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';

export interface RangeCallsDependencies {
  /**
   * The records of a partition on the disk, in ascending order of keys, beginning with this key. They come in blocks, because
   * waiting for each record would cost more than everything else here. Buckets that `node` does not want may be left out. Rejects
   * with EngineError.
   */
  readonly blocks: (
    partition: PartitionId,
    from: Uint8Array,
    node: NodeId,
  ) => AsyncIterable<readonly { readonly entries: readonly StoredEntry[] }[]>;
  /** Whether the node gets the key in the change that is under way, or has lost it with its store. */
  readonly isWanted: (node: NodeId, recordKey: Uint8Array, partition: PartitionId) => boolean;
}

type StoredEntry = readonly [
  recordKey: Uint8Array,
  read: { readonly kind: 'found'; readonly record: Uint8Array } | { readonly kind: 'absent' | 'damaged' },
];

const bytesMax = 4 * 1024 * 1024;
/**
 * Ranges that are read at the same time. A new owner asks for many at once, and reading all of them together would delay clients.
 */
const readsMax = 2;

/** The handler of `readRange`. */
export function rangeCalls({
  blocks: blocksOf,
  isWanted,
}: RangeCallsDependencies): Required<Pick<PeerCallHandlers, 'readRange'>> {
  let reads = 0;
  const waiting: (() => void)[] = [];
  const inTurn = async <Response>(read: () => Promise<Response>): Promise<Response> => {
    if (reads === readsMax) await new Promise<void>((resolve) => waiting.push(resolve));
    else reads++;
    try {
      return await read();
    } finally {
      const next = waiting.shift();
      if (next === undefined) reads--;
      else next();
    }
  };
  const read = async (
    node: string,
    partition: PartitionId,
    from: Uint8Array,
    limit: number,
  ): Promise<{ readonly entries: RangeEntry[]; readonly more: boolean }> => {
    const entries: RangeEntry[] = [];
    let bytes = 0;
    for await (const blocks of blocksOf(partition, from, node as NodeId)) {
      for (const [key, stored] of blocks.flatMap((block) => block.entries)) {
        if (bytes >= limit) return { entries, more: true };
        // A damaged record is repaired by a comparison, which asks all owners.
        if (stored.kind !== 'found' || !isWanted(node as NodeId, key, partition)) continue;
        entries.push({ key, record: stored.record });
        bytes += key.length + stored.record.length;
      }
    }
    return { entries, more: false };
  };
  return {
    readRange: async ({ partition, after, bytesMax: wanted }, { node }) => {
      const limit = Math.min(bytesMax, Math.max(1, wanted));
      // The first possible next key. Copied, because the bytes of a call are part of its frame, which may be used again while the
      // disk is read.
      const from = new Uint8Array(after.length === 0 ? 0 : after.length + 1);
      from.set(after);
      const value = await inTurn(() => read(node, partition as PartitionId, from, limit));
      return { $case: 'recordRange', value };
    },
  };
}
