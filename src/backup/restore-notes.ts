/** Tells the user what a restore couldn't bring back as it was, with commands that make up for it. */

import { grouped } from '../core/failure.ts';
import { bucketNameLengthMax } from '../core/layout/record-key.ts';
import type { AccessChange, BucketQuota } from '../gen/kindred/v1/access.ts';
import type { ConnectionFlags } from '../toolkit/client/request-options.ts';
import { clusterCommand, optionWords } from '../toolkit/output/suggested-command.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import { type PlannedBucket, textOf, withoutPlacement } from './planned-bucket.ts';
import type { RestoredAccess } from './restore-access.ts';

export interface RestoreFlags extends ConnectionFlags {
  readonly check?: boolean;
  readonly allowIncomplete?: boolean;
  readonly keepPermissions?: boolean;
  readonly merge?: boolean;
  readonly bucket?: string;
  readonly into?: string;
  readonly replication?: number;
}

/**
 * Checks the bucket's conflict policy before anything is restored, because the policy can't be changed later. Throws UsageError.
 */
export function rejectOtherPolicy(
  { name, exists, had }: PlannedBucket,
  source: readonly string[],
  flags: RestoreFlags,
): void {
  const policy = had['conflict_policy'];
  if (!exists || policy === undefined) return;
  throw new UsageError(
    `bucket ${name} already exists, but its conflict_policy is not ${policy} as in the backup. Nothing was restored. Your options are:
  for a new cluster: restart its nodes with empty data directories, after setting "buckets": [{"name": "${name}", "conflict_policy": "${policy}"}] in their configuration files
  to restore it under another name: ${restoreCommand(source, { ...flags, bucket: name, into: withSuffix(name, '-old') })}
  to merge it anyway: ${restoreCommand(source, { ...flags, bucket: name, into: name, merge: true })}`,
  );
}

/** `begun` is the start time of the backup. */
export function bucketInUseError(
  { name, isLinearizable }: PlannedBucket,
  begun: string,
  source: readonly string[],
  flags: RestoreFlags,
): UsageError {
  const copy = { ...flags, bucket: flags.bucket ?? name, into: withSuffix(name, '-old') };
  const rewind = clusterCommand(flags, 'rewind', ...source, '--bucket', name, '--dry-run');
  // A rewind can't rename a bucket, and needs a complete backup.
  const canRewind = flags.into === undefined && flags.allowIncomplete !== true;
  const options = [
    ...(canRewind ? [`to return its keys to their saved values, preview a rewind: ${rewind}`] : []),
    `to restore it under another name: ${restoreCommand(source, copy)}`,
    `to resume an interrupted restore, or to merge anyway: ${restoreCommand(source, { ...flags, merge: true })}`,
  ];
  return new UsageError(
    `bucket ${name} is in use, so a restore could bring back keys that were deleted since ${begun}${isLinearizable ? ', and keep values that are older than the saved ones' : ''}. Nothing was restored. Your options are:\n  ${options.join('\n  ')}`,
  );
}

/** `source` has the arguments that select the backup. */
export function restoreCommand(source: readonly string[], flags: RestoreFlags): string {
  const options = optionWords(
    flags,
    'check',
    'allowIncomplete',
    'keepPermissions',
    'bucket',
    'into',
    'replication',
    'merge',
  );
  return clusterCommand(flags, 'restore', ...source, ...options);
}

function withSuffix(name: string, suffix: string): string {
  return `${name.slice(0, bucketNameLengthMax - suffix.length)}${suffix}`;
}

/** Returns the notes about a bucket's settings and replicas. */
export function bucketNotes(
  planned: PlannedBucket,
  source: readonly string[],
  flags: RestoreFlags,
): readonly string[] {
  const { exists, had, betterReplicas, isLinearizable } = planned;
  // Applying the settings from the backup may already add replicas.
  const isCovered = exists && !isLinearizable && 'replication' in had;
  return [
    ...(betterReplicas === undefined || isCovered
      ? []
      : [replicasNote(planned, betterReplicas, source, flags)]),
    ...(Object.keys(had).length > 0 ? [settingsNote(planned, flags)] : []),
  ];
}

function replicasNote(
  { name, exists, replicas, isLinearizable }: PlannedBucket,
  replication: number,
  source: readonly string[],
  flags: RestoreFlags,
): string {
  const fact = `bucket ${name} has only ${replicas} ${replicas === 1 ? 'replica' : 'replicas'}, but this cluster can hold ${replication}`;
  if (!isLinearizable)
    return `${fact}. To add replicas: ${clusterCommand(flags, 'bucket', 'update', name, '--replication', String(replication), '--watch')}`;
  const again = { ...flags, bucket: flags.bucket ?? name, replication };
  const limit = `${fact}. The replication factor of a linearizable bucket is chosen when the bucket is created`;
  // Never suggest deleting a bucket that may hold more than the backup.
  if (exists)
    return `${limit}. To restore a copy with more replicas: ${restoreCommand(source, { ...again, into: withSuffix(name, `-${replication}`) })}`;
  return `${limit}. To get more replicas, do this before clients use the bucket:
  delete it: ${clusterCommand(flags, 'bucket', 'delete', name, '--confirm', name)}
  when "kindred cluster status" no longer lists it, restore it again: ${restoreCommand(source, again)}`;
}

