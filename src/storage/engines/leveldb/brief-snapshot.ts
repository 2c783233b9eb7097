/**
 * Works around google/leveldb#320, which affects the LevelDB 1.20 in classic-level. While a snapshot is open, a compaction keeps
 * several versions of a key, and can split them across two tables. A later compaction may move only the newer table down a level.
 * Gets search from the top, so they then return an overwritten or deleted value.
 */

import type { ClassicLevel } from 'classic-level';

type Snapshot = ReturnType<ClassicLevel['snapshot']>;

/**
 * Calls `start` with a snapshot, and releases the snapshot before returning. `start` must create its iterator synchronously. The
 * iterator's view still doesn't change, because the iterator pins the tables and memtables that it reads.
 *
 * Create every iterator this way. If classic-level isn't given a snapshot, it holds one of its own until the iterator is closed.
 */
export function withBriefSnapshot<Result>(
  level: Pick<ClassicLevel, 'snapshot'>,
  start: (snapshot: Snapshot) => Result,
): Result {
  const snapshot = level.snapshot();
  // Disable the snapshot's reference counting. Otherwise, the library would delay the release or reject the
  // iterator's reads.
  snapshot.ref = snapshot.unref = () => undefined;
  try {
    return start(snapshot);
  } finally {
    void snapshot.close();
  }
}
