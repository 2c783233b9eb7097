/** What a backup to a repository reads from a cluster. */

import type { ClusterClient } from '../../toolkit/client/client.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import {
  type BackupReach,
  backupRequest,
  backupTimeMs,
  type ClusterFacts,
  clusterFacts,
} from '../cluster-facts.ts';
import type { NodeIdentities } from '../core/cluster-identity.ts';
import { type ExportedPart, exportRange } from '../export-stream.ts';
import { isOutdated } from '../retry-budget.ts';
import { nodeIdentities } from './node-identities.ts';

export interface BackupSource {
  /** See `ExportRequest.local`. */
  readonly isLocal: boolean;
  describe(): Promise<ClusterFacts & { readonly partitions: number }>;
  /** `cluster` is the name that `describe` returned. */
  nodeIdentities(cluster: string): Promise<NodeIdentities>;
  /** See `backupTimeMs`. */
  clockMs(): Promise<number | undefined>;
  /** Throws BucketDeleted, and ends early if `signal` is aborted. `mapVersion` is the one that `describe` returned. */
  export(
    bucket: string,
    mapVersion: number,
    signal: AbortSignal,
    waits?: ExportWaits,
  ): AsyncIterable<SourcePart>;
}

/** See `exportRange`. */
export interface ExportWaits {
  readonly waitsForFirst?: boolean;
  readonly mayWait?: boolean;
}

export type Description = Awaited<ReturnType<BackupSource['describe']>>;

export type SourcePart = Omit<ExportedPart, 'resumeToken'>;

export class BucketDeleted extends Error {}

/** The methods throw CallFailure. */
export function clusterSource(client: ClusterClient, reach: BackupReach): BackupSource {
  return {
    isLocal: reach.local === true,
    async describe() {
      const facts = await clusterFacts(client, reach);
      const { cluster } = facts.configuration as unknown as { cluster: { partitions: number } };
      return { ...facts, partitions: cluster.partitions };
    },
    nodeIdentities: (cluster) => nodeIdentities(client, cluster),
    clockMs: () => backupTimeMs(client, reach),
    async *export(bucket, mapVersion, signal, waits) {
      try {
        yield* exportRange(client, backupRequest(bucket, reach), signal, { ...waits, mapVersion });
      } catch (error) {
        const isUnknown = error instanceof CallFailure && error.reason === 'BUCKET_UNKNOWN';
        throw isUnknown && !isOutdated(error, mapVersion) ? new BucketDeleted(bucket) : error;
      }
    },
  };
}
