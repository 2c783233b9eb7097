package io.kindred.client;

/** How durably a replica must store a write before its acknowledgment counts. */
public enum Durability {
  /** The write is in the replica's log, but possibly only in the OS page cache. */
  BUFFERED,
  /** At least one acknowledging replica has fsynced the write. */
  SYNC_ONE,
  /** Every replica that counts toward the consistency level has fsynced the write. */
  SYNC_QUORUM
}
