/** Branded identifier types, so that passing the wrong kind of ID is a compile error. */

declare const brand: unique symbol;

/** The configured name of a node, `[a-z0-9-]{1,63}`. A node that gets a new disk keeps its name but gets a new replica ID. */
export type NodeId = string & { readonly [brand]: 'NodeId' };

/**
 * A store's random ID, a positive integer below 2^53 that is saved in the store. A node gets a new ID when its data directory is
 * emptied, restored or replaced, because the node may have lost acknowledged writes. When a store runs out of epochs, it uses
 * `nextReplicaId` for its new dots.
 */
export type ReplicaId = number & { readonly [brand]: 'ReplicaId' };

/**
 * The lower 43 bits of a replica ID identify the store. The upper 10 bits are incremented each time the store runs out of epochs.
 */
const stores = 2 ** 43;
const idsOfStore = 2 ** 10;
const epochsOfId = 2 ** 32;

/** The index of one of the ring's Q equal ranges. */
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

/** Returns the part of a replica ID that identifies its store. */
export function storeOf(replicaId: number): number {
  return replicaId % stores;
}

/** Returns the ID that a store uses after it runs out of epochs. The sequence wraps around after 1,024 IDs. */
export function nextReplicaId(replicaId: number): ReplicaId {
  const next = replicaId + stores;
  return (next <= Number.MAX_SAFE_INTEGER ? next : storeOf(replicaId)) as ReplicaId;
}

/** Returns an epoch's position in its store's history, which may span several replica IDs. `madeWith` is the store's first ID. */
export function epochPlace(
  madeWith: number,
  { replica, epoch }: { readonly replica: number; readonly epoch: number },
): number {
  const idsBefore = (Math.floor(replica / stores) - Math.floor(madeWith / stores) + idsOfStore) % idsOfStore;
  return idsBefore * epochsOfId + epoch;
}

/** The replica ID in the dots that represent revisions of linearizable keys. No real store has this ID. */
export const revisionReplica: ReplicaId = replicaId(1);
