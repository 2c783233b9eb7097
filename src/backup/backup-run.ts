/** Exports all buckets of a cluster to a directory, and keeps its manifest up to date. */

import { mkdir, readdir } from 'node:fs/promises';
import { resolve } from 'node:path';
import { areForeign } from '../core/cluster-uid.ts';
import { systemEnv } from '../env/system-env.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import { isWorkDirectory, WorkDirectory } from '../toolkit/work-directory.ts';
import {
  type BackupBucket,
  type BackupFile,
  type BackupManifest,
  backupProblems,
  isLinearizableIn,
  lacksProof,
  readManifest,
  writeManifest,
} from './backup-folder.ts';
import { type BackupOptions, saveBucket } from './bucket-files.ts';
import {
  type BackupClock,
  type BackupReach,
  backupClock,
  type ClusterFacts,
  clusterFacts,
} from './cluster-facts.ts';
import { areDisjoint, identitiesIn, type NodeIdentities, updatedNodes } from './core/cluster-identity.ts';
import { type MountTables, missingMount } from './repository/mount-table.ts';
import { nodeIdentities } from './repository/node-identities.ts';

export interface BackupResult {
  readonly manifest: BackupManifest;
  /** The buckets that could not be saved, and why. */
  readonly failures: ReadonlyMap<string, CallFailure>;
}

interface OpenOptions extends BackupReach {
  readonly note: (text: string) => void;
  readonly onCheck: (file: string) => void;
  /** The default is the system's tables. */
  readonly mountTables?: MountTables;
}

type Source = ClusterFacts & Required<Pick<BackupManifest, 'begun' | 'nodes'>>;

/** If the backup of a bucket has to start over, its old files are moved to a directory whose name has this prefix. */
const earlierPrefix = 'earlier-';

/**
 * Starts a backup, or resumes an unfinished one, and passes it to `save`. Any other backup that is still writing to the directory
 * fails from then on. Throws UsageError and CallFailure.
 */
export async function withBackup<Result>(
  client: ClusterClient,
  directory: string,
  { note, onCheck, mountTables, ...reach }: OpenOptions,
  save: (work: WorkDirectory, manifest: BackupManifest, clock: BackupClock) => Promise<Result>,
): Promise<Result> {
  const mount = await missingMount(resolve(directory), mountTables);
  if (mount !== undefined) throw new UsageError(`${directory} ${mount}`);
  // The backup begins before it lists the buckets.
  const clock = await backupClock(client, reach, systemEnv().clock);
  const begun = clock.now();
  const facts = await clusterFacts(client, reach);
  const source = { ...facts, begun, nodes: await nodeIdentities(client, facts.cluster) };
  // A run that can't use the directory must not stop the one that is using it.
  await resumableBackup(directory, source);
  const takenOver = `another backup has taken over ${directory}, so this one has stopped. Give each backup its own directory`;
  return await WorkDirectory.use({ parent: directory, subject: 'backup', takenOver }, async (work) =>
    save(work, await openBackup(work, source, note, onCheck), clock),
  );
}

/** Returns the directory's unfinished backup, if any. Throws UsageError if the directory holds anything else. */
async function resumableBackup(
  directory: string,
  { cluster, clusterUid, mapNumber: mapVersion, nodes }: Source,
): Promise<BackupManifest | undefined> {
  // List the directory first. Another run that starts now writes its manifest before any other file.
  const names = await mkdir(directory, { recursive: true })
    .then(() => readdir(directory))
    .catch((error: Error) => error);
  const found = await readManifest(directory);
  if (names instanceof Error)
    throw new UsageError(`${directory} cannot be written: ${names.message}`, { cause: names });
  if (found === undefined) {
    if (names.some((name) => !isWorkDirectory(name)))
      throw new UsageError(
        `${directory} is not empty and does not contain a backup: choose another directory. If it is a repository, put --repo before it`,
      );
  } else if (found.finished !== null)
    throw new UsageError(
      `${directory} already contains a backup of ${found.cluster} from ${found.begun}: choose another directory`,
    );
  else if (found.cluster !== cluster)
    throw new UsageError(
      `${directory} has an unfinished backup of ${found.cluster}, but this cluster is ${cluster}`,
    );
  else if (areForeign(found, { clusterUid }) || wasRebuilt(found, nodes)) throw rebuiltError(directory);
  else if (mapVersion < found.mapNumber)
    throw new UsageError(
      `${directory} has an unfinished backup from cluster map ${found.mapNumber}, but this node has the older map ${mapVersion}. Try again when the node has caught up, or choose another directory if the cluster was rebuilt`,
    );
  return found;
}

