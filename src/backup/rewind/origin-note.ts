/** Warns before a rewind to another cluster's backup. It is allowed, because a rebuilt cluster may rewind to the backup that it restored. */

import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { areDisjoint, identitiesIn } from '../core/cluster-identity.ts';
import { nodeIdentities } from '../repository/node-identities.ts';
import type { SavedBackup } from '../saved-backup.ts';

/** Returns `undefined` unless the backup seems to come from another cluster than the one named `cluster`. Throws CallFailure. */
export async function originNote(
  client: ClusterClient,
  backup: SavedBackup,
  cluster: string,
): Promise<string | undefined> {
  const { manifest, nodes } = backup;
  if (cluster !== manifest.cluster)
    return `the backup is from cluster ${manifest.cluster}, but this is ${cluster}`;
  const other = `another cluster that is also named ${cluster}`;
  const uid =
    manifest.clusterUid &&
    (await client.query(ClusterServiceDefinition, 'exportConfiguration', {}).catch(denied))?.clusterUid;
  if (uid !== undefined) return uid === manifest.clusterUid ? undefined : `the backup is from ${other}`;
  const live = (await nodeIdentities(client, cluster).catch(denied)) ?? {};
  return areDisjoint(identitiesIn(nodes), identitiesIn(live)) ? `the backup may be from ${other}` : undefined;
}

/** A rewind requires permissions only on its bucket. */
function denied(error: unknown): undefined {
  if (error instanceof CallFailure && error.code === 'PERMISSION_DENIED') return undefined;
  throw error;
}
