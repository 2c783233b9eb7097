/** Runs the code of `kindred backup --repo` against simulated nodes, with a repository in memory. */

import { backupRequest } from '../../src/backup/cluster-facts.ts';
import { BackupMemory } from '../../src/backup/repository/backup-options.ts';
import {
  type BackupSource,
  BucketDeleted,
  clusterSource,
} from '../../src/backup/repository/backup-source.ts';
import { makeBackup } from '../../src/backup/repository/make-backup.ts';
import type { RepositoryEnv } from '../../src/backup/repository/object-store.ts';
import { Repository } from '../../src/backup/repository/repository.ts';
import { repositoryBackup } from '../../src/backup/repository/repository-backup.ts';
import { isOutdated } from '../../src/backup/retry-budget.ts';
import type { SavedBackup } from '../../src/backup/saved-backup.ts';
import { ExportedRecord, type ExportResponse } from '../../src/gen/kindred/v1/export.ts';
import type { ClusterClient, Node } from '../../src/toolkit/client/client.ts';
import { CallFailure } from '../../src/toolkit/client/failure.ts';
import { CommandError } from '../../src/toolkit/output/terminal.ts';
import type { SuccessfulBackup } from '../checkers/backups-are-complete.ts';
import { hourMs, MemoryStore } from '../support/fakes/backup-world.ts';
import { backupEndpoints, simulatedFailure } from './world/backup-endpoints.ts';
import type { ClientConnection, UnaryMethod } from './world/client-connection.ts';

export type BackupOutcome =
  | ({ readonly kind: 'succeeded' } & Pick<SuccessfulBackup, 'datedMs' | 'roles' | 'buckets'>)
  | { readonly kind: 'failed'; readonly message: string };

const callOptions = { timeoutMs: 4_000 };
const exportOptions = { timeoutMs: 20_000 };

/** Tries the endpoints in order, without the retries that need real timers. */
export async function runBackupCommand(
  env: RepositoryEnv,
  endpoints: readonly ClientConnection[],
): Promise<BackupOutcome> {
  const client = backupEndpoints(endpoints.map(nodeOf)) as ClusterClient;
  const source = { ...clusterSource(client, {}), export: exportThrough(endpoints) };
  const repository = new Repository('memory', new MemoryStore(), undefined);
  let message = 'it is incomplete';
  const note = (text: string): void => {
    message = text;
  };
  const { signal } = new AbortController();
  try {
    const { listed, manifest } = await makeBackup(
      { env, repository, source },
      { fullEveryMs: hourMs, memory: new BackupMemory(), signal, note, onProgress: () => {} },
    );
    if (!listed.isComplete) return { kind: 'failed', message };
    const { roles = [] } = manifest.access as { roles?: { name: string }[] };
    return {
      kind: 'succeeded',
      datedMs: listed.begunMs,
      roles: roles.map(({ name }) => name),
      buckets: await contentsOf(await repositoryBackup(repository, listed)),
    };
  } catch (error) {
    if (!(error instanceof CallFailure || error instanceof CommandError)) throw error;
    return { kind: 'failed', message: error.message };
  }
}

function nodeOf(connection: ClientConnection): Node {
  return {
    endpoint: connection.node,
    async call({ fullName, methods }, name, request) {
      const result = await connection.call(fullName, methods[name] as UnaryMethod, request, callOptions);
      if (result.kind === 'failed') throw simulatedFailure(result, connection.node);
      return result.response as never;
    },
  };
}

function exportThrough(endpoints: readonly ClientConnection[]): BackupSource['export'] {
  const encoded = (records: readonly ExportedRecord[]): Uint8Array[] =>
    records.map((record) => ExportedRecord.encode(record).finish());
  return async function* (bucket, mapVersion) {
    const request = backupRequest(bucket, {});
    let failure: CallFailure | undefined;
    for (const connection of endpoints) {
      const messages: ExportResponse[] = [];
      const result = await connection.export(request, exportOptions, (message) => messages.push(message));
      for (const message of messages) {
        request.resumeToken = message.resumeToken;
        yield { ...message, records: encoded(message.records), corrections: encoded(message.corrections) };
        if (message.done) return;
      }
      if (result.kind !== 'failed') throw new Error('an export ended without its last message');
      failure = simulatedFailure(result, connection.node);
      if (failure.reason === 'BUCKET_UNKNOWN' && !isOutdated(failure, mapVersion))
        throw new BucketDeleted(bucket);
    }
    throw failure;
  };
}

async function contentsOf(backup: SavedBackup): Promise<SuccessfulBackup['buckets']> {
  const text = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes);
  const buckets = new Map<string, Map<string, string[]>>();
  for (const { name } of backup.buckets) {
    const values = new Map<string, string[]>();
    buckets.set(name, values);
    for await (const batch of backup.records(name))
      for (const { key, versions } of batch.map(({ bytes }) => ExportedRecord.decode(bytes)))
        values.set(
          text(key?.key),
          versions.flatMap(({ version }) =>
            version?.body?.$case === 'value' ? text(version.body.value.data) : [],
          ),
        );
  }
  return buckets;
}
