import type { ReplicaDependencies } from '../../../src/replica/replica.ts';

/** The dependencies of a replica in a cluster without CRDTs, quotas, vector clock compaction or map changes. */
export const replicaDefaults: Pick<ReplicaDependencies, 'closeEpochs' | 'hasStates' | 'isFull' | 'serving'> =
  {
    closeEpochs: (record) => record,
    hasStates: () => false,
    isFull: () => false,
    serving: () => 1,
  };
