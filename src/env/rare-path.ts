/**
 * Fault injection points: places where production code can take a legal but rare path. The simulator takes these paths often
 * (FoundationDB's BUGGIFY: Zhou et al., SIGMOD 2021, section 4.3), whereas a real node takes them only when it must.
 *
 * None of the paths violates a guarantee. Load, a failed disk or a slow peer can trigger any of them at any time, and a comment at
 * each site explains why the path is safe.
 */

export type RarePath =
  /** A group commit defers some queued operations to the next commit. */
  | 'group-commit-cut-short'
  /** A frame to a peer defers some queued calls to the next frame. */
  | 'peer-frame-cut-short'
  /** Calls to a peer wait one tick longer than necessary. */
  | 'peer-flush-late'
  /** A frame to a peer defers some queued replies to the next frame. */
  | 'peer-replies-cut-short'
  /** A cached record is read from disk. */
  | 'record-cache-misses'
  /** The cache warmer adds a page of records one second after it has read them. */
  | 'cache-fill-late'
  /** A request waits for an asynchronous read of its record, as if the disk were slow. */
  | 'reads-seem-slow'
  /** A replica rejects a peer's call as if it were overloaded. */
  | 'replica-overloaded'
  /** A read contacts the replicas in reverse order, with this node last. */
  | 'read-farthest-first'
  /** A read requests full records instead of digests. */
  | 'read-no-digests'
  /** A matching digest is treated as different, so the records are fetched and merged. */
  | 'read-digest-differs'
  /** A read sends a hedged request immediately. */
  | 'hedge-at-once'
  /** An epoch lease grants only one epoch, so the first write of the next new key must wait for another lease. */
  | 'epoch-lease-of-one'
  /** A replica runs out of epochs and switches to a new ID. */
  | 'epochs-used-up'
  /** A replica starts a new epoch for a key unnecessarily, which adds an entry to the key's vector clock. */
  | 'epoch-not-continued'
  /** A read is coalesced with another read of its key, as if the key were hot. */
  | 'reads-share-early'
  /** A read repairs all replicas even though none is stale. */
  | 'repair-needlessly'
  /** A repair is dropped as if the queue were full. */
  | 'repair-backlog-full'
  /** Each hint replay run sends only one hint. */
  | 'hint-batch-of-one'
  /** An acknowledged hint is kept and replayed again. */
  | 'hint-delivered-twice'
  /** A partition's Merkle trees are rebuilt even though they are correct. */
  | 'tree-read-needlessly'
  /** A partition's Merkle trees are saved right after a write. */
  | 'tree-stored-early'
  /** A replica omits a partition's hash, which forces a scan to compare the replicas' key lists instead. */
  | 'scan-without-hash'
  /** A leader steps down after it has committed a journal entry, and before it has written the records. */
  | 'entry-abandoned'
  /** A replica lists its keys as if it were still building its key index. */
  | 'scan-without-index'
  /** A scan page ends after one record. */
  | 'scan-page-of-one'
  /** Watchers receive one changed key at a time. */
  | 'watch-piece-of-one'
  /** An anti-entropy exchange finishes one second late, as if it had many keys to compare. */
  | 'comparison-ends-late'
  /** An anti-entropy exchange lists one key per request. */
  | 'comparison-page-of-one'
  /** Admission control rejects a request as if the node were overloaded. */
  | 'admission-refuses'
  /** A pipeline accepts one operation at a time. */
  | 'pipeline-of-one';
