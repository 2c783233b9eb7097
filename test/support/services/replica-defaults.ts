import type { Bucket } from '../../../src/core/layout/bucket.ts';
import type { ReplicaDependencies } from '../../../src/replica/replica.ts';

/** The dependencies of a replica in a cluster without CRDTs, quotas, vector clock compaction or map changes. */
export const replicaDefaults: Pick<
  ReplicaDependencies,
  | 'closeEpochs'
  | 'crdtUse'
  | 'hasStates'
  | 'hasTouches'
  | 'hasOlderMember'
  | 'isFull'
  | 'diskGuard'
  | 'serving'
> = {
  closeEpochs: (record) => record,
  hasTouches: () => true,
  hasStates: () => false,
  crdtUse: { hasHeldCrdts: false, noteCrdt: () => {} },
  hasOlderMember: () => false,
  isFull: () => false,
  diskGuard: { checkWrite: () => {}, checkMerge: () => {} },
  serving: () => 1,
};

export const siblingBucket: Bucket = {
  name: 'default',
  replication: 3,
  readLevel: 'quorum',
  writeLevel: 'quorum',
  durability: 'sync-quorum',
  handoff: 'strict',
  conflictPolicy: 'siblings',
  blindWrite: 'overwrite',
  siblingsWarn: 25,
  siblingsMax: 100,
  ttlMs: undefined,
  valueBytesMax: 1024,
};