function wasRebuilt(manifest: BackupManifest, nodes: NodeIdentities): boolean {
  return areDisjoint(identitiesIn(manifest.nodes), identitiesIn(nodes));
}

function rebuiltError(directory: string): UsageError {
  return new UsageError(
    `the cluster has been rebuilt since the backup in ${directory} began, so that backup can't be finished: choose another directory`,
  );
}

/** Writes the manifest of a new or resumed backup, using the cluster's current list of buckets. */
async function openBackup(
  work: WorkDirectory,
  source: Source,
  note: (text: string) => void,
  onCheck: (file: string) => void,
): Promise<BackupManifest> {
  const { cluster, configuration, mapNumber: mapVersion, recentRevision, access } = source;
  const directory = work.parent;
  // Read the manifest again, because another run may have changed it before it was fenced.
  const found = await resumableBackup(directory, source);
  const names = configuration.buckets.map(({ name }) => name);
  const restarts = new Map<string, string>();
  for (const bucket of found?.buckets ?? []) {
    // If the map has changed, any bucket may have been deleted and re-created, except for "default", which can't be deleted.
    const [reason] =
      mapVersion === found?.mapNumber || bucket.name === 'default'
        ? await backupProblems(directory, [bucket], onCheck)
        : ['it may have been deleted and re-created'];
    if (reason !== undefined) restarts.set(bucket.name, reason);
    else if (found !== undefined && found.incomplete === undefined && lacksProof(found, bucket))
      restarts.set(bucket.name, 'it may hold part of a transaction');
  }
  const { buckets, obsolete } = bucketsToSave(found, names, restarts, note);
  const manifest: BackupManifest = {
    kindredBackup: 1,
    cluster,
    clusterUid: source.clusterUid,
    begun: found?.begun ?? source.begun,
    finished: null,
    configuration,
    mapNumber: mapVersion,
    recentRevision,
    access,
    incomplete: found?.incomplete ?? source.incomplete,
    nodes: updatedNodes(found?.nodes ?? {}, source.nodes),
    buckets,
  };
  await writeManifest(work, manifest);
  // Move the obsolete files instead of deleting them. If a bucket was re-created, they may be the only copy of its old keys.
  await work.archive(
    obsolete.map(({ name }) => name),
    `${earlierPrefix}${found?.mapNumber ?? 0}`,
  );
  return manifest;
}

/**
 * Returns the buckets to back up, keeping an interrupted backup's progress if it is still valid. `restarts` has the reason for each
 * bucket that must be backed up again from the start, and `obsolete` lists the files of those buckets.
 */
function bucketsToSave(
  found: BackupManifest | undefined,
  names: readonly string[],
  restarts: ReadonlyMap<string, string>,
  note: (text: string) => void,
): { readonly buckets: readonly BackupBucket[]; readonly obsolete: readonly BackupFile[] } {
  for (const bucket of found?.buckets ?? []) if (!names.includes(bucket.name)) note(deletedText(bucket));
  const obsolete: BackupFile[] = [];
  const buckets = names.map((name) => {
    const before = found?.buckets.find((bucket) => bucket.name === name);
    if (before !== undefined && !restarts.has(name)) return before;
    if (before === undefined && found !== undefined)
      note(`bucket ${name} was created after the backup started, and is included`);
    if (before !== undefined && before.files.length > 0) {
      note(
        `bucket ${name} is saved again from the start, because ${restarts.get(name)}. Its earlier files move to ${earlierPrefix}${found?.mapNumber ?? 0}/, which a restore ignores`,
      );
      obsolete.push(...before.files);
    }
    return { name, files: [], resumeToken: '', isDone: false };
  });
  return { buckets, obsolete };
}

