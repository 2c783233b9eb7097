/**
 * Every storage format, in order. Each format adds something that earlier releases would misread, so those releases refuse to open a
 * store that has adopted it. The numbers are written to disk and sent to peers, and must never change.
 *
 * A store adopts a format in one of four ways:
 * - At a founding: a new cluster starts with the newest format (core/cluster-uid.ts).
 * - With a map: the store saves a cluster map that needs the format (reconfiguration/core/map-format.ts).
 * - Negotiated: the members agree on the format when one of them first needs it (membership/core/storage-format.ts).
 * - Local: the store adopts the format alone, and doesn't report it to peers (`IdentityStore.adoptLocalFormat`).
 */

/** Every release reads this format. */
export const firstFormat = 1;
/** With a map. Adds stored cluster maps. */
export const clusterMapFormat = 2;
/** With a map. Adds deleted buckets, and buckets whose replication factor has changed. */
export const changedBucketsFormat = 3;
/** Negotiated. Adds compacted vector clocks (causality/closed-epochs.ts). */
export const closedEpochsFormat = 4;
/** Negotiated. Adds CRDT values. */
export const dataTypesFormat = 5;
/** With a map. Adds the records and promises of linearizable keys. */
export const linearizableFormat = 6;
/** With a map. Adds access policies, which earlier releases would not enforce. */
export const accessFormat = 7;
/** Negotiated. Adds key groups (layout/record-key.ts). */
export const groupsFormat = 8;
/** Local. Adds value files. A store adopts this format when it writes its first large value. */
export const valueFilesFormat = 9;
/** With a map. Adds regions. Earlier releases would ignore them, and would place keys on other replicas. */
export const regionsFormat = 10;
/** Negotiated. Adds the intents, leases and status records of transactions. */
export const transactionsFormat = 11;
/** Local. The directory uses RocksDB. Only the placeholder for earlier releases stores this number (migration/library-switch.ts). */
export const rocksDbFormat = 12;
/** With a map. Adds shards. Earlier releases would treat each shard as a machine, and would place keys on other replicas. */
export const shardsFormat = 13;
/** Negotiated. Adds touches to versions, expiry options to the checksums of requests, and the journal. */
export const touchesFormat = 14;
/** Local. The front log may have writes that RocksDB lacks. The engine stores this number only for that time, and hides it from its callers. */
export const frontLogFormat = 15;

/** The format that every open store has at least. It can hold every record of the formats before it. */
export const baseFormat = 14;
/** The newest format that this release accepts in a store's identity, and offers to its peers. */
export const newestFormat = 16;
