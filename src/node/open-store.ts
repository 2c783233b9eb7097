/** Opens the data directory of a node, and logs what operators have to know about it. */

import type { Config } from '../config/config.ts';
import type { Env } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import type { Identity } from '../replica/replica.ts';
import { type DataStore, openDataStore } from '../storage/data-store.ts';
import { stoppedBecause } from '../storage/engines/engine-failure.ts';
import { openEngine } from '../storage/engines/open-engine.ts';
import type { Foundation } from './foundation.ts';
import type { NodeOverrides } from './node-overrides.ts';

/** Opens the data directory, and logs what was found there. Rejects with EngineError or IdentityError. */
export async function openStore(
  { env, log, metrics, layout }: Foundation,
  config: Config,
  overrides: NodeOverrides,
): Promise<DataStore> {
  const store = await openDataStore(
    {
      env,
      openEngine: overrides.openEngine ?? openEngine,
      ...(overrides.quarantine !== undefined && { quarantine: overrides.quarantine }),
      onCommit: (batch) => {
        if (batch.sync) metrics.walFsyncSeconds.observe(batch.seconds);
      },
    },
    {
      kind: config.storage.engine,
      path: config.storage.path,
      integrityCheck: config.storage.integrityCheck,
      clusterId: config.cluster.id,
      nodeId: config.node,
      partitionCount: config.cluster.partitions,
      hintBytesMax: config.hints.bytesMax,
      decideLayout: (written) => layout.decide(written),
      ...(overrides.newestFormat !== undefined && { newestFormat: overrides.newestFormat }),
    },
  );
  tellWhatWasFound(store, log, config.storage.path);
  store.onFailure((error) => {
    // What arrives while the store closes is refused too, and is no failure of the disk.
    if (error.code === 'closed') return;
    log.fatal({ error }, `${stoppedBecause(error)}, nothing is acknowledged any more: ${error.message}`);
  });
  store.records.onCorrupt((recordKey) => {
    metrics.corruptRecords.add();
    log.error(
      { recordKey: Buffer.from(recordKey).toString('base64') },
      'a stored record failed its checksum: it is not served, and is repaired from its other replicas',
    );
  });
  return store;
}

function tellWhatWasFound(store: DataStore, log: Logger, path: string): void {
  if (store.tailDropped) {
    log.warn(
      'the log ended in a half-written batch, which was dropped: what a power failure leaves of writes that nobody ' +
        'acknowledged. Rotted bits at its very end look the same; then acknowledged writes are missing here, and the ' +
        'other replicas have them',
    );
  }
  if (store.quarantinedAt !== undefined) {
    log.warn(
      { setAsideTo: store.quarantinedAt, path },
      `the data of this node were older than deletions that the other replicas have since forgotten: they were set aside in ` +
        `${store.quarantinedAt}, and the node begins empty, under a new replica id, to be rebuilt from its peers. Nothing was ` +
        'deleted: remove the directory when nobody needs it any more',
    );
  }
  const { replicaId, formerReplicaId } = store.identity;
  if (formerReplicaId !== undefined) {
    log.warn(
      { replica: replicaId.toString(16), formerReplica: formerReplicaId.toString(16) },
      'the data directory is a copy or an earlier state (restored, moved to another disk, or cloned): the node took a new replica id. What the ' +
        'directory holds is merged with what the other replicas have. Writes that the node acknowledged after the copy was ' +
        'made are missing here until comparisons with the other replicas, or reads at QUORUM, have brought them back',
    );
  }
}

/** Who this store is, as the replica asks it. */
export function identityOf(store: DataStore, env: Env): Identity {
  const { identity } = store;
  const { epochs } = identity;
  return {
    get replica() {
      return epochs.replica;
    },
    get epochFloor() {
      return epochs.epochFloor;
    },
    get opensEpoch() {
      return env.rarePath('epoch-not-continued');
    },
    nextEpoch: () => epochs.nextEpoch(),
    get epochsLeft() {
      return epochs.epochsLeft;
    },
    ensureEpochs: () => epochs.ensureEpochs(),
    markBufferedDots: () => identity.markBufferedDots(),
  };
}
