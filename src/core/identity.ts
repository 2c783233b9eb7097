/** Names of things that must never be mistaken for one another. */

declare const brand: unique symbol;

/** The configured name of a node: `[a-z0-9-]{1,63}`. It may get a new disk, and then a new replica id. */
export type NodeId = string & { readonly [brand]: 'NodeId' };

/**
 * A data store's random id, a positive integer below 2^53, made with the store and kept inside it. A node whose data
 * directory is emptied, restored or replaced gets a new one, because it can no longer prove what it acknowledged. In dots
 * it is followed by `nextReplicaId` once the store has used up its epochs.
 */
export type ReplicaId = number & { readonly [brand]: 'ReplicaId' };

/** Ids of stores differ in their lower 43 bits; the upper 10 count the ids that one store has gone through. */
const stores = 2 ** 43;
const idsOfStore = 2 ** 10;
/** Epochs under one id. */
const epochsOfId = 2 ** 32;

/** Index of one of the Q equal cuts of the ring. */
export type PartitionId = number & { readonly [brand]: 'PartitionId' };

export function nodeId(text: string): NodeId {
  return text as NodeId;
}

export function replicaId(value: number): ReplicaId {
  return value as ReplicaId;
}

export function partitionId(index: number): PartitionId {
  return index as PartitionId;
}

/** The part that all ids of one store share, and that no two stores share. It tells which store made a dot. */
export function storeOf(replicaId: number): number {
  return replicaId % stores;
}

/** The next id for dots of a store that has used up all epochs under this one. After the 1,024th id comes the first one again. */
export function nextReplicaId(replicaId: number): ReplicaId {
  const next = replicaId + stores;
  return (next <= Number.MAX_SAFE_INTEGER ? next : storeOf(replicaId)) as ReplicaId;
}

/**
 * The place of an epoch among all that a store gives out, also under its later ids: the next epoch has a greater one. `madeWith`: the id
 * that the store was made with.
 */
export function epochPlace(
  madeWith: number,
  { replica, epoch }: { readonly replica: number; readonly epoch: number },
): number {
  const idsBefore = (Math.floor(replica / stores) - Math.floor(madeWith / stores) + idsOfStore) % idsOfStore;
  return idsBefore * epochsOfId + epoch;
}

/** Stands for whichever node leads a linearizable key. No data store has this id. */
export const revisionReplica: ReplicaId = replicaId(1);
