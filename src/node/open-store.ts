import { planMemory } from '../config/memory-budget.ts';
import { type Logger, loggedKey } from '../observe/log.ts';
import { vetoFoundings } from '../reconfiguration/founding/cluster-search.ts';
import { type DataStore, openDataStore } from '../storage/data-store.ts';
import { stoppedBecause } from '../storage/engines/engine-failure.ts';
import { openEngine } from '../storage/engines/open-engine.ts';
import { logFailure } from '../storage/log-failure.ts';
import { logMigration, progressLogger } from '../storage/migration/migration-log.ts';
import { enterCluster } from './enter-cluster.ts';
import { type Foundation, peerNetworkOf } from './foundation.ts';
import { logRollback } from './log-rollback.ts';
import type { NodeOverrides } from './node-overrides.ts';

/** Opens the store, and waits until it has a cluster. Rejects like `enterCluster`. */
export async function openStore(foundation: Foundation, overrides: NodeOverrides): Promise<DataStore> {
  const endVeto = vetoFoundings(foundation, () => peerNetworkOf(foundation, overrides));
  const store = await openMigrated(foundation, overrides).finally(endVeto);
  const { clusterWait } = overrides;
  try {
    if (clusterWait !== undefined) await enterCluster(foundation, store.identity, overrides, clusterWait);
  } catch (error) {
    await store.close();
    throw error;
  }
  return store;
}

/** Opens the data directory, and logs any migration or recovery. Rejects with EngineError, IdentityError or the signal's reason. */
async function openMigrated(foundation: Foundation, overrides: NodeOverrides): Promise<DataStore> {
  const { config, env, log, metrics, layout, diskGuard, background } = foundation;
  const rollback = logRollback(foundation);
  const store = await openDataStore(
    {
      env,
      openEngine: (options) => (overrides.openEngine ?? openEngine)({ ...options, rollback }),
      ...(overrides.quarantine !== undefined && { quarantine: overrides.quarantine }),
      hasSpace: () => !diskGuard.isLow,
      onQueued: (bytes) => diskGuard.queued(bytes),
      onCommit: (batch) => {
        diskGuard.wrote(batch.bytes);
        if (batch.sync) metrics.walFsyncSeconds.observe(batch.seconds);
      },
    },
    {
      kind: config.storage.engine,
      path: config.storage.path,
      integrityCheck: config.storage.integrityCheck,
      memory: planMemory(config.memory.budgetBytes),
      diskStores: diskGuard.diskStores,
      clusterId: config.cluster.id,
      copyOf: config.storage.copyOf,
      nodeId: config.node,
      members: layout.members,
      offlineUpgrade: config.storage.offlineUpgrade || overrides.offlineUpgrade === true,
      reserveBytes: config.storage.reserveBytes,
      onProgress: progressLogger(log, env.clock),
      signal: overrides.migrationSignal,
      partitionCount: config.cluster.partitions,
      commit: { backlogBytesMax: planMemory(config.memory.budgetBytes).peerQueueBytes },
      hintBytesMax: config.hints.bytesMax,
      decideLayout: (written) => layout.decide(written),
      ...(overrides.newestFormat !== undefined && { newestFormat: overrides.newestFormat }),
    },
  );
  logMigration(log, store, config.storage.offlineUpgrade);
  logRecovery(store, log, config.storage.path);
  await diskGuard.open(
    () => store.reusableBytes(),
    () => store.compaction?.tableBytes() ?? 0,
    () => store.valueFileBytes(),
  );
  background.onMeasurement(
    (nowMs) => void diskGuard.poll(nowMs).catch(logFailure(log, 'measuring the free disk space')),
  );
  metrics.diskLow.readWith(() => Number(diskGuard.isLow) + Number(diskGuard.isFull));
  store.onFailure((error) => {
    // Writes that arrive during shutdown are rejected too, but that isn't a disk failure.
    if (error.code === 'closed') return;
    log.fatal(
      { error },
      `${stoppedBecause(error)}, so the node no longer acknowledges writes: ${error.message}`,
    );
  });
  store.records.onCorrupt((recordKey) => {
    metrics.corruptRecords.add();
    log.error(
      loggedKey(recordKey),
      'a stored record failed its checksum; it will be repaired from the other replicas and is not served until then',
    );
  });
  return store;
}

function logRecovery(store: DataStore, log: Logger, path: string): void {
  if (store.tailDropped && store.identity.formerReplicaId === undefined) {
    log.warn(
      'dropped a partially written batch at the end of the log. A crash or a power failure can leave one. No write that is known to ' +
        'have been synced is missing',
    );
  }
  if (store.quarantinedAt !== undefined) {
    log.warn(
      { setAsideTo: store.quarantinedAt, path },
      `this node's data is older than tombstones that the other replicas have garbage-collected, so it was moved to ` +
        `${store.quarantinedAt}. The node is starting empty with a new replica ID, and will be rebuilt from its peers. Nothing was ` +
        'deleted: remove that directory when you no longer need it',
    );
  }
  const { replicaId, formerReplicaId } = store.identity;
  if (formerReplicaId !== undefined) {
    log.warn(
      { replica: replicaId.toString(16), formerReplica: formerReplicaId.toString(16) },
      'the data directory is a copy or an earlier state (restored, moved to another disk, or cloned), so the node took a new replica ID. Its ' +
        'data will be merged with the other replicas. Writes that the node acknowledged after the copy was ' +
        'made are missing from it until anti-entropy or QUORUM reads repair them',
    );
  }
}
