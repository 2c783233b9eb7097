/**
 * The storage formats that a running node knows. A release refuses to open a store whose format it can't read. The numbers are written to
 * disk and sent to peers, and must never change. docs/internals/storage-format.md lists all of them.
 */

/** The format of an empty store that is still looking for its cluster. Every release reads it. */
export const firstFormat = 1;
/** The lowest format of a store that serves requests. It can hold every record of the formats before it (storage/migration). */
export const baseFormat = 14;
/** The front log may have writes that RocksDB lacks. The engine stores this number only for that time, and hides it from its callers. */
export const frontLogFormat = 15;
/** A store keeps its key index from this format on. */
export const keyIndexFormat = 16;
/** The format of a new cluster. An upgraded cluster adopts it once every member can read it (membership/cluster-version.ts). */
export const newestFormat = 16;