function settingsNote(
  { name, exists, settings, had, isLinearizable }: PlannedBucket,
  flags: RestoreFlags,
): string {
  if (!exists) {
    const levels = Object.keys(had).filter((field) => field.endsWith('_level'));
    const lowered = levels.map(
      (field) => `. Its ${field} was lowered from ${had[field]} to ${settings[field]}`,
    );
    if (flags.replication !== undefined)
      return `bucket ${name} has a replication factor of ${settings['replication']}${lowered.join('')}`;
    if (had['copies'] === '')
      return `bucket ${name} had no regions, so its copies are ${textOf(settings['copies'])}${lowered.join('')}`;
    if (Number(settings['replication']) > Number(had['replication']))
      return `bucket ${name} had a replication factor of ${had['replication']}, and now has ${settings['replication']}, which is this cluster's default`;
    if ('copies' in had) {
      const leader = 'leader_region' in settings ? `. Its leader region is ${settings['leader_region']}` : '';
      const now = textOf(settings['copies'] ?? settings['replication']);
      return `bucket ${name} had the copies ${had['copies']}, but this cluster has other regions or too few nodes, so its copies are ${now}${leader}${lowered.join('')}`;
    }
    return `bucket ${name} had a replication factor of ${had['replication']}, but this cluster has too few nodes for that, so it now has ${settings['replication']}${lowered.join('')}`;
  }
  if ('conflict_policy' in had)
    return `bucket ${name} already exists with a different conflict_policy. In the backup it was ${had['conflict_policy']}`;
  // A bucket update can't change a linearizable bucket's replication factor, and can change its regions only in some cases.
  const changeable = isLinearizable ? withoutPlacement(had) : had;
  const fixed = Object.entries(had)
    .filter(([field]) => !(field in changeable))
    .map(([field, value]) => `${field}=${value}`);
  const kept = `bucket ${name} already exists and keeps its current settings${fixed.length === 0 ? '' : `. In the backup, it had ${fixed.join(' and ')}`}`;
  if (Object.keys(changeable).length === 0) return kept;
  // Adding a second region to a bucket requires explicit consistency levels, even if they don't change.
  const levels = 'copies' in changeable && {
    read_level: settings['read_level'],
    write_level: settings['write_level'],
  };
  const commands = updateCommands(name, { ...levels, ...changeable }, flags).join('\n  and then: ');
  return `${kept}. To apply the ${fixed.length === 0 ? '' : 'other '}settings from the backup: ${commands}`;
}

function updateCommands(
  name: string,
  settings: PlannedBucket['settings'],
  flags: RestoreFlags,
): readonly string[] {
  const update = (changes: PlannedBucket['settings'], ...options: readonly string[]): string => {
    const words = Object.entries(changes).flatMap(([field, value]) => ['--set', `${field}=${value}`]);
    return clusterCommand(flags, 'bucket', 'update', name, ...words, ...options);
  };
  if (!('copies' in settings || 'replication' in settings)) return [update(settings)];
  // A level that counts replicas is accepted only once the bucket has them.
  const counted = Object.entries(settings).filter(([, value]) => value === 'two' || value === 'three');
  const interim = Object.fromEntries(counted.map(([field]) => [field, 'quorum']));
  const moving = update({ ...settings, ...interim }, '--watch');
  return counted.length === 0 ? [moving] : [moving, update(Object.fromEntries(counted))];
}

export const accessOmittedNote =
  'the backup omits roles, identities and quotas, because it was made without the administer permission on all buckets. If the cluster had any, a restore does not bring them back';

/** For example: `2 roles and 1 quota`. */
export function changesText(changes: readonly AccessChange[]): string {
  const nouns = [
    ['role', 'role', 'roles'],
    ['identity', 'identity', 'identities'],
    ['bucketQuota', 'quota', 'quotas'],
  ];
  const counts = nouns.flatMap(([kind, one, many]) => {
    const count = changes.filter(({ change }) => change?.$case === kind).length;
    return count === 0 ? [] : [`${grouped(count)} ${count === 1 ? one : many}`];
  });
  return new Intl.ListFormat('en').format(counts);
}

export function restoredNotes(changes: readonly AccessChange[]): readonly string[] {
  const has = (kind: string): boolean => changes.some(({ change }) => change?.$case === kind);
  const text = changesText(changes);
  const advice = has('identity')
    ? '. Backups contain no tokens, so create new ones with "kindred token create IDENTITY"'
    : '';
  return [
    ...(text === '' ? [] : [`restored ${text}${advice}`]),
    ...(has('mode') ? ["permissions are now enforced, as in the backup's cluster"] : []),
  ];
}

export function accessNotes(access: RestoredAccess, flags: RestoreFlags): readonly string[] {
  switch (access.kind) {
    case 'present':
      return [];
    case 'kept':
      return [
        `the backup has ${changesText(access.missing)} that this cluster lacks. None of them were restored, because the cluster already has roles or identities of its own`,
        ...access.missing.flatMap(({ change }) =>
          change?.$case === 'bucketQuota'
            ? [`to set the quota of bucket ${change.value.bucket}: ${quotaCommand(change.value, flags)}`]
            : [],
        ),
      ];
    case 'denied':
      return [
        'roles, identities and quotas were not restored, because that requires the administer permission on all buckets',
      ];
    case 'failed':
      return [
        `${changesText(access.missing)} ${access.failure.outcome === 'not-applied' ? 'could not be restored' : 'may be missing'}`,
      ];
    case 'restored':
      return [
        ...restoredNotes(access.changes),
        ...access.withheld.map(
          (quota) =>
            `bucket ${quota.bucket} has no quota yet, because a quota could reject its missing records. To set it afterward: ${quotaCommand(quota, flags)}`,
        ),
      ];
  }
}

function quotaCommand({ bucket, quota, storedBytes }: BucketQuota, flags: RestoreFlags): string {
  const limits = optionWords(
    { ...quota, storedBytes },
    'storedBytes',
    'operationsPerSecond',
    'bytesPerSecond',
  );
  return clusterCommand(flags, 'access', 'quota', bucket, ...limits);
}