function deletedText({ name, files }: BackupBucket): string {
  const kept =
    files.length === 0 ? '' : `. Its files (${name}-*.jsonl.gz) remain, and "kindred import" can read them`;
  return `bucket ${name} was deleted after the backup started, so it is no longer part of the backup${kept}`;
}

function withoutBucket(manifest: BackupManifest, name: string): BackupManifest {
  const { configuration, buckets } = manifest;
  const isOther = (bucket: { readonly name: string }): boolean => bucket.name !== name;
  return {
    ...manifest,
    configuration: { ...configuration, buckets: configuration.buckets.filter(isOther) },
    buckets: buckets.filter(isOther),
  };
}

/** Saves as many buckets as possible, until the signal is aborted. Throws UsageError and CallFailure. */
export async function runBackup(
  client: ClusterClient,
  work: WorkDirectory,
  begun: BackupManifest,
  options: BackupOptions,
): Promise<BackupResult> {
  const { cluster, mapNumber: mapVersion } = begun;
  let manifest = begun;
  const failures = new Map<string, CallFailure>();
  // A restore trusts a finished bucket even if this process is killed, so check where its records came from first.
  const checked = async (bucket: BackupBucket): Promise<BackupBucket> => {
    try {
      if (bucket.isDone) await requireSameCluster(client, work, manifest);
      return bucket;
    } catch (error) {
      if (!(error instanceof CallFailure)) throw error;
      failures.set(bucket.name, error);
      const { isWhole: _, ...rest } = bucket;
      return { ...rest, isDone: false };
    }
  };
  const record = async (bucket: BackupBucket): Promise<void> => {
    const saved = await checked(bucket);
    manifest = {
      ...manifest,
      buckets: manifest.buckets.map((one) => (one.name === saved.name ? saved : one)),
    };
    await writeManifest(work, manifest);
  };
  const bucketNamed = (name: string): BackupBucket | undefined =>
    manifest.buckets.find((one) => one.name === name);
  // Wait for an outage only once, no matter how many buckets and passes it affects.
  let mayWait = true;
  const save = async (name: string, waitsForFirst: boolean): Promise<void> => {
    failures.delete(name);
    const bucket = bucketNamed(name);
    if (bucket === undefined || bucket.isDone || options.signal.aborted) return;
    const backup = { ...options, client, work, cluster, mapVersion, record, waitsForFirst, mayWait };
    const { failure, hasWaited, isDeleted } = await saveBucket(
      { ...backup, isLinearizable: isLinearizableIn(manifest, name) },
      bucket,
    );
    if (hasWaited) mayWait = false;
    if (failure !== undefined) failures.set(name, failure);
    if (!isDeleted) return;
    // A restore or a rewind would mistake the keys that were read so far for the whole bucket.
    options.note(deletedText(bucketNamed(name) ?? bucket));
    manifest = withoutBucket(manifest, name);
    await writeManifest(work, manifest);
  };
  // The first pass skips unavailable buckets, so that they don't delay the others. The second pass waits for them.
  for (const waits of [false, true]) {
    for (const { name } of begun.buckets) {
      if (waits && failures.has(name) && !options.signal.aborted)
        options.note(`retrying bucket ${name}: ${failures.get(name)?.message}`);
      await save(name, waits);
    }
  }
  if (manifest.buckets.every(({ isDone }) => isDone)) {
    await requireSameCluster(client, work, manifest);
    manifest = { ...manifest, finished: options.clock.now() };
    await writeManifest(work, manifest);
  } else if (failures.size > 0 && manifest.buckets.some(({ isDone }) => isDone))
    await requireSameCluster(client, work, manifest).catch((error) => {
      // If the cluster is unavailable, the failures of the buckets already say so.
      if (!(error instanceof CallFailure)) throw error;
    });
  return { manifest, failures };
}

/** An export starts on any cluster of this name, so a bucket may lack its keys or seem deleted. Throws UsageError and CallFailure. */
async function requireSameCluster(
  client: ClusterClient,
  work: WorkDirectory,
  manifest: BackupManifest,
): Promise<void> {
  if (!wasRebuilt(manifest, await nodeIdentities(client, manifest.cluster))) return;
  await writeManifest(work, { ...manifest, incomplete: 'the cluster was rebuilt while it was being made' });
  throw rebuiltError(work.parent);
}
