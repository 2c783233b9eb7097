/** Reads or creates the identity of a store, and gives a copy a new replica ID. */

import { decodeMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { renamedMap } from '../../core/cluster-map/renamed-map.ts';
import { baseFormat } from '../../core/format-numbers.ts';
import type { ReplicaId } from '../../core/identity.ts';
import type { Env } from '../../env/env.ts';
import type { EngineOperation } from '../engine.ts';
import { number64 } from '../number64.ts';
import { nextLease } from './epoch-lease.ts';
import {
  corruptIdentity,
  hasRecordsOrHints,
  type IdentityOptions,
  put,
  putEpochs,
  putText,
  readIdentity,
  remove,
  type StoredIdentity,
} from './identity-format.ts';
import { IdentityStore } from './identity-store.ts';
import { layoutToServe } from './opened-layout.ts';
import type { StoreDependencies } from './store-dependencies.ts';

/** Opens the identity of a store, or creates one in an empty store. Throws IdentityError or EngineError. */
export async function openIdentityStore(
  deps: StoreDependencies,
  options: IdentityOptions,
): Promise<IdentityStore> {
  const found = await readIdentity(deps, options);
  const isSeparating = found !== undefined && found.clusterId !== options.clusterId;
  const stored = isSeparating ? separated(found, options) : found;
  const isEmpty = stored?.clusterMap === undefined && !(await hasRecordsOrHints(deps.engine));
  // The configuration file determines placement only until the first cluster map is stored.
  const layout =
    stored?.clusterMap === undefined ? layoutToServe(stored?.layout, options, !isEmpty) : undefined;
  const former: StoredIdentity = stored ?? {
    ...newId(deps.env),
    clusterId: options.clusterId,
    format: baseFormat,
    writtenFormat: baseFormat,
    highWaterMicros: 0,
    endedClean: true,
    bufferedDots: false,
    mark: undefined,
    setBack: false,
    runningMs: 0,
    formerReplicaId: 0,
    formerMark: 0,
    bornMark: 0,
    layout: undefined,
    clusterMap: undefined,
    mapVotes: undefined,
    peerAddresses: undefined,
    foundingRecord: undefined,
    foundingVotes: undefined,
    peerReleases: undefined,
    claims: undefined,
    addressHistory: undefined,
  };
  const { mark } = deps.engine;
  // A volume snapshot keeps its marker, so only the operator's word shows that it is a copy.
  const moved =
    isSeparating || (former.mark !== undefined && mark !== undefined && !mark.found.includes(former.mark));
  const hasForgotten = (await options.hasForgotten?.()) === true;
  const copied = moved || former.setBack || hasForgotten;
  // A copy needs a new replica ID. Otherwise, it could reuse dots that the original directory issued after the copy was made.
  const previous = copied ? { ...former, ...newIdOver(former, deps.env) } : former;
  // If the last run may have sent dots that are not on disk, no more dots may be issued in the existing epochs. To ensure this,
  // raise the epoch floor to the start of the new lease, which is above every epoch used so far.
  const forgotten = deps.engine.tailDropped || (!previous.endedClean && previous.bufferedDots);
  const before = forgotten ? { ...previous.epochs, floor: previous.epochs.lease } : previous.epochs;
  // A killed process may have left a write of a durable epoch unsynced, and this one is about to let other nodes read it.
  if (forgotten) await deps.engine.flush();
  const epochs = nextLease(before, previous.replicaId, deps.env);
  const operations: EngineOperation[] = [
    ...putEpochs(deps.crc32, epochs),
    put(deps.crc32, 'ended-clean', Uint8Array.of(0)),
    put(deps.crc32, 'buffered-dots', Uint8Array.of(0)),
    remove('claims'),
  ];
  if (mark !== undefined) {
    operations.push(putText(deps.crc32, 'mark', await mark.make()));
  }
  if (copied) {
    operations.push(
      put(deps.crc32, 'replica', number64(previous.replicaId)),
      put(deps.crc32, 'former-replica', number64(previous.formerReplicaId)),
      put(deps.crc32, 'former-mark', number64(previous.formerMark)),
    );
  }
  if (isSeparating) {
    operations.push(putText(deps.crc32, 'cluster', options.clusterId), remove('map-votes'));
    operations.push(remove('founding-record'), remove('founding-votes'));
    if (former.clusterMap !== undefined)
      operations.push(putText(deps.crc32, 'cluster-map', former.clusterMap));
  }
  if (former.setBack) operations.push(put(deps.crc32, 'set-back', Uint8Array.of(0)));
  if (layout !== undefined && layout.witnesses.length === 0 && layout.remember !== former.layout) {
    operations.push(putText(deps.crc32, 'layout', layout.remember));
  }
  if (stored === undefined) {
    operations.push(
      put(deps.crc32, 'format', number64(previous.format)),
      put(deps.crc32, 'written-format', number64(previous.writtenFormat)),
      putText(deps.crc32, 'cluster', options.clusterId),
      putText(deps.crc32, 'node', options.nodeId),
      put(deps.crc32, 'partitions', number64(options.partitionCount)),
      put(deps.crc32, 'replica', number64(previous.replicaId)),
      put(deps.crc32, 'high-water', number64(previous.highWaterMicros)),
    );
  }
  await deps.engine.write(operations, { sync: true });
  await mark?.settle().catch(() => {
    // Leftover markers are removed at the next start.
  });
  return new IdentityStore(deps, {
    stored: { ...previous, epochs, claims: copied ? undefined : previous.claims },
    epochsBefore: before,
    formerReplicaId: copied ? (former.replicaId as ReplicaId) : undefined,
    isNew: stored === undefined,
    isEmpty,
    layout,
  });
}

/** Reassigns a copied store to `options.clusterId`. Its votes and its UID are dropped, because they belong to the original cluster. */
function separated(stored: StoredIdentity, options: IdentityOptions): StoredIdentity {
  const { clusterId } = options;
  const own = {
    ...stored,
    clusterId,
    mapVotes: undefined,
    foundingRecord: undefined,
    foundingVotes: undefined,
  };
  if (stored.clusterMap === undefined) return own;
  const map = decodeMap(stored.clusterMap);
  if (map === undefined) throw corruptIdentity('cluster-map', options);
  return { ...own, clusterMap: encodeMap(renamedMap(map, clusterId)) };
}

function newId(env: Env): Pick<StoredIdentity, 'replicaId' | 'epochs'> {
  const replicaId = env.random.id53();
  return { replicaId, epochs: { replicaId, lease: 1, floor: 0, durableFloor: 0 } };
}

/**
 * Assigns a new replica ID to existing data, and saves the old ID so that peers can check for a rollback before the node serves
 * requests. A previously saved ID is not overwritten, because it is still the last ID under which peers accepted this store.
 */
function newIdOver(
  { replicaId, epochs, highWaterMicros, formerReplicaId, formerMark }: StoredIdentity,
  env: Env,
): Pick<StoredIdentity, 'replicaId' | 'epochs' | 'formerReplicaId' | 'formerMark'> {
  const former =
    formerReplicaId === 0
      ? { formerReplicaId: replicaId, formerMark: highWaterMicros }
      : { formerReplicaId, formerMark };
  const id = env.random.id53();
  return { replicaId: id, epochs: { ...epochs, replicaId: id }, ...former };
}
